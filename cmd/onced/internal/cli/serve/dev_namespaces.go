package serve

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// checkNamespaces refuses a bad name before any node starts.
func (o *devOptions) checkNamespaces(cmd *cobra.Command) error {
	if cmd.Flags().Changed("namespace") && len(o.namespaces) == 0 {
		return cli.UsageErrorf("--namespace is empty: name at least one, such as shop")
	}
	for i, name := range o.namespaces {
		o.namespaces[i] = strings.TrimSpace(name)
		if err := idem.CheckNamespace(o.namespaces[i]); err != nil {
			return cli.UsageErrorf("--namespace %s: %s", strconv.Quote(name), err.Detail)
		}
	}
	return nil
}

// createNamespaces creates those of --namespace that do not exist. It does not use the
// environment, whose token and lineage are for another cluster. It reports to stderr a new namespace
// that forgets its keys, as one does in the data of a lower feature level.
func (o *devOptions) createNamespaces(ctx context.Context, endpoints []string, stderr io.Writer) error {
	client := cli.APIClient{EndpointList: strings.Join(endpoints, ","), Timeout: devReadyTimeout}
	withoutEnvironment := &cli.App{}
	for _, name := range o.namespaces {
		_, err := client.Do(ctx, withoutEnvironment, http.MethodGet, cli.NamespaceAPIPath(name), nil, 0)
		if cli.HasErrorCode(err, idem.CodeNamespaceNotFound) {
			var r *apicall.Response
			var made idem.Namespace
			r, err = client.Do(ctx, withoutEnvironment, http.MethodPut, cli.NamespaceAPIPath(name), []byte("{}"), 0)
			if err == nil && cli.UnmarshalResponse(r, &made) == nil && !cli.PolicyKeepsKeysForever(&made.Policy) {
				fmt.Fprintln(stderr, cli.DescribeWhenKeysAreForgotten(&made))
			}
		}
		if cli.HasErrorCode(err, idem.CodeNamespaceRetired) {
			return cli.NewExitError(
				cli.ExitRefused,
				"the namespace "+name+" was deleted, and its name cannot be used again",
				"use another name, or another --data-dir",
			)
		}
		if err != nil {
			return fmt.Errorf("creating the namespace %s: %w", name, err)
		}
	}
	return nil
}
