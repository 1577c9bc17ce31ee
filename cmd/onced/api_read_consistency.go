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
	"github.com/onced/onced/internal/timeouts"
)

// strongReadTimeout is how long a user waits for a leader before the command shows what one
// node knows. An election takes about a second.
const strongReadTimeout = 2 * time.Second

// readerWithConsistencyFlag sends the GET requests of a command with the consistency that --consistency asks for.
type readerWithConsistencyFlag struct {
	consistency   string           // "": strong, but local for users when there is no leader
	warnedOfStale bool             // the user was warned that the responses may be old
	noLeaderErr   *apicall.Refusal // why the responses are local, if the user did not ask for that
}

func (r *readerWithConsistencyFlag) addFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&r.consistency, "consistency", "",
		"strong, or local for one node's possibly stale view "+
			"(default strong; text output falls back to local if there is no leader)")
	_ = cmd.RegisterFlagCompletionFunc("consistency",
		cobra.FixedCompletions([]string{"strong", "local"}, cobra.ShellCompDirectiveNoFileComp))
}

// get returns the response to a GET request. If there is no leader, a user gets what one
// node knows, with a note that it may be old. A program (-o json) gets an error,
// because it might take an old response for a current one.
func (r *readerWithConsistencyFlag) get(
	ctx context.Context, a *app, client *apiClient, path string, query url.Values,
) (*apicall.Response, error) {
	switch r.consistency {
	case "strong":
		return client.do(ctx, a, "GET", withQuery(path, query), nil, 0)
	case "local":
		return r.getLocal(ctx, a, client, path, query)
	case "":
	default:
		return nil, usageErrorf("--consistency %s: use strong or local", quote(r.consistency))
	}

	if client.out.json {
		return client.do(ctx, a, "GET", withQuery(path, query), nil, 0)
	}

	if r.noLeaderErr == nil {
		quick := *client
		quick.timeout = min(client.timeout, timeouts.Of(strongReadTimeout))
		response, err := quick.do(ctx, a, "GET", withQuery(path, query), nil, 0)
		problem, refused := errors.AsType[*apicall.Refusal](err)
		if !refused || problem.Problem.Code != idem.CodeUnavailable {
			return response, err
		}
		r.noLeaderErr = problem
	}

	response, err := r.getLocal(ctx, a, client, path, query)
	if err != nil {
		return nil, r.noLeaderErr // one node's "not found" proves nothing
	}
	return response, nil
}

// getLocal returns what one node knows. For users it also prints, once, that this may be
// old.
func (r *readerWithConsistencyFlag) getLocal(
	ctx context.Context, a *app, client *apiClient, path string, query url.Values,
) (*apicall.Response, error) {
	query = maps.Clone(query)
	if query == nil {
		query = url.Values{}
	}
	query.Set("consistency", "local")
	response, err := client.do(ctx, a, "GET", withQuery(path, query), nil, 0)
	if err == nil && !r.warnedOfStale && !client.out.json {
		r.warnedOfStale = true
		why := ""
		if r.noLeaderErr != nil {
			why = "no leader responds, and "
		}
		fmt.Fprintf(a.stderr, "MAY BE OLD: %sthis is what one node knows\n\n", why)
	}
	return response, err
}
