package watch

import (
	"bufio"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// eventStreamIdleTimeout is how long a node may send nothing before it counts as lost. A node
// sends something at least every 15 s.
const eventStreamIdleTimeout = 40 * time.Second

// leaderlessTimeout is how long a node may know no leader before another one is asked.
// The node may be cut off from the others, and then it receives no events.
const leaderlessTimeout = 3 * time.Second

// eventReconnectDelay is the pause before the next node is asked.
const eventReconnectDelay = 300 * time.Millisecond

func eventsCommand(a *cli.App) *cobra.Command {
	var (
		client                          cli.APIClient
		namespace, kind, key, lastEvent string
	)
	cmd := &cobra.Command{
		Use:   "events",
		Short: "Stream events of keys, nodes, leaders and namespaces",
		Long: `Stream the cluster's events until interrupted. If a node fails or has no leader, the
stream resumes on another node from the last event. Missed events are reported.

Key events: granted, duplicate, conflict, committed, failed, released, cancelled,
doubted, uncertain, resolved, redacted. Cluster events: namespace, leader, no_leader,
leader_dropped, node_lost, node_back.

-o json prints one event per line, in the format of the HTTP API.`,
		Example: `  onced events
  onced events --kind uncertain -n payments
  onced events -o json >>events.jsonl`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			query := cli.NewQuery("namespace", namespace, "kind", kind, "key", key)
			return followEvents(cmd.Context(), a, &client, cli.WithQuery("/v1/events", query), lastEvent)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVarP(&namespace, "namespace", "n", "", "filter by namespace (default: all)")
	flags.StringVar(&kind, "kind", "", "filter by kind of event")
	flags.StringVar(&key, "key", "", "filter by key")
	flags.StringVar(&lastEvent, "after", "", "start after the event with this id")
	client.AddFlags(cmd)
	return cmd
}

// followEvents prints events until ctx ends, which is not an error. It asks one node
// after the other, each for the events after the last one received.
func followEvents(ctx context.Context, a *cli.App, client *cli.APIClient, path, after string) error {
	caller, err := client.NewCaller(a)
	if err != nil {
		return err
	}
	if after != "" {
		caller.Header.Set("Last-Event-ID", after)
	}

	endpoints := caller.Endpoints
	leaderless := false
	for lossReported := false; ; {
		wasLeaderless := leaderless
		caller.Endpoints = endpoints[:1]
		responded, err := printEventsFromOneNode(ctx, a, caller, client, path, &leaderless)
		if ctx.Err() != nil {
			return nil
		}
		if cli.ExitCodeForError(err) != cli.ExitUnavailable {
			if _, refused := errors.AsType[*apicall.Refusal](err); refused {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "events"}, client.Out)
			}
			return err
		}

		if responded && !wasLeaderless || !lossReported {
			fmt.Fprintf(a.Stderr, "lost the stream from %s, reconnecting: %v\n", endpoints[0], err)
		}
		lossReported = true
		endpoints = append(endpoints[1:], endpoints[0])
		select {
		case <-time.After(eventReconnectDelay):
		case <-ctx.Done():
			return nil
		}
	}
}

// printEventsFromOneNode prints the events of one node until the stream breaks. *leaderless says whether
// the last node that responded knew no leader. It is kept between calls, so that a missing
// leader is printed once, and not for each node.
func printEventsFromOneNode(
	ctx context.Context, a *cli.App, caller apicall.SinglePassCaller, client *cli.APIClient, path string, leaderless *bool,
) (responded bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	res, err := caller.Do(ctx, &apicall.Request{Method: http.MethodGet, Path: path, Stream: true})
	if noResponse, ok := errors.AsType[*apicall.NoResponseError](err); ok {
		noResponse.Err = cli.RootCause(noResponse.Err)
	}
	if err != nil {
		return false, err
	}
	defer res.Stream.Close()

	idleTimer := time.AfterFunc(eventStreamIdleTimeout, func() {
		cancel(fmt.Errorf("no data for %s", eventStreamIdleTimeout))
	})
	defer idleTimer.Stop()
	leaderlessTimer := time.AfterFunc(leaderlessTimeout, func() { cancel(errors.New("the node has no leader")) })
	leaderlessTimer.Stop()
	defer leaderlessTimer.Stop()

	lines := bufio.NewReader(res.Stream)
	var event serverSentEvent
	for {
		line, err := lines.ReadString('\n')
		if errors.Is(err, io.EOF) {
			err = errors.New("the node closed the stream")
		}
		if ended := context.Cause(ctx); ended != nil {
			err = ended
		}
		if err != nil {
			return true, &apicall.NoResponseError{Err: cli.RootCause(err)}
		}
		idleTimer.Reset(eventStreamIdleTimeout)
		if !event.parseLine(strings.TrimRight(line, "\r\n")) {
			continue
		}

		if event.id != "" {
			caller.Header.Set("Last-Event-ID", event.id)
		}

		// Without an id, no_leader is this node's state and not an event, so it is printed only once.
		alreadyPrinted := event.kind == "no_leader" && event.id == "" && *leaderless
		switch {
		case event.kind == "no_leader":
			*leaderless = true
			leaderlessTimer.Reset(leaderlessTimeout)
		case event.kind == "leader":
			*leaderless = false
			leaderlessTimer.Stop()
		case event.id != "":
			*leaderless = false
		}
		if !alreadyPrinted {
			if err := printEvent(a, &event, client.Out); err != nil {
				return true, err
			}
		}
		event = serverSentEvent{}
	}
}

// serverSentEvent is one event of a text/event-stream.
type serverSentEvent struct{ id, kind, data string }

// parseLine parses a line and reports whether the event is complete.
func (e *serverSentEvent) parseLine(line string) bool {
	name, value, _ := strings.Cut(line, ":")
	value = strings.TrimPrefix(value, " ")
	switch name {
	case "id":
		e.id = value
	case "event":
		e.kind = value
	case "data":
		e.data += value
	}
	return line == "" && e.data != ""
}

func printEvent(a *cli.App, from *serverSentEvent, out cli.OutputFormat) error {
	var e struct {
		idem.Event
		Missed int64 `json:"missed"` // for a gap; 0: unknown
	}
	if err := cli.UnmarshalResponse(&apicall.Response{Body: []byte(from.data)}, &e); err != nil {
		return err
	}

	gap := from.kind == "gap"
	if out.JSON {
		if gap {
			_, err := fmt.Fprintf(a.Stdout, "{\"kind\":\"gap\",\"missed\":%d}\n", e.Missed)
			return err
		}
		return a.PrintJSON(jsontext.Value(from.data))
	}

	if gap {
		missed := "some"
		if e.Missed > 0 {
			missed = cli.FormatThousands(e.Missed)
		}
		_, err := fmt.Fprintf(a.Stdout, "MISSED: %s events. "+
			"See onced uncertain for keys that need an operator, and onced audit for operators' actions\n", missed)
		return err
	}

	var what []string
	if e.Count > 1 {
		what = append(what, cli.FormatThousands(e.Count)+" times")
	}
	for _, more := range []string{strings.TrimSpace(e.Namespace + " " + e.Key), e.Operation, e.Holder, e.Detail} {
		if more != "" {
			what = append(what, more)
		}
	}
	_, err := fmt.Fprintf(a.Stdout, "%-20s  %-9s  %s\n",
		cli.TrimFractionalSeconds(e.Time), e.Kind, cli.ReplaceBidiControls(strings.Join(what, ", ")))
	return err
}
