package cli

import (
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
)

const DefaultNamespace = "default"

func AddNamespaceFlag(cmd *cobra.Command, namespace *string) {
	cmd.Flags().StringVarP(namespace, "namespace", "n", DefaultNamespace, "namespace of the key")
}

// ReasonAndActor has the flags that describe an admin's action in the audit trail. It is also
// the body of such a call.
type ReasonAndActor struct {
	Reason string `json:"reason"`
	Actor  string `json:"actor,omitzero"`
}

func (r *ReasonAndActor) AddFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&r.Reason, "reason", "", "reason, for the audit trail (required)")
	AddActorFlag(cmd, &r.Actor)
}

func (r *ReasonAndActor) RequireReason() error {
	if r.Reason == "" {
		return UsageErrorf("--reason is required for the audit trail")
	}
	return nil
}

func AddActorFlag(cmd *cobra.Command, actor *string) {
	cmd.Flags().StringVar(actor, "actor", "", "your name, for the audit trail")
}

const HostUsage = "extra host names for the nodes' certificates, such as that of a load balancer"

// RequireOneNodeArg checks that the arguments are the id of one node.
func RequireOneNodeArg(_ *cobra.Command, args []string) error {
	switch {
	case len(args) > 1:
		return UsageErrorf("expected one NODE, got %d", len(args))
	case len(args) == 0 || args[0] == "":
		return &ExitError{ExitUsage, "which NODE?", "list them with: onced node ls"}
	}
	return nil
}

// ParsePastTime returns the time that the argument of a flag such as --since names.
func ParsePastTime(flag, text string, now time.Time) (time.Time, error) {
	if age, err := idem.DurationOf(text); err == nil && age > 0 {
		return now.Add(-age), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02 15:04:05Z07:00", time.DateOnly} {
		if at, err := time.Parse(layout, text); err == nil {
			return at, nil
		}
	}
	return time.Time{}, UsageErrorf("%s %s: use an age such as 7d, a day in UTC such as 2026-11-30, "+
		"or a time with its zone such as 2026-11-30T10:00:00Z", flag, strconv.Quote(text))
}
