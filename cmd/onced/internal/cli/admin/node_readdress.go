package admin

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/settings"
	"github.com/onced/onced/cmd/onced/internal/server"
)

// errReaddressNotApplied stops a readdressing that is not confirmed, or that would change nothing.
var errReaddressNotApplied = errors.New("only shown")

func nodeReaddressCommand(a *cli.App) *cobra.Command {
	var (
		configFile string
		notACopy   bool
	)
	cmd := &cobra.Command{
		Use:   "readdress",
		Short: "Give a stopped node the new addresses of the members, from its cluster list",
		Long: `Give a stopped node the addresses in its cluster list, after most or all nodes have
got new ones. Run it on each node's machine. No data is lost, and nothing is held.
A single node that moves does not need it: the others learn its address.

A node reads its cluster list only at its first start, so that a copy of the machines
cannot become a second cluster, which would run the same keys. Without --not-a-copy,
this only shows the change. It refuses while a node still runs at its former address.
See docs/run/nodes.md#nodes-have-new-addresses.`,
		Example: "  onced node readdress --config /etc/onced/onced.toml\n" +
			"  onced node readdress --config /etc/onced/onced.toml --not-a-copy",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			values, err := settings.LoadNode(a, cmd, configFile)
			if err != nil {
				return err
			}
			c, err := server.ParseConfig(values)
			if err != nil {
				return err
			}
			return readdressNode(a, cmd, c, configFile, notACopy)
		},
	}

	settings.AddFlags(cmd, server.Settings)
	for _, s := range server.Settings {
		cmd.Flags().Lookup(s.Name).Hidden = s.Name != "data-dir" && s.Name != "cluster"
	}
	settings.AddConfigFlag(cmd, &configFile)
	cmd.Flags().BoolVar(&notACopy, "not-a-copy", false,
		"confirm that these are the cluster's only disks in use: no node ever runs again at a former address")
	return cmd
}

func readdressNode(a *cli.App, cmd *cobra.Command, c server.Config, configFile string, confirmed bool) error {
	warn := func(s string) { fmt.Fprintln(a.Stderr, "warning:", s) }
	same := false
	err := cluster.Readdress(c.DataDir, c.Members, func(own cluster.Standing, next []cluster.Member) error {
		if err := c.CheckMove(cmd.Context(), own, next, warn); err != nil {
			return err
		}
		if err := cmd.Context().Err(); err != nil { // the former addresses were not asked
			return err
		}

		lines := []string{"NODE\tSTORED\tIN THE CLUSTER LIST"}
		for i, m := range own.Members {
			lines = append(lines, m.ID+"\t"+m.Address+"\t"+next[i].Address)
		}
		if err := cli.PrintTable(a.Stdout, lines...); err != nil {
			return err
		}

		same = slices.Equal(own.Members, next)
		if same || !confirmed {
			return errReaddressNotApplied
		}
		return nil
	})

	switch {
	case err == nil:
		_, err = fmt.Fprintf(a.Stdout, "\n%s has the new addresses. Start it: %s\n",
			c.NodeID, settings.NodeStartCommandLine(a, cmd, configFile))
	case !errors.Is(err, errReaddressNotApplied):
		err = cli.RestoreOrRecoverRefusedError(err)
	case same:
		_, err = fmt.Fprintf(a.Stdout, "\nNothing was changed: %s has the addresses of its cluster list already. "+
			"If they are the former ones, edit the list first.\n", c.NodeID)
	default:
		_, err = fmt.Fprint(a.Stdout, `
Nothing was changed.
DANGER: if these disks are copies, and the original nodes ever run again, both clusters grant the same keys.
If the nodes have moved, repeat this command with --not-a-copy.
`)
	}
	return err
}
