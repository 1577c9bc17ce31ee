package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/spf13/cobra"

	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/internal/apicall"
)

func (a *app) bootstrapCommand() *cobra.Command {
	var (
		client apiClient
		wait   time.Duration
	)
	cmd := &cobra.Command{
		Use:   "bootstrap",
		Short: "Start a new cluster on empty nodes that have bootstrap = manual",
		Long: `Start a new cluster on empty nodes that have the setting bootstrap = manual.
Every member must be running and have no data. It needs the first admin's API token,
or a node's certificate. If the cluster exists already, nothing is changed.

A new cluster knows no key. If the nodes have LOST their data, do not run this:
every key would run again. Use onced backup restore. For the same reason, never
run it from a hook or a job that can run again.`,
		Example: "  onced bootstrap\n  kubectl exec onced-0 -- onced bootstrap",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if wait <= 0 {
				return usageErrorf("--wait %s: use a duration above zero", wait)
			}

			r, err := a.callRetryingWhileUnavailable(cmd.Context(), &client, wait, http.MethodPost, httpapi.BootstrapPath)
			if err != nil {
				return err
			}
			var result httpapi.Bootstrapped
			if err := unmarshalResponse(r, &result); err != nil {
				return err
			}

			if _, err := a.callRetryingWhileUnavailable(cmd.Context(), &client, wait,
				http.MethodGet, "/v1/namespaces?consistency=strong&limit=1"); err != nil {
				return &exitError{
					exitUnavailable,
					fmt.Sprintf("the cluster exists, but is not ready: %v", err),
					"see why with: onced check ready",
				}
			}

			switch {
			case client.out.json:
				return a.printRawResponse(r)
			case result.Founded:
				_, err = fmt.Fprintln(a.stdout, "created a new cluster; it is ready")
			default:
				_, err = fmt.Fprintln(a.stdout, "the cluster exists already; nothing was changed")
			}
			return err
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().DurationVar(&wait, "wait", time.Minute,
		"how long to wait for all members to run, and then for the cluster to be ready")
	client.addFlags(cmd)
	return cmd
}

// callRetryingWhileUnavailable repeats a call for up to wait, while no node responds or all respond 503.
func (a *app) callRetryingWhileUnavailable(
	ctx context.Context, client *apiClient, wait time.Duration, method, path string,
) (*apicall.Response, error) {
	r, err := backoff.Retry(ctx, func() (*apicall.Response, error) {
		r, err := client.do(ctx, a, method, path, nil, 0)
		_, silent := errors.AsType[*apicall.NoResponseError](err)
		p, refused := errors.AsType[*apicall.Refusal](err)
		if err == nil || silent || refused && p.Status == http.StatusServiceUnavailable {
			return r, err
		}
		return nil, backoff.Permanent(err)
	}, backoff.WithBackOff(backoff.NewConstantBackOff(250*time.Millisecond)), backoff.WithMaxElapsedTime(wait))
	if err != nil {
		return nil, a.explainCallError(err, errorHintSubject{verb: "bootstrap"}, client.out)
	}
	return r, nil
}
