package keys

import (
	"context"
	"math"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/triage"
)

// uncertainFilter selects uncertain keys. The command applies triage.Filter itself, because
// the hints of a search need the records that do not match.
type uncertainFilter struct {
	operation, holder string
	olderThan         time.Duration
	triage.Filter
}

func (f *uncertainFilter) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.operation, "operation", "", "filter by the exact operation")
	cmd.Flags().StringVar(&f.Pattern, "pattern", "",
		"filter by the pattern of a group, such as 'POST /orders/*/pay'; "+
			"* stands for a path segment that looks like an id")
	cmd.Flags().StringVar(&f.holder, "holder", "", "filter by holder")
	cmd.Flags().DurationVar(&f.olderThan, "older-than", 0, "only keys that have been uncertain for longer than this, such as 10m")
}

func addUncertainSearchFlag(cmd *cobra.Command, search *string) {
	cmd.Flags().StringVar(search, "search", "",
		"find the uncertain keys that have exactly this key as sent, request id, effect id or stored key")
}

// refuseEmptyFlags refuses filters such as --pattern "$UNSET", which would select every key.
func refuseEmptyFlags(cmd *cobra.Command, flags ...string) error {
	for _, name := range flags {
		if f := cmd.Flags().Lookup(name); f.Changed && f.Value.String() == "" {
			return cli.UsageErrorf("--%s is empty, and nothing has changed: give it a value, or leave it out", name)
		}
	}
	return nil
}

// isSet reports whether the filter can leave out a key.
func (f *uncertainFilter) isSet() bool {
	return f.operation != "" || f.holder != "" || f.olderThan > 0 || f.Filter != triage.Filter{}
}

// queryParameters returns the filter as the API's query parameters. If namespace is "", it is for
// all namespaces.
func (f *uncertainFilter) queryParameters(namespace string) url.Values {
	query := cli.NewQuery("namespace", namespace, "operation", f.operation, "holder", f.holder)
	if f.olderThan > 0 {
		query.Set("olderThan", f.olderThan.String())
	}
	return query
}

// uncertainPage is a list of uncertain keys, with what the command has learned while it read them.
type uncertainPage struct {
	cli.RawUncertainList

	at time.Time // the cluster's time at the first page

	// Of a list that the command has counted itself.
	countedLocally bool
	sentKeys       bool // a record, selected or not, shows its key as sent
	concealed      bool // the API token may not see tokens, holders and keys as sent
}

// uncertainKeyLister reads the uncertain keys that a filter selects.
type uncertainKeyLister struct {
	*cli.App
	client    *cli.APIClient
	reader    *cli.ReaderWithConsistencyFlag
	namespace string // "": all
	filter    uncertainFilter
}

// noLimit reads all records.
const noLimit = math.MaxInt32

// fetchRecords returns up to limit records, with the counts of all.
func (l *uncertainKeyLister) fetchRecords(ctx context.Context, limit int) (*uncertainPage, error) {
	if l.filter.Filter != (triage.Filter{}) {
		return l.fetchAndFilterLocally(ctx, limit)
	}
	var all *uncertainPage
	err := l.forEachPage(ctx, limit, func(page *uncertainPage) error {
		if all == nil {
			all = page
		} else {
			all.Records, all.NextCursor = append(all.Records, page.Records...), page.NextCursor
		}
		return nil
	})
	return all, err
}

// fetchAndFilterLocally reads all records, and selects and counts them here, for when the node cannot.
func (l *uncertainKeyLister) fetchAndFilterLocally(ctx context.Context, limit int) (*uncertainPage, error) {
	all := &uncertainPage{countedLocally: true}
	var groups triage.Groups
	err := l.forEachPage(ctx, noLimit, func(page *uncertainPage) error {
		if all.at.IsZero() {
			all.at, all.Total, all.Oldest, all.Namespaces = page.at, page.Total, page.Oldest, page.Namespaces
		}
		for _, raw := range page.Records {
			r, err := cli.UnmarshalRecord(raw)
			if err != nil {
				return err
			}
			all.sentKeys = all.sentKeys || r.SentKey != ""
			all.concealed = all.concealed || r.Token == ""
			if !l.filter.Matches(&r) {
				continue
			}

			groups.Add(&r)
			all.Grouped++
			if r.Redrivable {
				all.Redrivable++
			}
			if len(all.Records) < limit {
				all.Records = append(all.Records, raw)
			}
		}
		return nil
	})

	all.Patterns = groups.Largest()
	return all, err
}

// hasMore reports whether the filter selects more records than the page has.
func (p *uncertainPage) hasMore() bool {
	return p.NextCursor != "" || p.countedLocally && p.Grouped > int64(len(p.Records))
}

// forEachPage visits at least one page, and goes on until they had limit records, or there are no more.
func (l *uncertainKeyLister) forEachPage(ctx context.Context, limit int, visit func(*uncertainPage) error) error {
	query := l.filter.queryParameters(l.namespace)
	for left := limit; ; {
		query.Set("limit", strconv.Itoa(min(left, cli.MaxPageSize)))
		r, err := l.reader.Get(ctx, l.App, l.client, "/v1/uncertain", query)
		if err != nil {
			return err
		}
		page := &uncertainPage{at: r.Time()}
		if err := cli.UnmarshalResponse(r, page); err != nil {
			return err
		}
		left -= len(page.Records)
		query.Set("cursor", page.NextCursor)
		if err := visit(page); err != nil || page.NextCursor == "" || left <= 0 {
			return err
		}
	}
}

// uniqueRecordsWithFencingTokens returns the records of a page, each key once. It refuses records without a token.
func (p *uncertainPage) uniqueRecordsWithFencingTokens() ([]idem.Record, error) {
	records := make([]idem.Record, 0, len(p.Records))
	indexes := map[namespacedKey]int{}
	for _, raw := range p.Records {
		r, err := cli.UnmarshalRecord(raw)
		if err != nil {
			return nil, err
		}
		if r.Token == "" {
			return nil, cli.NewExitError(
				cli.ExitDenied,
				"your API token can read the keys, but not resolve them",
				"exporting and resolving need the role operator; an admin can list the roles: onced token ls",
			)
		}
		name := namespacedKey{r.Namespace, r.Key}
		if i, seen := indexes[name]; seen { // it has changed between two pages
			records[i] = r
			continue
		}
		indexes[name] = len(records)
		records = append(records, r)
	}
	return records, nil
}

type namespacedKey struct{ namespace, key string }
