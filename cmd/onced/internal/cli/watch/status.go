package watch

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

func statusCommand(a *cli.App) *cobra.Command {
	var (
		client cli.APIClient
		reader cli.ReaderWithConsistencyFlag
		watch  bool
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
			show := func(a *cli.App) error {
				freshReader := reader
				return showStatus(cmd.Context(), a, &client, &freshReader)
			}
			if watch {
				return a.RunWatchLoop(cmd.Context(), show)
			}
			return show(a)
		},
	}
	cmd.Flags().SortFlags = false
	cli.AddWatchFlag(cmd, &watch)
	reader.AddFlag(cmd)
	client.AddFlags(cmd)
	return cmd
}

// statsResponse is the part of GET /v1/stats that status shows.
type statsResponse struct {
	Namespaces map[string]httpapi.NamespaceStats `json:"namespaces"`
	Held       []httpapi.Hold                    `json:"held"`
}

func showStatus(ctx context.Context, a *cli.App, client *cli.APIClient, reader *cli.ReaderWithConsistencyFlag) error {
	subject := cli.ErrorHintSubject{Verb: "status"}
	client, nodes, err := a.FindNodeThatKnowsLeader(ctx, client)
	if err != nil {
		return a.ExplainCallError(err, subject, client.Out)
	}
	var cluster idem.ClusterStatus
	if err := cli.UnmarshalResponse(nodes, &cluster); err != nil {
		return err
	}

	if !cli.CanCommitWrites(&cluster) && reader.Consistency == "" {
		reader.Consistency = "local" // a strong read needs a write
	}
	limit := "100" // to find the oldest that a retry will settle
	if client.Out.JSON {
		limit = "1"
	}
	// A node that is behind lists no keys. An operator needs the state of the nodes most of all then.
	var uncertain *apicall.Response
	var whyUnlisted string
	if cluster.ClockWait != "" && !client.Out.JSON { // the refusal would take seconds
		whyUnlisted = "the cluster waits for NTP"
	} else {
		uncertain, err = reader.Get(ctx, a, client, "/v1/uncertain", cli.NewQuery("limit", limit))
	}
	if refusal, ok := errors.AsType[*apicall.Refusal](err); ok && refusal.Problem.Code == idem.CodeUnavailable && !client.Out.JSON {
		whyUnlisted = cmp.Or(refusal.Problem.Detail, string(refusal.Problem.Code))
	} else if err != nil {
		return a.ExplainCallError(err, subject, client.Out)
	}

	records, err := client.Do(ctx, a, "GET", "/v1/stats", nil, 0)
	if err != nil {
		return a.ExplainCallError(err, subject, client.Out)
	}

	if client.Out.JSON {
		return a.PrintJSON(struct {
			Cluster   jsontext.Value `json:"cluster"`
			Uncertain jsontext.Value `json:"uncertain"`
			Stats     jsontext.Value `json:"stats"`
		}{nodes.Body, uncertain.Body, records.Body})
	}

	var stats statsResponse
	if err := cli.UnmarshalResponse(records, &stats); err != nil {
		return err
	}
	fmt.Fprintf(a.Stdout, "%s\n\n", healthLineWithHeldNamespaces(&cluster, stats.Held, records.Time()))
	printNodeHealthTable(a, &cluster)
	printClusterWarnings(a, cluster.Warnings)

	if cluster.Lineage != "" {
		fmt.Fprintf(a.Stdout, "\nLineage: %s\n", cluster.Lineage)
		if cluster.ClusterID != cluster.Lineage && cluster.ClusterID != "" { // as after a restore
			fmt.Fprintf(a.Stdout, "Cluster id: %s\n", cluster.ClusterID)
		}
	}
	if cluster.Encryption != nil {
		fmt.Fprintf(a.Stdout, "\n%s\n", cli.EncryptionStatusLine(cluster.Encryption))
	}
	if line := archiveStatusLine(cluster.Nodes); line != "" {
		fmt.Fprintf(a.Stdout, "\n%s\n", line)
	}

	if whyUnlisted != "" {
		fmt.Fprintf(a.Stdout, "\nThe uncertain keys cannot be listed, and the counts below may be old: %s\n", whyUnlisted)
	} else if err := printUncertainSummary(a, uncertain); err != nil {
		return err
	}
	return printNamespaceStats(a, &stats)
}

// printUncertainSummary prints the summary of a page of uncertain keys.
func printUncertainSummary(a *cli.App, uncertain *apicall.Response) error {
	var page cli.RawUncertainList
	if err := cli.UnmarshalResponse(uncertain, &page); err != nil {
		return err
	}
	fmt.Fprintf(a.Stdout, "\n%s\n", cli.UncertainSummaryLine(&page, uncertain.Time()))
	a.PrintRedrivableCount(&page, page.Total, uncertain.Time())
	if page.Total > 0 {
		fmt.Fprintln(a.Stdout, "  list them: onced uncertain")
	}
	return nil
}

