package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/spf13/cobra"

	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

func (a *app) statusCommand() *cobra.Command {
	var (
		client  apiClient
		reading reading
		watch   bool
	)
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show cluster health, and what needs an operator",
		Long: `Show the cluster's health, the keys that need an operator, and the number of records in
each namespace. The exit code is 0 whenever a node responds: in scripts, use
onced check ready.

-o json prints {"cluster":...,"uncertain":...,"stats":...}, in the formats of the HTTP API.`,
		Example: "  onced status\n  onced status --watch",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			show := func(a *app) error {
				look := reading
				return a.showStatus(cmd.Context(), &client, &look)
			}
			if watch {
				return a.watch(cmd.Context(), show)
			}
			return show(a)
		},
	}
	cmd.Flags().SortFlags = false
	addWatchFlag(cmd, &watch)
	reading.addFlag(cmd)
	client.addFlags(cmd)
	return cmd
}

// nodeStats is the part of GET /v1/stats that status shows.
type nodeStats struct {
	Namespaces map[string]httpapi.NamespaceStats `json:"namespaces"`
	Held       []httpapi.Hold                    `json:"held"`
}

func (a *app) showStatus(ctx context.Context, client *apiClient, reading *reading) error {
	c := called{verb: "status"}
	client, nodes, err := a.whoKnowsALeader(ctx, client)
	if err != nil {
		return a.callError(err, c, client.out)
	}
	var cluster idem.ClusterStatus
	if err := unmarshalReply(nodes, &cluster); err != nil {
		return err
	}
	if !decidesWrites(&cluster) && reading.consistency == "" {
		reading.consistency = "local" // a strong read needs a write
	}
	limit := "100" // to find the oldest that a retry will settle
	if client.out.json {
		limit = "1"
	}
	waiting, err := reading.get(ctx, a, client, "/v1/uncertain", queryOf("limit", limit))
	// A node that is behind lists no keys. An operator needs the state of the nodes most of all then.
	unlisted, refused := errors.AsType[*apicall.Refusal](err)
	withoutKeys := refused && unlisted.Problem.Code == idem.CodeUnavailable && !client.out.json
	if err != nil && !withoutKeys {
		return a.callError(err, c, client.out)
	}
	records, err := client.do(ctx, a, "GET", "/v1/stats", nil, 0)
	if err != nil {
		return a.callError(err, c, client.out)
	}
	if client.out.json {
		return a.printJSON(struct {
			Cluster   jsontext.Value `json:"cluster"`
			Uncertain jsontext.Value `json:"uncertain"`
			Stats     jsontext.Value `json:"stats"`
		}{nodes.Body, waiting.Body, records.Body})
	}
	var stats nodeStats
	if err := unmarshalReply(records, &stats); err != nil {
		return err
	}
	fmt.Fprintf(a.stdout, "%s\n\n", headline(&cluster, stats.Held, records.Time()))
	a.printHealth(&cluster)
	a.printWarnings(cluster.Warnings)
	if cluster.Lineage != "" {
		fmt.Fprintf(a.stdout, "\nLineage: %s\n", cluster.Lineage)
		if cluster.ClusterID != cluster.Lineage && cluster.ClusterID != "" { // as after a restore
			fmt.Fprintf(a.stdout, "Cluster id: %s\n", cluster.ClusterID)
		}
	}
	if cluster.Encryption != nil {
		fmt.Fprintf(a.stdout, "\n%s\n", encryptionLine(cluster.Encryption))
	}
	if line := archiveLine(cluster.Nodes); line != "" {
		fmt.Fprintf(a.stdout, "\n%s\n", line)
	}
	if withoutKeys {
		fmt.Fprintf(a.stdout, "\nThe uncertain keys cannot be listed, and the counts below may be old: %s\n", unlisted.Problem.Detail)
	} else if err := a.printWaiting(waiting); err != nil {
		return err
	}
	return a.printStats(&stats)
}

// printWaiting prints the summary of a page of uncertain keys.
func (a *app) printWaiting(waiting *apicall.Answer) error {
	var page uncertainPage
	if err := unmarshalReply(waiting, &page); err != nil {
		return err
	}
	fmt.Fprintf(a.stdout, "\n%s\n", uncertainLine(&page, waiting.Time()))
	a.printRedrivable(&page, page.Total, waiting.Time())
	if page.Total > 0 {
		fmt.Fprintln(a.stdout, "  list them: onced uncertain")
	}
	return nil
}

