package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
)

const defaultNamespace = "default"

func addNamespaceFlag(cmd *cobra.Command, namespace *string) {
	cmd.Flags().StringVarP(namespace, "namespace", "n", defaultNamespace, "namespace of the key")
}

// reasonAndActor has the flags that describe an admin's action in the audit trail. It is also
// the body of such a call.
type reasonAndActor struct {
	Reason string `json:"reason"`
	Actor  string `json:"actor,omitzero"`
}

func (r *reasonAndActor) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&r.Reason, "reason", "", "reason, for the audit trail (required)")
	addActorFlag(cmd, &r.Actor)
}

func (r *reasonAndActor) requireReason() error {
	if r.Reason == "" {
		return usageErrorf("--reason is required for the audit trail")
	}
	return nil
}

func addActorFlag(cmd *cobra.Command, actor *string) {
	cmd.Flags().StringVar(actor, "actor", "", "your name, for the audit trail")
}

const hostUsage = "extra host names for the nodes' certificates, such as that of a load balancer"

// requireOneNodeArg checks that the arguments are the id of one node.
func requireOneNodeArg(_ *cobra.Command, args []string) error {
	switch {
	case len(args) > 1:
		return usageErrorf("expected one NODE, got %d", len(args))
	case len(args) == 0 || args[0] == "":
		return &exitError{exitUsage, "which NODE?", "list them with: onced node ls"}
	}
	return nil
}

// parsePastTime returns the time that the argument of a flag such as --since names.
func parsePastTime(flag, text string, now time.Time) (time.Time, error) {
	if age, err := idem.DurationOf(text); err == nil && age > 0 {
		return now.Add(-age), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02 15:04:05Z07:00", time.DateOnly} {
		if at, err := time.Parse(layout, text); err == nil {
			return at, nil
		}
	}
	return time.Time{}, usageErrorf("%s %s: use an age such as 7d, a day in UTC such as 2026-11-30, "+
		"or a time with its zone such as 2026-11-30T10:00:00Z", flag, quote(text))
}
