package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// longestSilence is how long a node may send nothing before it counts as lost. A node
// sends something at least every 15 s.
const longestSilence = 40 * time.Second

// longestElection is how long a node may know no leader before another one is asked.
// The node may be cut off from the others, and then it learns of no events.
const longestElection = 3 * time.Second

// askAgainAfter is the pause before the next node is asked.
const askAgainAfter = 300 * time.Millisecond

func (a *app) eventsCommand() *cobra.Command {
	var (
		client                          apiClient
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
			query := queryOf("namespace", namespace, "kind", kind, "key", key)
			return a.followEvents(cmd.Context(), &client, withQuery("/v1/events", query), lastEvent)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVarP(&namespace, "namespace", "n", "", "filter by namespace (default: all)")
	flags.StringVar(&kind, "kind", "", "filter by kind of event")
	flags.StringVar(&key, "key", "", "filter by key")
	flags.StringVar(&lastEvent, "after", "", "start after the event with this id")
	client.addFlags(cmd)
	return cmd
}

// followEvents prints events until ctx ends, which is not an error. It asks one node
// after the other, each for the events after the last one received.
func (a *app) followEvents(ctx context.Context, client *apiClient, path, after string) error {
	round, err := client.round(a)
	if err != nil {
		return err
	}
	if after != "" {
		round.Header.Set("Last-Event-ID", after)
	}
	endpoints := round.Endpoints
	leaderless := false
	for silent := false; ; {
		known := leaderless
		round.Endpoints = endpoints[:1]
		heard, err := a.streamEvents(ctx, round, client, path, &leaderless)
		if ctx.Err() != nil {
			return nil
		}
		if exitOf(err) != exitUnavailable {
			if _, refused := errors.AsType[*apicall.Refusal](err); refused {
				return a.callError(err, called{verb: "events"}, client.out)
			}
			return err
		}
		if heard && !known || !silent {
			fmt.Fprintf(a.stderr, "lost the stream from %s, reconnecting: %v\n", endpoints[0], err)
		}
		silent = true
		endpoints = append(endpoints[1:], endpoints[0])
		select {
		case <-time.After(askAgainAfter):
		case <-ctx.Done():
			return nil
		}
	}
}

// streamEvents prints the events of one node until the stream breaks. heard reports
// whether the node answered. *leaderless says whether the last node that answered knew
// no leader. It is kept between calls, so that a missing leader is printed once, and
// not for each node.
func (a *app) streamEvents(ctx context.Context, round apicall.Round, client *apiClient, path string, leaderless *bool) (heard bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	res, err := round.Do(ctx, &apicall.Request{Method: http.MethodGet, Path: path, Stream: true})
	if silent, ok := errors.AsType[*apicall.Unanswered](err); ok {
		silent.Err = rootCause(silent.Err)
	}
	if err != nil {
		return false, err
	}
	defer res.Stream.Close()
	silence := time.AfterFunc(longestSilence, func() { cancel(fmt.Errorf("no data for %s", longestSilence)) })
	defer silence.Stop()
	election := time.AfterFunc(longestElection, func() { cancel(errors.New("the node has no leader")) })
	election.Stop()
	defer election.Stop()
	lines := bufio.NewReader(res.Stream)
	var now serverEvent
	for {
		line, err := lines.ReadString('\n')
		if errors.Is(err, io.EOF) {
			err = errors.New("the node closed the stream")
		}
		if ended := context.Cause(ctx); ended != nil {
			err = ended
		}
		if err != nil {
			return true, &apicall.Unanswered{Err: rootCause(err)}
		}
		silence.Reset(longestSilence)
		if !now.take(strings.TrimRight(line, "\r\n")) {
			continue
		}
		if now.id != "" {
			round.Header.Set("Last-Event-ID", now.id)
		}
		known := now.kind == "no_leader" && now.id == "" && *leaderless // the state of this node, not an event, and printed before
		switch {
		case now.kind == "no_leader":
			*leaderless = true
			election.Reset(longestElection)
		case now.kind == "leader":
			*leaderless = false
			election.Stop()
		case now.id != "":
			*leaderless = false
		}
		if !known {
			if err := a.printEvent(&now, client.out); err != nil {
				return true, err
			}
		}
		now = serverEvent{}
	}
}

// serverEvent is one event of a text/event-stream.
type serverEvent struct{ id, kind, data string }

// take parses a line and reports whether the event is complete.
func (e *serverEvent) take(line string) bool {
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

func (a *app) printEvent(from *serverEvent, out output) error {
	var e struct {
		idem.Event
		Missed int64 `json:"missed"` // for a gap; 0: unknown
	}
	if err := unmarshalReply(&apicall.Answer{Body: []byte(from.data)}, &e); err != nil {
		return err
	}
	gap := from.kind == "gap"
	if out.json {
		if gap {
			_, err := fmt.Fprintf(a.stdout, "{\"kind\":\"gap\",\"missed\":%d}\n", e.Missed)
			return err
		}
		return a.printJSON(jsontext.Value(from.data))
	}
	if gap {
		missed := "some"
		if e.Missed > 0 {
			missed = grouped(e.Missed)
		}
		_, err := fmt.Fprintf(a.stdout, "MISSED: %s events. See onced uncertain for keys that need an operator, and onced audit for operators' actions\n", missed)
		return err
	}
	var what []string
	if e.Count > 1 {
		what = append(what, grouped(e.Count)+" times")
	}
	for _, more := range []string{strings.TrimSpace(e.Namespace + " " + e.Key), e.Operation, e.Holder, e.Detail} {
		if more != "" {
			what = append(what, more)
		}
	}
	_, err := fmt.Fprintf(a.stdout, "%-20s  %-9s  %s\n", toSecond(e.Time), e.Kind, oneWay(strings.Join(what, ", ")))
	return err
}
