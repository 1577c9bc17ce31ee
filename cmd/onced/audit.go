package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/apicall"
)

// followEvery is how often audit --follow asks for new entries.
const followEvery = time.Second

func (a *app) auditCommand() *cobra.Command {
	var (
		client                 apiClient
		limit                  int
		follow, people, newest bool
		namespace, key, action string
	)
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Show the audit trail",
		Long: `Show the latest entries of the audit trail, oldest first: who released, resolved,
cancelled or configured what, when and why. The cluster keeps entries for 90 days,
up to 100,000 from operators (verdicts, policies) and 10,000 from programs. To keep
them longer, export them with --follow.

-o json prints one object {"entries":[...]}, or with --follow one entry per line.`,
		Example: `  onced audit
  onced audit --key order-0001 --newest
  onced audit --action resolve -n payments
  onced audit --people --limit 100000 -o json | jq -r '.entries[] | select(.action=="resolve") | .actor'
  onced audit --follow -o json >>audit.jsonl`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 1 {
				return usagef("--limit %d: use 1 or more", limit)
			}
			if newest && follow {
				return usagef("--newest and --follow cannot be used together")
			}
			t := &auditTrail{app: a, client: &client, people: people, query: queryOf("namespace", namespace, "key", key, "action", action)}
			if err := t.last(cmd.Context(), limit, newest, follow); err != nil || !follow {
				return err
			}
			return t.follow(cmd.Context())
		},
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().IntVar(&limit, "limit", 50, "number of entries to show")
	cmd.Flags().BoolVar(&newest, "newest", false, "show the newest entry first")
	cmd.Flags().StringVarP(&namespace, "namespace", "n", "", "filter by namespace (default: all)")
	cmd.Flags().StringVar(&key, "key", "", "filter by key")
	cmd.Flags().StringVar(&action, "action", "", "filter by action, such as resolve")
	cmd.Flags().BoolVar(&people, "people", false, "show operators' actions only: omit release, doubt and cancel")
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "stream new entries until interrupted")
	client.addFlags(cmd)
	return cmd
}

// auditPage is a page of the audit trail. Its entries are kept exactly as the node sent
// them.
type auditPage struct {
	Entries    []jsontext.Value `json:"entries"`
	NextCursor string           `json:"nextCursor"`
}

type auditEntry struct {
	Sequence  uint64 `json:"sequence"`
	Time      string `json:"time"`
	Action    string `json:"action"`
	Namespace string `json:"namespace"`
	Key       string `json:"key"`
	Actor     string `json:"actor"`
	By        string `json:"credential"`
	Reason    string `json:"reason"`
	Detail    string `json:"detail"`
}

// auditTrail reads the audit trail and remembers how far it has read.
type auditTrail struct {
	app    *app
	client *apiClient
	people bool       // leave out entries of programs
	query  url.Values // filters
	cursor uint64     // sequence number of the newest entry read so far
}

// read returns a page of entries. order "" means oldest first. cursor "" means from the
// beginning.
func (t *auditTrail) read(ctx context.Context, order, cursor string, limit int) (page auditPage, err error) {
	query := queryOf("order", order, "cursor", cursor, "limit", strconv.Itoa(min(limit, largestPage)))
	maps.Copy(query, t.query)
	r, err := t.client.do(ctx, t.app, "GET", "/v1/audit?"+query.Encode(), nil, 0)
	if err != nil {
		return page, err
	}
	if err := unmarshalReply(r, &page); err != nil {
		return page, err
	}
	for _, raw := range page.Entries {
		e, err := readAuditEntry(raw)
		if err != nil {
			return page, err
		}
		t.cursor = max(t.cursor, e.Sequence)
	}
	if t.people {
		page.Entries = slices.DeleteFunc(page.Entries, byProgram)
	}
	return page, nil
}

// byProgram reports whether an entry is of a kind that programs write all day. It
// returns false for an entry that cannot be parsed, so that it is shown.
func byProgram(raw jsontext.Value) bool {
	e, err := readAuditEntry(raw)
	return err == nil && (e.Action == "release" || e.Action == "doubt" || e.Action == "cancel")
}

func readAuditEntry(raw jsontext.Value) (e auditEntry, err error) {
	err = unmarshalReply(&apicall.Answer{Body: raw}, &e)
	return e, err
}

// last prints the last limit entries. With lines, the JSON output has one entry per
// line.
func (t *auditTrail) last(ctx context.Context, limit int, newest, lines bool) error {
	entries := []jsontext.Value{}
	for cursor := ""; len(entries) < limit; {
		page, err := t.read(ctx, "newest", cursor, limit)
		if err != nil {
			return t.app.callError(err, called{verb: "audit"}, t.client.out)
		}
		entries = append(entries, page.Entries...)
		if cursor = page.NextCursor; cursor == "" {
			break
		}
	}
	entries = entries[:min(len(entries), limit)]
	if !newest {
		slices.Reverse(entries)
	}
	switch {
	case t.client.out.json && !lines:
		return t.app.printJSON(struct {
			Entries []jsontext.Value `json:"entries"`
		}{entries})
	case len(entries) == 0 && !lines:
		fmt.Fprintln(t.app.stderr, "no such entries")
		return nil
	}
	return t.print(entries, true)
}

// follow prints new entries until ctx ends, which is not an error. While no node
// answers, it keeps asking: the entries are still there afterwards.
func (t *auditTrail) follow(ctx context.Context) error {
	look := time.NewTicker(followEvery)
	defer look.Stop()
	silent := false
	for {
		select {
		case <-look.C:
		case <-ctx.Done():
			return nil
		}
		cursor := ""
		if t.cursor > 0 {
			cursor = strconv.FormatUint(t.cursor, 10)
		}
		page, err := t.read(ctx, "", cursor, largestPage)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && exitOf(err) == exitUnavailable:
			if !silent {
				fmt.Fprintf(t.app.stderr, "no response, retrying: %v\n", err)
			}
			silent = true
			continue
		case err != nil:
			return t.app.callError(err, called{verb: "audit"}, t.client.out)
		}
		silent = false
		if err := t.print(page.Entries, false); err != nil {
			return err
		}
	}
}

func (t *auditTrail) print(entries []jsontext.Value, heading bool) error {
	if t.client.out.json {
		for _, e := range entries {
			if _, err := fmt.Fprintf(t.app.stdout, "%s\n", e); err != nil {
				return err
			}
		}
		return nil
	}
	var lines []string
	if heading {
		lines = append(lines, "TIME\tACTION\tNAMESPACE\tKEY\tWHO\tWHY")
	}
	for _, raw := range entries {
		e, err := readAuditEntry(raw)
		if err != nil {
			return err
		}
		who := cmp.Or(e.Actor, e.By)
		if e.By != "" && e.By != who {
			who += " (" + e.By + ")" // the credential, because the caller can name any actor
		}
		why := strings.Join(slices.DeleteFunc([]string{e.Detail, e.Reason}, func(s string) bool { return s == "" }), ": ")
		lines = append(lines, strings.Join([]string{toSecond(e.Time), e.Action, orDash(e.Namespace), orDash(e.Key), orDash(who), orDash(why)}, "\t"))
	}
	return listing(t.app.stdout, lines...)
}
