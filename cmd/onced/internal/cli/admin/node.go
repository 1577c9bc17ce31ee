package admin

import (
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/clusterdir"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
)

func nodeCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "node",
		Short: "List, add, drain and remove nodes, also to replace one",
		Long: `List, add, drain and remove nodes.

To replace a node, add the new one and remove the old one, in either order.`,
		Example: "  onced node ls\n  onced node add n4=10.0.0.4\n  onced node remove n3",
		Args:    cobra.ArbitraryArgs,
		RunE:    cli.ShowHelpOrRejectSubcommand,
	}
	cmd.AddCommand(nodeLsCommand(a), nodeAddCommand(a), nodeRemoveCommand(a), nodeDrainCommand(a), nodeReaddressCommand(a))
	return cmd
}

func nodeLsCommand(a *cli.App) *cobra.Command {
	var client cli.APIClient
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the nodes and their status",
		Example: `  onced node ls
  onced node ls --endpoints http://127.0.0.1:4757
  onced node ls -o json | jq -r .leader`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := client.Do(cmd.Context(), a, "GET", "/v1/cluster", nil, 0)
			if err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "ls"}, client.Out)
			}
			if client.Out.JSON {
				return a.PrintRawResponse(r)
			}

			var status idem.ClusterStatus
			if err := cli.UnmarshalResponse(r, &status); err != nil {
				return err
			}
			printNodes(a, status)
			return nil
		},
	}

	cmd.Flags().SortFlags = false
	client.AddFlags(cmd)
	return cmd
}

func printNodes(a *cli.App, s idem.ClusterStatus) {
	var notes []string
	lines := []string{"NODE\tROLE\tHTTP\tPEERS\tAPPLIED\tLAG\tCONTACT\tVERSION"}
	for _, n := range s.Nodes {
		role := n.Role
		if !n.Voter && role == "unreachable" {
			role += " (no vote)"
		}
		switch {
		case n.Detail != "":
			notes = append(notes, n.ID+" "+n.Detail)
		case n.Alive() && n.WhyNotCounted() != "": // its row looks healthy
			notes = append(notes, n.WhyNotCounted())
		}
		lines = append(lines, strings.Join([]string{
			n.ID, role, cli.OrDash(n.HTTPAddress), cli.OrDash(n.PeerAddress), fmt.Sprint(n.AppliedIndex),
			cli.FormatNumberIfKnown(n.Lag, ""), cli.FormatNumberIfKnown(n.LastContactMs, " ms"), cli.OrDash(n.Version),
		}, "\t"))
	}
	cli.PrintTable(a.Stdout, lines...)

	switch q := s.Quorum; {
	case s.Leader == nil:
		fmt.Fprintf(a.Stdout, "\nno leader: %d of %d votes reachable, %d needed; writes get 503\n",
			q.Reachable, q.Voters, q.Needed)
	case s.WritesStalled != "":
		fmt.Fprintf(a.Stdout, "\nleader %s, term %d; %d of %d votes reachable, but %s\n",
			*s.Leader, s.Term, q.Reachable, q.Voters, s.WritesStalled)
	default:
		fmt.Fprintf(a.Stdout, "\nleader %s, term %d; %d of %d votes reachable, can lose %d more\n",
			*s.Leader, s.Term, q.Reachable, q.Voters, q.CanLose)
	}

	for _, note := range notes {
		fmt.Fprintln(a.Stdout, note)
	}
	if s.Upgrade.Detail != "" {
		fmt.Fprintln(a.Stdout, upgradeStatusLine(s.Upgrade))
	}
}

