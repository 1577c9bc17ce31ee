package main

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// uncertainFilter selects uncertain keys.
type uncertainFilter struct {
	operation, holder string
	olderThan         time.Duration
}

func (f *uncertainFilter) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.operation, "operation", "", "filter by operation")
	cmd.Flags().StringVar(&f.holder, "holder", "", "filter by holder")
	cmd.Flags().DurationVar(&f.olderThan, "older-than", 0, "only keys that have been uncertain for longer than this, such as 10m")
}

// query returns the filter as the API's query parameters. If namespace is "", it is for
// all namespaces.
func (f *uncertainFilter) query(namespace string) url.Values {
	query := queryOf("namespace", namespace, "operation", f.operation, "holder", f.holder)
	if f.olderThan > 0 {
		query.Set("olderThan", f.olderThan.String())
	}
	return query
}

// uncertainPage is an idem.UncertainList with its records as they were sent.
type uncertainPage struct {
	idem.UncertainList
	Records []jsontext.Value `json:"records"`
}

func (a *app) uncertainCommand() *cobra.Command {
	var (
		client    apiClient
		reading   reading
		filter    uncertainFilter
		namespace string
		limit     int
		watch     bool
	)
	cmd := &cobra.Command{
		Use:   "uncertain",
		Short: "List uncertain keys, which need an operator",
		Long: `List the uncertain keys of all namespaces, oldest first. Their work may or may not have
run: the holder reported an unknown outcome, or died. They do not run again until an
operator checks what happened and records it with onced resolve.

A key that was reserved with redriveFor needs no operator while a retry can settle it.
The list shows until when.`,
		Example: `  onced uncertain
  onced uncertain -n payments --operation charges.create --older-than 10m
  onced uncertain --watch`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 1 {
				return usagef("--limit %d: use 1 or more", limit)
			}
			show := func(a *app) error {
				look := reading
				return a.showUncertain(cmd.Context(), &client, &look, filter.query(namespace), limit)
			}
			if watch {
				return a.watch(cmd.Context(), show)
			}
			return show(a)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVarP(&namespace, "namespace", "n", "", "filter by namespace (default: all)")
	filter.addFlags(cmd)
	flags.IntVar(&limit, "limit", 20, "maximum number of keys to list; all are counted")
	addWatchFlag(cmd, &watch)
	reading.addFlag(cmd)
	client.addFlags(cmd)
	return cmd
}

func (a *app) showUncertain(ctx context.Context, client *apiClient, reading *reading, query url.Values, limit int) error {
	page, at, err := a.uncertain(ctx, client, reading, query, limit)
	if err != nil {
		return a.callError(err, called{verb: "uncertain", namespace: query.Get("namespace")}, client.out)
	}
	if client.out.json {
		return a.printJSON(page)
	}
	fmt.Fprintln(a.stdout, uncertainLine(page, at))
	counted := page.Total
	if narrowed := query.Has("operation") || query.Has("holder") || query.Has("olderThan"); narrowed && page.Total > 0 {
		fmt.Fprintln(a.stdout, matching(page)+" of them match")
		counted = page.Grouped
	}
	a.printRedrivable(page, counted, at)
	if err := a.printUncertain(page, at); err != nil || len(page.Records) == 0 {
		return err
	}
	if page.NextCursor != "" {
		fmt.Fprintln(a.stderr, "there are more: --limit N")
	}
	oldest, err := readRecord(page.Records[0])
	fmt.Fprintln(a.stderr, "\ninspect the oldest: "+called{namespace: oldest.Namespace}.onKey("key get", oldest.Key))
	return err
}

// uncertain reads pages until it has limit records, or there are no more. The counts
// are those of the first page.
func (a *app) uncertain(ctx context.Context, client *apiClient, reading *reading, query url.Values, limit int) (all *uncertainPage, at time.Time, err error) {
	for {
		left := limit
		if all != nil {
			left -= len(all.Records)
		}
		query.Set("limit", strconv.Itoa(min(left, largestPage)))
		r, err := reading.get(ctx, a, client, "/v1/uncertain", query)
		if err != nil {
			return nil, at, err
		}
		page := &uncertainPage{}
		if err := unmarshalReply(r, page); err != nil {
			return nil, at, err
		}
		if all == nil {
			all, at = page, r.Time()
		} else {
			all.Records, all.NextCursor = append(all.Records, page.Records...), page.NextCursor
		}
		if all.NextCursor == "" || len(all.Records) >= limit {
			return all, at, nil
		}
		query.Set("cursor", all.NextCursor)
	}
}

func readRecord(raw jsontext.Value) (r idem.Record, err error) {
	err = unmarshalReply(&apicall.Answer{Body: raw}, &r)
	return r, err
}

// printUncertain lists the oldest keys. If these are not all, it first prints how many
// there are of each kind.
func (a *app) printUncertain(page *uncertainPage, now time.Time) error {
	if len(page.Records) == 0 {
		return nil
	}
	if page.NextCursor != "" && len(page.Groups) > 0 {
		if err := a.printGroups(page, now); err != nil {
			return err
		}
	}
	fmt.Fprintln(a.stdout)
	lines := []string{"UNCERTAIN FOR\tNAMESPACE\tKEY\tOPERATION\tHOLDER"}
	if page.Redrivable > 0 {
		lines[0] += "\tNEXT"
	}
	free := 0
	for _, raw := range page.Records {
		r, err := readRecord(raw)
		if err != nil {
			return err
		}
		lines = append(lines, strings.Join([]string{spanSince(r.UncertainSince, now), r.Namespace, r.Key, orDash(r.Operation), orDash(r.Holder)}, "\t"))
		if page.Redrivable > 0 {
			lines[len(lines)-1] += "\t" + whoSettles(&r, now)
		}
		if r.Takeover {
			free++
		}
	}
	if err := listing(a.stdout, lines...); err != nil || free == 0 {
		return err
	}
	_, err := fmt.Fprintf(a.stdout, "\n%d of these need no operator: their namespace has onLeaseExpiry rerun, and the next caller runs\n", free)
	return err
}

// namedNamespaces is how many namespaces uncertainLine names: those with the most keys.
const namedNamespaces = 5

// uncertainLine returns in one line how many keys wait for a person, and where.
func uncertainLine(page *uncertainPage, now time.Time) string {
	if page.Total == 0 {
		return "nothing is uncertain"
	}
	var parts []string
	for _, n := range page.Namespaces[:min(len(page.Namespaces), namedNamespaces)] {
		parts = append(parts, n.Name+" "+grouped(n.Count))
	}
	if more := len(page.Namespaces) - namedNamespaces; more > 0 {
		parts = append(parts, "and "+grouped(int64(more))+" more namespaces")
	}
	return fmt.Sprintf("%s uncertain: %s; oldest %s", grouped(page.Total), strings.Join(parts, ", "), spanSince(page.Oldest, now))
}

// mostGroups is how many groups are printed, the largest first.
const mostGroups = 10

func (a *app) printGroups(page *uncertainPage, now time.Time) error {
	fmt.Fprintln(a.stdout)
	lines := []string{"COUNT\tOLDEST\tNAMESPACE\tOPERATION\tHOLDER"}
	for _, g := range page.Groups[:min(len(page.Groups), mostGroups)] {
		lines = append(lines, strings.Join([]string{grouped(g.Count), spanSince(g.Oldest, now), g.Namespace, orDash(g.Operation), orDash(g.Holder)}, "\t"))
	}
	if err := listing(a.stdout, lines...); err != nil {
		return err
	}
	if more := len(page.Groups) - mostGroups; more > 0 {
		fmt.Fprintf(a.stdout, "and %d smaller groups: -o json lists them\n", more)
	}
	if page.Total > mostGrouped {
		fmt.Fprintf(a.stdout, "(the oldest %s were counted here)\n", grouped(mostGrouped))
	}
	return nil
}

// mostGrouped is how many records a node reads to form the groups.
const mostGrouped = 10_000

// matching returns the number of keys that match the filter, as far as it is known.
func matching(page *uncertainPage) string {
	switch {
	case page.NextCursor == "":
		return grouped(int64(len(page.Records)))
	case page.Total > mostGrouped:
		return "at least " + grouped(max(page.Grouped, int64(len(page.Records))))
	}
	return grouped(page.Grouped)
}
