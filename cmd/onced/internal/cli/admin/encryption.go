package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/encryption"
)

func encryptionCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "encryption",
		Short: "Encrypt stored responses, and rotate the key",
		Long: `Nodes encrypt responses with a key from the file in their setting encryption-key-file.
Add a key to that file on every node, and activate it. That turns encryption on, or
rotates. Keep an old key in the file for as long as the status says that it is needed.`,
		Example: "  (umask 077; onced encryption keygen >> encryption.keys)\n" +
			"  onced encryption activate\n" +
			"  onced encryption status",
		Args: cobra.ArbitraryArgs,
		RunE: cli.ShowHelpOrRejectSubcommand,
	}
	cmd.AddCommand(encryptionKeygenCommand(a), encryptionActivateCommand(a), encryptionStatusCommand(a))
	return cmd
}

func encryptionKeygenCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "keygen",
		Short:   "Print a new random key, as a line for the key file",
		Example: "  (umask 077; onced encryption keygen >> encryption.keys)",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			// The file that it is appended to may end in a comment without a line break.
			_, err := fmt.Fprint(a.Stdout, "\n", encryption.NewKey().Line(time.Now()))
			return err
		},
	}
}

func encryptionStatusCommand(a *cli.App) *cobra.Command {
	var client cli.APIClient
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show the current key, until when each key is needed, and which nodes lack it",
		Example: "  onced encryption status",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			status, err := fetchFreshClusterStatus(cmd.Context(), a, &client)
			if err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "encryption"}, client.Out)
			}
			if err := printEncryptionStatus(a, status.Encryption, status.Nodes, client.Out.JSON); err != nil || client.Out.JSON {
				return err
			}

			if !cli.CanCommitWrites(status) {
				fmt.Fprintln(a.Stdout, "\nThe cluster decides no writes, so this may be outdated: remove no key now.")
			}
			for _, n := range status.Nodes {
				if n.Role == "unreachable" {
					fmt.Fprintf(a.Stdout, "\n%s does not respond, so its keys are not known.\n", n.ID)
				}
			}
			return nil
		},
	}

	client.AddFlags(cmd)
	return cmd
}

// fetchFreshClusterStatus returns the status of the cluster. A node that is behind could report a
// needed encryption key as unneeded, so a strong read comes first if that is possible.
func fetchFreshClusterStatus(ctx context.Context, a *cli.App, client *cli.APIClient) (*idem.ClusterStatus, error) {
	client, r, err := a.FindNodeThatKnowsLeader(ctx, client)
	if err != nil {
		return nil, err
	}
	status := new(idem.ClusterStatus)
	if err := cli.UnmarshalResponse(r, status); err != nil || !cli.CanCommitWrites(status) {
		return status, err
	}
	one := *client
	one.EndpointList, _, _ = strings.Cut(client.EndpointList, ",")
	if _, err := one.Do(ctx, a, "GET", "/v1/namespaces?limit=1", nil, 0); err != nil {
		return nil, err
	}
	if r, err = one.Do(ctx, a, "GET", "/v1/cluster", nil, 0); err != nil {
		return nil, err
	}
	status = new(idem.ClusterStatus)
	return status, cli.UnmarshalResponse(r, status)
}

// activateEncryptionKeyRequest is the body of POST /v1/cluster/encryption.
type activateEncryptionKeyRequest struct {
	Key    string `json:"key"`
	Force  bool   `json:"force,omitzero"`
	Reason string `json:"reason,omitzero"`
	Actor  string `json:"actor,omitzero"`
}

// activateRetryInterval is the pause between two tries, while the nodes have not read a new key.
const activateRetryInterval = 250 * time.Millisecond

func encryptionActivateCommand(a *cli.App) *cobra.Command {
	var client cli.APIClient
	var body activateEncryptionKeyRequest
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "activate [KEY_ID]",
		Short: "Make a key current: turn encryption on, or rotate",
		Long: `Makes a key current, so that new responses are encrypted with it. Without an id, that is
the last key in the nodes' key files. Every node must have the key. Stored responses keep
their keys, and encryption cannot be turned off again.`,
		Example: "  onced encryption activate\n  onced encryption activate 96a3e8e28f7fdc6b --reason \"yearly rotation\"",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				id, err := encryption.ParseID(args[0]) // a key that is given by mistake is not sent
				if err != nil {
					return cli.UsageErrorf("KEY_ID %v", err)
				}
				body.Key = id.String()
			}

			state, err := activateEncryptionKeyWithRetries(cmd.Context(), a, &client, body, wait)
			if errors.Is(err, errNoNewEncryptionKey) {
				state, err = acceptUnusedCurrentKey(cmd.Context(), a, &client)
			}
			if err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "encryption activate"}, client.Out)
			}

			var status idem.ClusterStatus
			if r, err := client.Do(cmd.Context(), a, "GET", "/v1/cluster", nil, 0); err == nil {
				_ = cli.UnmarshalResponse(r, &status) // the key is current in any case
			}
			return printEncryptionStatus(a, state, status.Nodes, client.Out.JSON)
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().BoolVar(&body.Force, "force", false, "a majority of the voters is enough; nodes without the key grant no claims")
	cmd.Flags().DurationVar(&wait, "wait", 3*time.Second, "how long to wait until the nodes have read the key")
	cmd.Flags().StringVar(&body.Reason, "reason", "", "reason, for the audit trail")
	cmd.Flags().StringVar(&body.Actor, "actor", "", "your name, for the audit trail")
	client.AddFlags(cmd)
	return cmd
}

