package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/timeouts"
)

// strongReadTimeout is how long a user waits for a leader before the command shows what one
// node knows. An election takes about a second.
const strongReadTimeout = 2 * time.Second

// ReaderWithConsistencyFlag sends the GET requests of a command with the consistency that --consistency asks for.
type ReaderWithConsistencyFlag struct {
	Consistency   string           // "": strong, but local for users when there is no leader
	warnedOfStale bool             // the user was warned that the responses may be old
	NoLeaderErr   *apicall.Refusal // why the responses are local, if the user did not ask for that
}

func (r *ReaderWithConsistencyFlag) AddFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&r.Consistency, "consistency", "",
		"strong, or local for one node's possibly stale view "+
			"(default strong; text output falls back to local if there is no leader)")
	_ = cmd.RegisterFlagCompletionFunc("consistency",
		cobra.FixedCompletions([]string{"strong", "local"}, cobra.ShellCompDirectiveNoFileComp))
}

// Get returns the response to a GET request. If there is no leader, a user gets what one
// node knows, with a note that it may be old. A program (-o json) gets an error,
// because it might take an old response for a current one.
func (r *ReaderWithConsistencyFlag) Get(
	ctx context.Context, a *App, client *APIClient, path string, query url.Values,
) (*apicall.Response, error) {
	switch r.Consistency {
	case "strong":
		return client.Do(ctx, a, "GET", WithQuery(path, query), nil, 0)
	case "local":
		return r.getLocal(ctx, a, client, path, query)
	case "":
	default:
		return nil, UsageErrorf("--consistency %s: use strong or local", strconv.Quote(r.Consistency))
	}

	if client.Out.JSON {
		return client.Do(ctx, a, "GET", WithQuery(path, query), nil, 0)
	}

	if r.NoLeaderErr == nil {
		quick := *client
		quick.Timeout = min(client.Timeout, timeouts.Of(strongReadTimeout))
		response, err := quick.Do(ctx, a, "GET", WithQuery(path, query), nil, 0)
		problem, refused := errors.AsType[*apicall.Refusal](err)
		if !refused || problem.Problem.Code != idem.CodeUnavailable {
			return response, err
		}
		r.NoLeaderErr = problem
	}

	response, err := r.getLocal(ctx, a, client, path, query)
	if err != nil {
		return nil, r.NoLeaderErr // one node's "not found" proves nothing
	}
	return response, nil
}

// getLocal returns what one node knows. For users it also prints, once, that this may be
// old.
func (r *ReaderWithConsistencyFlag) getLocal(
	ctx context.Context, a *App, client *APIClient, path string, query url.Values,
) (*apicall.Response, error) {
	query = maps.Clone(query)
	if query == nil {
		query = url.Values{}
	}
	query.Set("consistency", "local")
	response, err := client.Do(ctx, a, "GET", WithQuery(path, query), nil, 0)
	if err == nil && !r.warnedOfStale && !client.Out.JSON {
		r.warnedOfStale = true
		why := ""
		if r.NoLeaderErr != nil {
			why = "no leader responds, and "
		}
		fmt.Fprintf(a.Stderr, "MAY BE OLD: %sthis is what one node knows\n\n", why)
	}
	return response, err
}
