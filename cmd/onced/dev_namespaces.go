package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// checkNamespaces refuses a bad name before any node starts.
func (o *devOptions) checkNamespaces(cmd *cobra.Command) error {
	if cmd.Flags().Changed("namespace") && len(o.namespaces) == 0 {
		return usageErrorf("--namespace is empty: name at least one, such as shop")
	}
	for i, name := range o.namespaces {
		o.namespaces[i] = strings.TrimSpace(name)
		if err := idem.CheckNamespace(o.namespaces[i]); err != nil {
			return usageErrorf("--namespace %s: %s", quote(name), err.Detail)
		}
	}
	return nil
}

// createNamespaces creates those of --namespace that do not exist. It does not use the
// environment, whose token and lineage are for another cluster. It reports to stderr a new namespace
// that forgets its keys, as one does in the data of a lower feature level.
func (o *devOptions) createNamespaces(ctx context.Context, endpoints []string, stderr io.Writer) error {
	client := apiClient{endpointList: strings.Join(endpoints, ","), timeout: devReadyTimeout}
	withoutEnvironment := &app{}
	for _, name := range o.namespaces {
		_, err := client.do(ctx, withoutEnvironment, http.MethodGet, namespaceAPIPath(name), nil, 0)
		if hasErrorCode(err, idem.CodeNamespaceNotFound) {
			var r *apicall.Response
			var made idem.Namespace
			r, err = client.do(ctx, withoutEnvironment, http.MethodPut, namespaceAPIPath(name), []byte("{}"), 0)
			if err == nil && unmarshalResponse(r, &made) == nil && !policyKeepsKeysForever(&made.Policy) {
				fmt.Fprintln(stderr, describeWhenKeysAreForgotten(&made))
			}
		}
		if hasErrorCode(err, idem.CodeNamespaceRetired) {
			return &exitError{
				exitRefused,
				"the namespace " + name + " was deleted, and its name cannot be used again",
				"use another name, or another --data-dir",
			}
		}
		if err != nil {
			return fmt.Errorf("creating the namespace %s: %w", name, err)
		}
	}
	return nil
}
