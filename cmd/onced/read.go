package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// longestLook is how long a user waits for a leader before the command shows what one
// node knows. An election takes about a second.
const longestLook = 2 * time.Second

// reading says how up to date the answers to a command must be.
type reading struct {
	consistency string           // "": strong, but local for users when there is no leader
	told        bool             // the user was told that the answers may be old
	leaderless  *apicall.Refusal // why the answers are local, if the user did not ask for that
}

func (r *reading) addFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&r.consistency, "consistency", "", "strong, or local for one node's possibly stale view (default strong; text output falls back to local if there is no leader)")
	_ = cmd.RegisterFlagCompletionFunc("consistency", cobra.FixedCompletions([]string{"strong", "local"}, cobra.ShellCompDirectiveNoFileComp))
}

// get returns the answer to a GET request. If there is no leader, a user gets what one
// node knows, with a note that it may be old. A program (-o json) gets an error,
// because it might take an old answer for a current one.
func (r *reading) get(ctx context.Context, a *app, client *apiClient, path string, query url.Values) (*apicall.Answer, error) {
	switch r.consistency {
	case "strong":
		return client.do(ctx, a, "GET", withQuery(path, query), nil, 0)
	case "local":
		return r.local(ctx, a, client, path, query)
	case "":
	default:
		return nil, usagef("--consistency %s: use strong or local", quote(r.consistency))
	}
	if client.out.json {
		return client.do(ctx, a, "GET", withQuery(path, query), nil, 0)
	}
	if r.leaderless == nil {
		quick := *client
		quick.timeout = min(client.timeout, longestLook)
		answer, err := quick.do(ctx, a, "GET", withQuery(path, query), nil, 0)
		problem, refused := errors.AsType[*apicall.Refusal](err)
		if !refused || problem.Problem.Code != idem.CodeUnavailable {
			return answer, err
		}
		r.leaderless = problem
	}
	answer, err := r.local(ctx, a, client, path, query)
	if err != nil {
		return nil, r.leaderless // one node's "not found" proves nothing
	}
	return answer, nil
}

// local returns what one node knows. For users it also prints, once, that this may be
// old.
func (r *reading) local(ctx context.Context, a *app, client *apiClient, path string, query url.Values) (*apicall.Answer, error) {
	query = maps.Clone(query)
	if query == nil {
		query = url.Values{}
	}
	query.Set("consistency", "local")
	answer, err := client.do(ctx, a, "GET", withQuery(path, query), nil, 0)
	if err == nil && !r.told && !client.out.json {
		r.told = true
		why := ""
		if r.leaderless != nil {
			why = "no leader responds, and "
		}
		fmt.Fprintf(a.stderr, "MAY BE OLD: %sthis is what one node knows\n\n", why)
	}
	return answer, err
}