// healthLineWithHeldNamespaces is clusterHealthLine with the held namespaces. They come first, unless writes have stopped.
func healthLineWithHeldNamespaces(s *idem.ClusterStatus, held []httpapi.Hold, now time.Time) string {
	health := clusterHealthLine(s)
	if len(held) == 0 {
		return health
	}
	names := make([]string, len(held))
	for i, h := range held {
		names[i] = h.Namespace
	}
	first := held[0]
	text := fmt.Sprintf("HELD: %s. New keys are refused there.\n  %s is held for %s",
		cli.JoinUpToTenNames(names), first.Namespace, cli.HumanDurationSince(first.Since, now))
	if first.Reason != "" {
		text += ": " + strconv.Quote(first.Reason)
	}
	text += fmt.Sprintf("\n  import the keys that ran: onced import -n %s --from FILE; "+
		"then: onced ns open %[1]s --reason WHY", first.Namespace)
	if !cli.CanCommitWrites(s) {
		return health + "\n" + text
	}
	return text + "\n" + strings.TrimPrefix(health, "Healthy. ")
}

// clusterHealthLine assesses the cluster's health. The label of a failing state is in capitals.
func clusterHealthLine(s *idem.ClusterStatus) string {
	h := s.Assess()
	if !h.State.Failing() {
		return h.Summary + " " + h.Detail
	}
	label, cause, _ := strings.Cut(h.Summary, ":")
	return strings.ToUpper(label) + ":" + cause + " " + h.Detail + "\nTo do: " + h.Remedy
}

func printNodeHealthTable(a *cli.App, s *idem.ClusterStatus) {
	lines := []string{"NODE\tROLE\tBEHIND\tHEARD\tVERSION"}
	for _, n := range s.Nodes {
		role, lastContact := n.Role, cli.FormatNumberIfKnown(n.LastContactMs, " ms ago")
		if last := time.Duration(n.LastContactMs) * time.Millisecond; last >= time.Second {
			lastContact = cli.HumanDuration(last) + " ago"
		}
		detail := cmp.Or(n.Sickness, n.Detail)
		if n.Drained && !strings.HasPrefix(detail, "drained") {
			role += ", drained"
		}
		if n.AvoidsLeading {
			role += ", avoids leading"
		}
		if detail != "" {
			role += ", " + detail
		}
		lines = append(lines, strings.Join([]string{
			n.ID, role, cli.FormatNumberIfKnown(n.Lag, ""), lastContact, cli.OrDash(n.Version),
		}, "\t"))
	}
	_ = cli.PrintTableFittedToTerminal(a.Stdout, lines...)
}

// maxNamespacesInStatus is how many namespaces fit on the screen.
const maxNamespacesInStatus = 12

// printNamespaceStats prints how many records the largest namespaces have.
func printNamespaceStats(a *cli.App, stats *statsResponse) error {
	if len(stats.Namespaces) == 0 {
		return nil
	}

	recordCount := func(name string) int64 {
		n := stats.Namespaces[name]
		return n.Pending + n.Uncertain + n.Committed + n.Failed + n.Released + n.Cancelled + n.Expired
	}
	names := slices.SortedFunc(maps.Keys(stats.Namespaces), func(x, y string) int {
		return cmp.Or(cmp.Compare(recordCount(y), recordCount(x)), cmp.Compare(x, y))
	})

	fmt.Fprintln(a.Stdout)
	lines := []string{"NAMESPACE\tRECORDS\tRUNNING\tUNCERTAIN\tCOMMITTED\tFAILED\tOTHERS\tSIZE"}
	for _, name := range names[:min(len(names), maxNamespacesInStatus)] {
		n := stats.Namespaces[name]
		cells := []string{name}
		for _, count := range []int64{
			recordCount(name), n.Pending, n.Uncertain, n.Committed, n.Failed, n.Released + n.Cancelled + n.Expired,
		} {
			cells = append(cells, cli.FormatThousands(count))
		}
		size := fmt.Sprintf("%.1f MB", float64(n.Bytes)/1e6)
		if n.Kept > 0 { // their bytes are not counted
			size += " + " + cli.FormatThousands(n.Kept) + " kept"
		}
		lines = append(lines, strings.Join(append(cells, size), "\t"))
	}
	if more := len(names) - maxNamespacesInStatus; more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", more))
	}
	return cli.PrintTableFittedToTerminal(a.Stdout, lines...)
}