func nodeAddCommand(a *cli.App) *cobra.Command {
	var (
		client  cli.APIClient
		dir, ca string
		learner bool
		hosts   []string
	)
	cmd := &cobra.Command{
		Use:   "add NODE=HOST[:HTTPPORT[:PEERPORT]]",
		Short: "Add a node: generate its configuration, certificates and join token",
		Long: `Add a node. This creates a directory with its configuration, its certificates, and
a join token that is valid for one hour and one data directory. Copy the directory
to the new machine and start the node there. It catches up first, then becomes a
voter. With --learner it never votes: use that for a remote replica, which serves
duplicates locally and does not slow down writes.

The certificate is made only if the authority in --dir has signed those of the running
nodes. Otherwise the command says which certificate your own CA must issue.

To replace a node, add the new one and remove the old one, in either order. An id
can be reused once its node is removed.`,
		Example: `  onced node add n4=10.0.0.4
  onced node add paris=10.8.0.1 --learner`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.UsageErrorf("a node's name and host are required, for example: onced node add n4=10.0.0.4")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			addr, err := clusterdir.ParseNodeAddress(args[0])
			if err != nil {
				return err
			}
			if err := clusterdir.CheckHosts(hosts); err != nil {
				return err
			}
			return addNode(a, cmd, &client, clusterdir.Folder(dir), ca, addr, learner, hosts)
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&dir, "dir", "onced-cluster", "output directory of onced init; the node's directory is created in it")
	cmd.Flags().StringVar(&ca, "ca", "",
		"directory with ca.crt and ca.key, if onced signs the certificates (default: ca in --dir)")
	cmd.Flags().BoolVar(&learner, "learner", false, "add a non-voting replica")
	cmd.Flags().StringSliceVar(&hosts, "host", nil, cli.HostUsage)
	client.AddFlags(cmd)
	return cmd
}

// addNode tells the cluster to expect a new node, and makes the node's folder.
func addNode(
	a *cli.App, cmd *cobra.Command, client *cli.APIClient, f clusterdir.Folder, ca string, addr clusterdir.NodeAddress, learner bool,
	hosts []string,
) error {
	r, err := client.Do(cmd.Context(), a, "GET", "/v1/cluster", nil, 0)
	if err != nil {
		return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "node add"}, client.Out)
	}
	var status idem.ClusterStatus
	if err := cli.UnmarshalResponse(r, &status); err != nil {
		return err
	}

	var members []string
	for _, n := range status.Nodes {
		if n.Role != "invited" && n.ID != addr.ID {
			members = append(members, n.ID+"="+n.PeerAddress)
		}
	}

	token := httpapi.NewJoinToken()
	caller, err := client.NewCaller(a)
	if err != nil {
		return err
	}
	join := clusterdir.Join{Members: members, Token: token, Hosts: hosts}
	var certificate string
	if strings.HasPrefix(caller.Endpoints[0], "https://") {
		presented := fetchNodeCertificates(cmd.Context(), caller, status.Nodes)
		if certificate, err = chooseCertificateIssuer(a, &join, presented, f, ca, addr); err != nil {
			return err
		}
	} else if client.Token != "" { // callers need credentials, as at the other nodes
		join.AdminHash = cli.HashSecretHex(client.Token)
	}

	body, err := cli.MarshalBody(map[string]any{
		"id":          addr.ID,
		"peerAddress": addr.At(addr.Peer),
		"learner":     learner,
		"tokenHash":   cli.HashSecretHex(token),
	})
	if err != nil {
		return err
	}
	former, err := f.AddNode(addr, join, func() (err error) {
		if r, err = client.Do(cmd.Context(), a, "POST", "/v1/cluster/nodes", body, 0); err != nil {
			return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "node add"}, client.Out)
		}
		return nil
	})
	if err != nil {
		return err
	}
	warnOfMissingEncryptionKeys(a, f, addr, status.Encryption)

	if client.Out.JSON {
		if join.Roots != nil {
			fmt.Fprintf(a.Stderr, "made %s\n%s", filepath.Join(string(f), addr.ID), certificate)
		}
		return a.PrintRawResponse(r)
	}

	if former != "" {
		former = "; the former one is in " + former
	}
	next := fmt.Sprintf("copy it to %s within an hour, and start the node there as in docs/run/nodes.md, or with: "+
		"onced server --config %s/onced.toml", addr.Host, addr.ID)
	if addr.IsPod() {
		next = fmt.Sprintf("apply its Secret: onced init --secrets --dir %s | kubectl apply -f -"+
			"\n  within an hour, start the pod %s, or delete it if it exists", f.ShellPath(), addr.ID)
	}
	_, err = fmt.Fprintf(a.Stdout, "made %s%s\n%s  %s\n  then watch it join: onced node ls\n",
		filepath.Join(string(f), addr.ID), former, certificate, next)
	return err
}

