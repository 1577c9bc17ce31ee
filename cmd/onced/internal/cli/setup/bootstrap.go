package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/clusterdir"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/cmdline"
)

type bootstrapFlags struct {
	client     cli.APIClient
	wait       time.Duration
	newCluster bool
}

func bootstrapCommand(a *cli.App) *cobra.Command {
	var flags bootstrapFlags
	cmd := &cobra.Command{
		Use:   "bootstrap",
		Short: "Found a new cluster on empty nodes",
		Long: `Found a new cluster on empty nodes. Every member must be running, and have no data, no
backups and no archive of an earlier cluster. It needs the first admin's API token, or a
node's certificate. If the cluster exists already, it is not changed.

The command writes the cluster's lineage into admin/env.sh, which it finds beside the CA
certificate. With a lineage there or in ONCED_LINEAGE, it founds no second cluster.

A new cluster knows no key, so every key would run again. If the nodes have LOST their
data, use onced backup restore. A pod has no env.sh: never run the command there from a
hook or a job that can run again.`,
		Example: "  onced bootstrap\n  kubectl exec onced-0 -- onced bootstrap",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return runBootstrap(cmd.Context(), a, flags) },
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().DurationVar(&flags.wait, "wait", time.Minute,
		"how long to wait for all members to run, and then for the cluster to be ready")
	cmd.Flags().BoolVar(&flags.newCluster, "new-cluster", false,
		"found a cluster although env.sh or ONCED_LINEAGE names an earlier one; all its keys may run again")
	flags.client.AddFlags(cmd)
	return cmd
}

func runBootstrap(ctx context.Context, a *cli.App, flags bootstrapFlags) error {
	client, trust := &flags.client, &flags.client.TrustFlags
	if flags.wait <= 0 {
		return cli.UsageErrorf("--wait %s: use a duration above zero", flags.wait)
	}

	// An empty node refuses a call that names a lineage, so such a call founds nothing. The file comes
	// before the environment, because the shell may have read the file before it had this lineage.
	env := clusterdir.FindAdminEnv(trust.TLSFiles(a).CA)
	named := []string{trust.Lineage, env.Lineage(), trust.WantedLineage(a)}
	earlier := cmp.Or(slices.DeleteFunc(named, func(lineage string) bool { return lineage == idem.AnyLineage })...)
	if flags.newCluster {
		earlier = ""
	}
	trust.Lineage = cmp.Or(earlier, idem.AnyLineage)

	r, err := callRetrying(ctx, flags.wait, earlier == "", func() (*apicall.Response, error) {
		return client.Do(ctx, a, http.MethodPost, httpapi.BootstrapPath, nil, 0)
	})
	if p, ok := errors.AsType[*apicall.Refusal](err); ok && earlier != "" && p.Status == http.StatusServiceUnavailable {
		return newSecondClusterRefusal(earlier, env)
	}
	if err != nil {
		return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "bootstrap"}, client.Out)
	}
	var result httpapi.Bootstrapped
	if err := cli.UnmarshalResponse(r, &result); err != nil {
		return err
	}

	ready, err := callRetrying(ctx, flags.wait, true, func() (*apicall.Response, error) {
		return client.Do(ctx, a, http.MethodGet, "/v1/namespaces?consistency=strong&limit=1", nil, 0)
	})
	if err != nil {
		return cli.NewExitError(
			cli.ExitUnavailable,
			fmt.Sprintf("the cluster exists, but is not ready: %v", a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "bootstrap"}, client.Out)),
			"see why with: onced check ready; then run onced bootstrap again, which notes the lineage",
		)
	}
	defer noteLineage(a, env, ready.Header.Get(idem.LineageHeader))

	switch {
	case client.Out.JSON:
		return a.PrintRawResponse(r)
	case result.Founded:
		_, err = fmt.Fprintln(a.Stdout, "created a new cluster; it is ready")
	default:
		_, err = fmt.Fprintln(a.Stdout, "the cluster exists already; nothing was changed")
	}
	return err
}

func newSecondClusterRefusal(earlier string, env clusterdir.AdminEnv) error {
	source := "--lineage or ONCED_LINEAGE"
	if env.Lineage() == earlier {
		source = string(env)
	}
	return cli.NewExitError(
		cli.ExitConflict,
		fmt.Sprintf("%s names the cluster of lineage %s, and no node shows its data: "+
			"a new cluster would run every key again, so none was founded", source, earlier),
		"if the nodes are still starting, see: onced status"+
			"\n  if their data is lost, restore it: see docs/repair/restore.md"+
			"\n  to found a cluster that knows no key: onced bootstrap --new-cluster",
	)
}

// noteLineage writes the lineage into env.sh, if there is one. It does so also for a cluster that existed,
// because the call that founded it may have lost its response.
func noteLineage(a *cli.App, env clusterdir.AdminEnv, lineage string) {
	if env == "" || idem.CheckLineage(lineage) != nil || env.Lineage() == lineage {
		return
	}
	if err := env.SetLineage(lineage); err != nil {
		fmt.Fprintf(a.Stderr, "warning: %v\n  so that this folder founds no second cluster, add to %s: export ONCED_LINEAGE=%s\n",
			err, env, lineage)
		return
	}
	fmt.Fprintf(a.Stderr, "noted the lineage %s; load it with: . %s\n", lineage, cmdline.Quote(string(env)))
}

// callRetrying repeats a call for up to wait, while no node responds or, with whileUnavailable, all respond 503.
func callRetrying(
	ctx context.Context, wait time.Duration, whileUnavailable bool, call func() (*apicall.Response, error),
) (*apicall.Response, error) {
	return backoff.Retry(ctx, func() (*apicall.Response, error) {
		r, err := call()
		_, silent := errors.AsType[*apicall.NoResponseError](err)
		p, refused := errors.AsType[*apicall.Refusal](err)
		if err == nil || silent || whileUnavailable && refused && p.Status == http.StatusServiceUnavailable {
			return r, err
		}
		return nil, backoff.Permanent(err)
	}, backoff.WithBackOff(backoff.NewConstantBackOff(250*time.Millisecond)), backoff.WithMaxElapsedTime(wait))
}
