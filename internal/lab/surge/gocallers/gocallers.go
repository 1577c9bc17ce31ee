// Package gocallers is the surge.Program for Go: clients of the library, plain HTTP callers of the
// nodes, or HTTP callers of gateways with their service. The benchmark also builds it in the tree
// of a release. So it imports only the package client, and uses only what 0.3.0 has.
package gocallers

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/client"
)

// claimTimeout is the gateway's default.
const claimTimeout = 3 * time.Second

// shortDeadline is the time that a hurried call has left.
const shortDeadline = 100 * time.Millisecond

// errInFlight means that a gateway or a node has said that another call holds the key.
var errInFlight = errors.New("in flight")

type callParameters struct {
	id, key           string
	client            int
	work, wait, lease time.Duration
}

// caller makes a call, and returns its response.
type caller func(callParameters) (string, error)

type program struct {
	lines    chan string   // for the output
	finished chan struct{} // closed when the jobs are to end
}

// Main runs the program until its input ends.
func Main(args []string, input io.Reader, output io.Writer) error {
	flags := flag.NewFlagSet("callers", flag.ContinueOnError)
	clients := flags.Int("clients", 0, "the `number` of clients, each with connections of its own")
	claimWithin := flags.Duration("claim-timeout", claimTimeout, "the ClaimTimeout of their calls; 0 is the library's default")
	hurriedEvery := flags.Duration("hurried-every", 0, "each client also makes a call with a deadline of 100 ms so often")
	plain := flags.Bool("plain", false, "the clients are services that use no client library")
	careful := flags.Bool("careful", false, "those have at most 8 reserves in progress, and repeat a commit for 30 s")
	gateways := flags.String("gateways", "", "call the gateways at these `addresses` instead")
	service := flags.String("service", "", "the `address` on which their service listens")
	if err := flags.Parse(args); err != nil {
		return err
	}

	p := &program{lines: make(chan string, 1<<16), finished: make(chan struct{})}
	var callers []caller
	var err error
	switch {
	case *gateways != "":
		callers, err = p.startServiceAndGatewayCallers(*service, strings.Split(*gateways, ","))
	case *plain:
		callers, err = p.plainCallers(*clients, *careful)
	default:
		var options []client.Option
		callers, err = p.libraryCallers(*clients, *claimWithin, *hurriedEvery, options)
	}
	if err != nil {
		return err
	}

	go p.writeLines(output)
	p.lines <- "ready"
	return p.readAndDispatchCalls(input, callers)
}

func (p *program) readAndDispatchCalls(input io.Reader, callers []caller) error {
	lines := bufio.NewScanner(input)
	for lines.Scan() {
		if lines.Text() == "finish" {
			close(p.finished)
			continue
		}
		c, err := parseCall(lines.Text())
		if err != nil || c.client < 0 || c.client >= len(callers) {
			return fmt.Errorf("%q is no call for one of %d clients", lines.Text(), len(callers))
		}
		go p.callAndReport(c, callers[c.client])
	}
	return lines.Err()
}

func parseCall(line string) (callParameters, error) {
	fields := strings.Fields(line)
	if len(fields) != 6 {
		return callParameters{}, errors.New("not six fields")
	}
	var errs error
	number := func(field int) int {
		n, err := strconv.Atoi(fields[field])
		errs = errors.Join(errs, err)
		return n
	}
	span := func(field int) time.Duration { return time.Duration(number(field)) * time.Millisecond }
	c := callParameters{id: fields[0], client: number(1), key: fields[2], work: span(3), wait: span(4), lease: span(5)}
	return c, errs
}

func (p *program) writeLines(output io.Writer) {
	buffer := bufio.NewWriterSize(output, 64<<10)
	for line := range p.lines {
		_, _ = buffer.WriteString(line + "\n")
		if len(p.lines) == 0 {
			_ = buffer.Flush() // it fails only if the load has ended, and with it the input
		}
	}
}

func (p *program) callAndReport(c callParameters, through caller) {
	began := time.Now().UnixMicro()
	text, err := through(c)
	outcome := "done"
	switch {
	case errors.Is(err, client.ErrInFlight), errors.Is(err, errInFlight):
		outcome = "inflight"
	case err != nil:
		outcome = "failed"
		text = strings.ReplaceAll(err.Error(), "\n", " ")
	}
	p.lines <- fmt.Sprintf("%s %s %d %s", outcome, c.id, began, text)
}

// reportRunAndSleep notes that a call has run, and returns its response.
func (p *program) reportRunAndSleep(c callParameters) string {
	p.lines <- "ran " + c.id + " " + c.key
	time.Sleep(c.work)
	return fmt.Sprintf("%062s", c.id)
}

// runEffectAndAwaitJobEnd is the effect of a call that may be a job. ctx ends if its lease is lost.
func (p *program) runEffectAndAwaitJobEnd(ctx context.Context, c callParameters) string {
	response := p.reportRunAndSleep(c)
	if c.lease > 0 {
		select {
		case <-p.finished:
		case <-ctx.Done():
			p.lines <- "lost " + c.id
		}
	}
	return response
}

func endpointsFromEnv() ([]string, error) {
	list := os.Getenv("ONCED_ENDPOINTS")
	if list == "" {
		return nil, errors.New("ONCED_ENDPOINTS is not set")
	}
	return strings.Split(list, ","), nil
}

// libraryCallers returns clients that begin with different nodes.
func (p *program) libraryCallers(
	count int, claimWithin, hurriedEvery time.Duration, options []client.Option,
) (callers []caller, err error) {
	endpoints, err := endpointsFromEnv()
	if err != nil {
		return nil, err
	}

	for i := range count {
		first := i % len(endpoints)
		library, err := client.New(append([]client.Option{
			client.WithEndpoints(slices.Concat(endpoints[first:], endpoints[:first])...), client.WithEnvironment(),
			client.WithNamespace(os.Getenv("SURGE_NAMESPACE")), client.WithLogger(slog.New(slog.DiscardHandler)),
		}, options...)...)
		if err != nil {
			return nil, err
		}

		if hurriedEvery > 0 {
			go p.sendShortDeadlineCalls(library, hurriedEvery)
		}
		callers = append(callers, func(c callParameters) (string, error) {
			guarded := client.Call{Key: c.key, Operation: "order", ClaimTimeout: claimWithin, Wait: c.wait, Lease: c.lease}
			work := func(ctx context.Context, _ client.Attempt) (string, error) {
				return p.runEffectAndAwaitJobEnd(ctx, c), nil
			}
			got, err := client.Do(context.Background(), library, guarded, work)
			return got.Value, err
		})
	}
	return callers, nil
}

// sendShortDeadlineCalls makes calls with a short deadline until the jobs end. They have no effect, and their
// results do not count.
func (p *program) sendShortDeadlineCalls(library *client.Client, every time.Duration) {
	nothing := func(context.Context, client.Attempt) (bool, error) { return true, nil }
	for ticks := time.Tick(every); ; {
		select {
		case <-p.finished:
			return
		case <-ticks:
		}
		ctx, cancel := context.WithTimeout(context.Background(), shortDeadline)
		_, _ = client.Do(ctx, library, client.Call{Key: "hurried-" + rand.Text()}, nothing)
		cancel()
	}
}