// nodeRemovalTimeout is how long node remove waits until the node has left the cluster.
const nodeRemovalTimeout = 30 * time.Second

func nodeAPIPath(id string) string { return "/v1/cluster/nodes/" + url.PathEscape(id) }

func nodeRemoveCommand(a *cli.App) *cobra.Command {
	var client cli.APIClient
	cmd := &cobra.Command{
		Use:     "remove NODE",
		Aliases: []string{"rm"},
		Short:   "Remove a node from the cluster permanently",
		Long: `Remove a node permanently, whether it is running or lost. A running node shuts down.
The command fails if the remaining nodes would have no quorum. The node's data cannot
be reused: empty its data directory before the machine joins again.

Its certificate is an admin only while a member has its id. Wipe its key from the
machine. If somebody else may have the key, replace the CA (docs/security/access.md).

To replace the node, also run onced node add. It may reuse the id.`,
		Example: "  onced node remove n3",
		Args:    cli.RequireOneNodeArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := client.Do(cmd.Context(), a, "DELETE", nodeAPIPath(args[0]), nil, 0); err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "node remove"}, client.Out)
			}
			status, err := awaitNodeRemoval(cmd.Context(), a, &client, args[0])
			if err != nil {
				return err
			}

			if client.Out.JSON {
				return a.PrintJSON(status)
			}
			votes := " votes"
			if status.Quorum.Voters == 1 {
				votes = " vote"
			}
			_, err = fmt.Fprintf(a.Stdout, "%s is out; %d%s, can lose %d\n",
				args[0], status.Quorum.Voters, votes, status.Quorum.CanLose)
			return err
		},
	}

	cmd.Flags().SortFlags = false
	client.AddFlags(cmd)
	return cmd
}

// awaitNodeRemoval waits until the node has left the cluster, and returns the cluster's state.
func awaitNodeRemoval(ctx context.Context, a *cli.App, client *cli.APIClient, id string) (status idem.ClusterStatus, err error) {
	for began := time.Now(); ; {
		r, err := client.Do(ctx, a, "GET", "/v1/cluster", nil, 0)
		if err != nil {
			return status, a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "node remove"}, client.Out)
		}
		status = idem.ClusterStatus{}
		if err := cli.UnmarshalResponse(r, &status); err != nil {
			return status, err
		}
		if status.Leader != nil && !slices.ContainsFunc(status.Nodes, func(n idem.NodeStatus) bool { return n.ID == id }) {
			return status, nil
		}
		if time.Since(began) > nodeRemovalTimeout {
			return status, cli.NewExitError(cli.ExitUnavailable, id+" is not removed yet: the leader keeps trying", "see: onced node ls")
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return status, ctx.Err()
		}
	}
}

func nodeDrainCommand(a *cli.App) *cobra.Command {
	var (
		client cli.APIClient
		undo   bool
	)
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Drain a node before maintenance: move leadership and traffic away",
		Long: `Drain a node before you stop it. It transfers leadership and does not lead again, and
its /readyz returns 503, so that load balancers send traffic elsewhere. It stays
drained across restarts, until --undo. The command fails if writes would stop without
the node.`,
		Example: "  onced node drain n2\n  onced node drain n2 --undo",
		Args:    cli.RequireOneNodeArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			body, err := cli.MarshalBody(map[string]bool{"undo": undo})
			if err != nil {
				return err
			}
			if _, err := client.Do(cmd.Context(), a, "POST", nodeAPIPath(args[0])+"/drain", body, 0); err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "node drain"}, client.Out)
			}

			if client.Out.JSON {
				return nil
			}
			message := " is drained; undo with: onced node drain " + args[0] + " --undo"
			if undo {
				message = " takes part again"
			}
			_, err = fmt.Fprintln(a.Stdout, args[0]+message)
			return err
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().BoolVar(&undo, "undo", false, "return the node to service")
	client.AddFlags(cmd)
	return cmd
}