// activateEncryptionKeyWithRetries tries again while a node may still have to read its key file.
func activateEncryptionKeyWithRetries(
	ctx context.Context, a *cli.App, client *cli.APIClient, body activateEncryptionKeyRequest, wait time.Duration,
) (*idem.Encryption, error) {
	for until := time.Now().Add(wait); ; {
		state, err := activateEncryptionKey(ctx, a, client, body)
		if !isActivationBlockedByKeyFiles(err) || time.Now().After(until) {
			return state, err
		}
		select {
		case <-time.After(activateRetryInterval):
		case <-ctx.Done():
			return nil, err
		}
	}
}

func activateEncryptionKey(
	ctx context.Context, a *cli.App, client *cli.APIClient, body activateEncryptionKeyRequest,
) (*idem.Encryption, error) {
	if body.Key == "" {
		status, err := fetchFreshClusterStatus(ctx, a, client)
		if err != nil {
			return nil, err
		}
		if body.Key, err = findEncryptionKeyToActivate(status); err != nil {
			return nil, err
		}
	}
	sent, err := cli.MarshalBody(body)
	if err != nil {
		return nil, err
	}
	r, err := client.Do(ctx, a, "POST", "/v1/cluster/encryption", sent, 0)
	if err != nil {
		return nil, err
	}
	state := new(idem.Encryption)
	return state, cli.UnmarshalResponse(r, state)
}

// isActivationBlockedByKeyFiles reports whether the key files of the nodes keep a key from being activated.
func isActivationBlockedByKeyFiles(err error) bool {
	if p, ok := errors.AsType[*apicall.Refusal](err); ok {
		return p.Problem.Code == idem.CodeNodeConflict
	}
	e, ok := errors.AsType[*cli.ExitError](err)
	return ok && e.Code == cli.ExitConflict
}

var errNoNewEncryptionKey = cli.NewExitError(
	cli.ExitConflict, "no key file ends with a new key, so nothing was changed",
	"add a key at the end of each file, or name one by its id; see: onced encryption status",
)

// acceptUnusedCurrentKey lets an activation succeed that has been done already, as by the start of a new
// cluster: the last key of the files is current, and is so new that it has encrypted nothing.
func acceptUnusedCurrentKey(ctx context.Context, a *cli.App, client *cli.APIClient) (*idem.Encryption, error) {
	s, err := fetchFreshClusterStatus(ctx, a, client)
	if err != nil {
		return nil, err
	}
	if s.Encryption == nil || !slices.ContainsFunc(s.Encryption.Keys, func(k idem.EncryptionKey) bool {
		return k.ID == s.Encryption.CurrentKey && k.NeededUntil == "" && isLastInEncryptionKeyFiles(k.ID, s.Nodes)
	}) {
		return nil, errNoNewEncryptionKey
	}
	fmt.Fprintln(a.Stderr, "the last key of the key files is current already, so nothing was changed")
	return s.Encryption, nil
}

// findEncryptionKeyToActivate returns the last key of the key files, and fails unless that key is new.
// Otherwise an operator whose new key has not arrived would believe that it is in use.
func findEncryptionKeyToActivate(s *idem.ClusterStatus) (string, error) {
	if s.Encryption == nil {
		return "", cli.NewExitError(
			cli.ExitConflict, "no node has an encryption key",
			"make one with onced encryption keygen, and name its file in the setting encryption-key-file of every node",
		)
	}
	var last []string
	for _, k := range s.Encryption.Keys {
		if k.ID != s.Encryption.CurrentKey && k.NeededUntil == "" && isLastInEncryptionKeyFiles(k.ID, s.Nodes) {
			last = append(last, k.ID)
		}
	}
	switch len(last) {
	case 0:
		return "", errNoNewEncryptionKey
	case 1:
		return last[0], nil
	}
	return "", cli.NewExitError(
		cli.ExitConflict,
		"the key files end with different keys: "+strings.Join(last, ", "),
		"give every node the same file",
	)
}

// isLastInEncryptionKeyFiles reports whether a key is the last one in each key file that has it.
func isLastInEncryptionKeyFiles(id string, nodes []idem.NodeStatus) bool {
	return !slices.ContainsFunc(nodes, func(n idem.NodeStatus) bool {
		i := slices.Index(n.EncryptionKeys.List(), id)
		return i >= 0 && i < len(n.EncryptionKeys.List())-1
	})
}

// describeEncryptionKeyState says what a key is for. "not needed" is the sign to delete it, so only a key that
// stands before the current one in every key file gets that.
func describeEncryptionKeyState(k idem.EncryptionKey, current string, nodes []idem.NodeStatus) string {
	mayBeNew := func(n idem.NodeStatus) bool {
		keys := n.EncryptionKeys.List()
		at := slices.Index(keys, k.ID)
		return at > slices.Index(keys, current)
	}
	switch {
	case k.ID == current:
		return "current"
	case k.NeededUntil != "":
		return "needed until " + k.NeededUntil
	case len(nodes) == 0:
		return "not current"
	case slices.ContainsFunc(nodes, mayBeNew):
		return "not activated"
	}
	return "not needed"
}

func printEncryptionStatus(a *cli.App, e *idem.Encryption, nodes []idem.NodeStatus, asJSON bool) error {
	if e == nil {
		e = &idem.Encryption{}
	}
	if asJSON {
		return a.PrintJSON(e)
	}
	if _, err := fmt.Fprintln(a.Stdout, cli.EncryptionStatusLine(e)); err != nil || len(e.Keys) == 0 {
		return err
	}
	lines := []string{"KEY\tSTATE\tMISSING ON"}
	for _, k := range e.Keys {
		lines = append(lines,
			k.ID+"\t"+describeEncryptionKeyState(k, e.CurrentKey, nodes)+"\t"+cli.OrDash(strings.Join(k.MissingOn, ", ")))
	}
	fmt.Fprintln(a.Stdout)
	return cli.PrintTableFittedToTerminal(a.Stdout, lines...)
}