// whoKnowsALeader returns the cluster's state from a node that knows a leader, and a
// client that asks that node first. A node that is cut off believes that the others are
// lost, and one that cannot reach its leader that nothing is decided. So their answers count
// only if no node knows better.
func (a *app) whoKnowsALeader(ctx context.Context, client *apiClient) (*apiClient, *apicall.Answer, error) {
	endpoints, err := client.endpoints(a)
	if err != nil {
		return client, nil, err
	}
	var cutOff, stalled *apicall.Answer
	var stalledAt *apiClient
	for range endpoints {
		ask := *client
		ask.endpointList = endpoints[0]
		r, fault := ask.do(ctx, a, "GET", "/v1/cluster", nil, 0)
		var status idem.ClusterStatus
		if fault == nil {
			fault = unmarshalReply(r, &status)
		}
		ask.endpointList = strings.Join(endpoints, ",")
		switch {
		case fault != nil:
			err = fault
		case decidesWrites(&status):
			return &ask, r, nil
		case status.Leader != nil && stalled == nil:
			stalled, stalledAt = r, &ask
		case cutOff == nil:
			cutOff = r
		}
		endpoints = append(endpoints[1:], endpoints[0])
	}
	if stalled != nil {
		return stalledAt, stalled, nil
	}
	if cutOff != nil {
		err = nil
	}
	return client, cutOff, err
}

// headline is healthLine with the held namespaces. Only stopped writes come before them.
func headline(s *idem.ClusterStatus, held []httpapi.Hold, now time.Time) string {
	health := healthLine(s)
	if len(held) == 0 {
		return health
	}
	names := make([]string, len(held))
	for i, h := range held {
		names[i] = h.Namespace
	}
	first := held[0]
	text := fmt.Sprintf("HELD: %s. New keys are refused there.\n  %s is held for %s", shortList(names), first.Namespace, spanSince(first.Since, now))
	if first.Reason != "" {
		text += ": " + quote(first.Reason)
	}
	text += fmt.Sprintf("\n  import the keys that ran: onced import -n %s --from FILE; then: onced ns open %[1]s --reason WHY", first.Namespace)
	if !decidesWrites(s) {
		return health + "\n" + text
	}
	return text + "\n" + strings.TrimPrefix(health, "Healthy. ")
}

func decidesWrites(s *idem.ClusterStatus) bool {
	return s.Leader != nil && s.WritesStalled == "" && s.Quorum.Reachable >= s.Quorum.Needed
}

// healthLine returns the verdict on the cluster. It does not take the node's own, which an older
// node does not send. The label of a failing state is in capitals.
func healthLine(s *idem.ClusterStatus) string {
	h := s.Assess()
	if !h.State.Failing() {
		return h.Summary + " " + h.Detail
	}
	label, cause, _ := strings.Cut(h.Summary, ":")
	return strings.ToUpper(label) + ":" + cause + " " + h.Detail + "\nTo do: " + h.Remedy
}

func (a *app) printHealth(s *idem.ClusterStatus) {
	lines := []string{"NODE\tROLE\tBEHIND\tHEARD\tVERSION"}
	for _, n := range s.Nodes {
		role, heard := n.Role, ifKnown(n.LastContactMs, " ms ago")
		if last := time.Duration(n.LastContactMs) * time.Millisecond; last >= time.Second {
			heard = span(last) + " ago"
		}
		detail := cmp.Or(n.Sickness, n.Detail)
		if n.Drained && !strings.HasPrefix(detail, "drained") {
			role += ", drained"
		}
		if detail != "" {
			role += ", " + detail
		}
		lines = append(lines, strings.Join([]string{n.ID, role, ifKnown(n.Lag, ""), heard, orDash(n.Version)}, "\t"))
	}
	_ = listing(a.stdout, lines...)
}

// shownNamespaces is how many namespaces fit on the screen.
const shownNamespaces = 12

// printStats prints how many records the largest namespaces have.
func (a *app) printStats(stats *nodeStats) error {
	if len(stats.Namespaces) == 0 {
		return nil
	}
	all := func(name string) int64 {
		n := stats.Namespaces[name]
		return n.Pending + n.Uncertain + n.Committed + n.Failed + n.Released + n.Cancelled + n.Expired
	}
	names := slices.SortedFunc(maps.Keys(stats.Namespaces), func(x, y string) int {
		return cmp.Or(cmp.Compare(all(y), all(x)), cmp.Compare(x, y))
	})
	fmt.Fprintln(a.stdout)
	lines := []string{"NAMESPACE\tRECORDS\tRUNNING\tUNCERTAIN\tCOMMITTED\tFAILED\tOTHERS\tSIZE"}
	for _, name := range names[:min(len(names), shownNamespaces)] {
		n := stats.Namespaces[name]
		cells := []string{name}
		for _, count := range []int64{all(name), n.Pending, n.Uncertain, n.Committed, n.Failed, n.Released + n.Cancelled + n.Expired} {
			cells = append(cells, grouped(count))
		}
		lines = append(lines, strings.Join(append(cells, fmt.Sprintf("%.1f MB", float64(n.Bytes)/1e6)), "\t"))
	}
	if more := len(names) - shownNamespaces; more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", more))
	}
	return listing(a.stdout, lines...)
}
