package backup

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/reseed"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/settings"
	"github.com/onced/onced/cmd/onced/internal/clusterdir"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/netaddr"
)

func recoverCommand(a *cli.App) *cobra.Command {
	var (
		flags restoreOrRecoverFlags
		gone  string
	)
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover from a permanent loss of quorum, using a surviving node's data",
		Long: `Create a new single-node cluster from a surviving node's data, after a majority of
nodes is permanently lost. If the majority can be restarted, do that instead: it
loses no data.

Without --gone, this only shows what is on the disk. Recover the node with the highest
term, and among those the one with the highest last entry. Acknowledged writes that
were only on the lost disks are gone, so every namespace is held, as after
onced backup restore.

Also use it when only an old copy of the data is left, such as a snapshot of the disk.
See docs/repair/restore.md#two-disks-are-gone.`,
		Example: `  onced recover --config /etc/onced/onced.toml
  onced recover --config /etc/onced/onced.toml --gone n2,n3
  onced recover --data-dir /var/lib/onced`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, r, err := flags.loadNodeConfig(a, cmd)
			if err != nil {
				return err
			}

			if gone == "" {
				survivor, err := r.Survivor()
				if err != nil {
					return cli.RestoreOrRecoverRefusedError(err)
				}
				warnOfDivergedSurvivor(a, survivor.DiffersAt)
				flags.checker.WarnOfNewerBackup(survivor.ClusterID, survivor.Index, survivor.Time)
				flags.checker.WarnOfNewerArchive(reseed.Outline{
					ClusterID: survivor.ClusterID,
					Index:     survivor.Index,
					Time:      survivor.Time,
				})
				return printRecoverPreview(a, cmd, survivor)
			}

			made, err := r.FromSurvivor(cmdline.List(gone))
			if err != nil {
				return cli.RestoreOrRecoverRefusedError(err)
			}

			lost := "What only " + strings.Join(cmdline.List(gone), " and ") + " had"
			if len(flags.checker.Outline.Members) == 1 {
				lost = "Everything decided since"
			}
			fmt.Fprintf(a.Stdout, "recovered as a new cluster of one (%s): index %d, log time %s. %s is forgotten.\n",
				made.NodeID, made.Index, idem.Timestamp(made.Time), lost)
			warnOfDivergedSurvivor(a, made.DiffersAt)
			printRestoreSideEffects(a, &flags)
			return printStepsAfterRestore(a, cmd, &flags, made)
		},
	}

	flags.addFlags(cmd, "data-dir")
	cmd.Flags().StringVar(&gone, "gone", "",
		"ids of all other members, comma-separated; confirms that their data is destroyed and they never run again; "+
			"none if the node is alone")
	return cmd
}

func warnOfDivergedSurvivor(a *cli.App, index uint64) {
	if index > 0 {
		fmt.Fprintf(a.Stderr, "warning: this disk's state differs from the leader's at index %d, so it may lack older keys too. "+
			"Import everything that ran within the retention before you open a namespace: "+
			"see \"A majority has halted\" in docs/repair/restore.md\n", index)
	}
}

func printRecoverPreview(a *cli.App, cmd *cobra.Command, survivor reseed.Survivor) error {
	var ids, others []string
	for _, m := range survivor.Members {
		ids = append(ids, m.ID)
		if m.ID != survivor.NodeID {
			others = append(others, m.ID)
		}
	}
	slices.Sort(others)

	again := strings.Replace(settings.ServerCommandLine(cmd, cmd.Flag("config").Value.String()), "onced server", "onced recover", 1)
	if survivor.Successor != "" {
		fmt.Fprintf(a.Stdout,
			"Cluster %s has replaced this one. Recover only if that was a mistake, and stop it permanently first.\n",
			survivor.Successor)
		if len(others) == 0 {
			_, err := fmt.Fprintf(a.Stdout, "Then: %s --gone none\n", again)
			return err
		}
	}

	if len(others) == 0 {
		_, err := fmt.Fprintf(a.Stdout, "%s is the only member of cluster %s and needs no recovery: start it\n"+
			"Its last decision has index %d.\n"+
			"But if this data, of log time %s, is an old copy such as a snapshot, later keys would run again. "+
			"Then: %s --gone none\n",
			survivor.NodeID, survivor.ClusterID, survivor.LastDecision, idem.Timestamp(survivor.Time), again)
		return err
	}

	_, err := fmt.Fprintf(a.Stdout, `%s of cluster %s: term %d, last entry %d, log time %s; members %s
Its last decision has index %d.
Nothing was changed. Do the same with every other disk that is left, and recover the one with the highest term, then the
highest last entry.
DANGER: if %s ever run again, they grant keys that this cluster grants too, and charges are made twice.
When their disks are gone or wiped: %s --gone %s
`, survivor.NodeID, survivor.ClusterID, survivor.Term, survivor.Index, idem.Timestamp(survivor.Time), strings.Join(ids, " "),
		survivor.LastDecision, strings.Join(others, " and "), again, strings.Join(others, ","))
	return err
}

func newRestoreOrRecoverConfig(dataDir string) reseed.Seeder {
	return reseed.Seeder{
		DataDir: dataDir,
		Now:     server.WallClock()(),
		Version: cli.BuildVersion(),
		Logger:  slog.New(slog.DiscardHandler),
		Rand:    rand.Reader,
	}
}

// restoreOrRecoverFlags are the flags of restore and recover that are not settings of the node.
type restoreOrRecoverFlags struct {
	config, notBefore, noHold string
	oldTokens                 bool
	checker                   server.RestoreChecker
}

// addFlags adds these flags and the settings of server to cmd, so that the same file,
// environment and flags start the node afterwards. The help lists only the settings in shown.
func (f *restoreOrRecoverFlags) addFlags(cmd *cobra.Command, shown ...string) {
	settings.AddFlags(cmd, server.Settings)
	for _, s := range server.Settings {
		cmd.Flags().Lookup(s.Name).Hidden = !slices.Contains(shown, s.Name)
	}
	settings.AddConfigFlag(cmd, &f.config)
	cmd.Flags().StringVar(&f.notBefore, "not-before", "",
		"a TIME later than anything that the former cluster did, such as 2026-12-17T13:00:00Z (default: now)")
	cmd.Flags().BoolVar(&f.checker.FarAhead, "far-ahead", false,
		"accept a --not-before that is more than a day ahead of the clock")
	cmd.Flags().BoolVar(&f.checker.IgnoreRunning, "ignore-running", false,
		"continue even if the former cluster, or one restored from it, is still running")
	cmd.Flags().BoolVar(&f.oldTokens, "old-tokens", false,
		"keep the API tokens of the restored time, and not those at the archive's end, which a thief may have changed")
	cmd.Flags().StringSliceVar(&f.checker.Copies, "copy", nil,
		"`ID` of a cluster in the archive that is a drill or a test copy, "+
			"so that nothing that it decided must be imported")
	cmd.Flags().StringVar(&f.noHold, "no-hold", "",
		"test data only: do not hold namespaces, so keys can run again; give the id of the former cluster")
}

// loadNodeConfig returns the settings of the node, and the reseed.Seeder that creates it.
func (f *restoreOrRecoverFlags) loadNodeConfig(a *cli.App, cmd *cobra.Command) (c server.Config, r reseed.Seeder, err error) {
	values, err := settings.LoadNode(a, cmd, f.config)
	if err != nil {
		return c, r, err
	}
	if c, err = server.ParseConfig(values); err != nil {
		return c, r, err
	}

	r = newRestoreOrRecoverConfig(c.DataDir)
	settings.SaveOverriddenAndFlags(a, &c, cmd, f.config)
	f.checker.Context, f.checker.Config, f.checker.Clock = cmd.Context(), c, r.Now
	f.checker.Warn = func(s string) { fmt.Fprintln(a.Stderr, "warning:", s) }
	r.NoHold, r.Approver, r.Forks = f.noHold, &f.checker, &f.checker
	r.Later, r.OldTokens, f.checker.Progress = &f.checker, f.oldTokens, newRestoreProgressPrinter(a)

	if f.notBefore != "" {
		at, err := time.Parse(time.RFC3339, f.notBefore)
		if err != nil {
			return c, r, cli.UsageErrorf("--not-before %s: use a time as in 2026-12-17T13:00:00Z", strconv.Quote(f.notBefore))
		}
		if at.After(r.Now) {
			r.Now = at
		}
	}
	return c, r, nil
}

// printStepsAfterRestore prints the steps from the new cluster of one node to a cluster like the
// former one.
func printStepsAfterRestore(a *cli.App, cmd *cobra.Command, flags *restoreOrRecoverFlags, made reseed.NewCluster) error {
	since := idem.Timestamp(made.UnknownAfter)
	start := settings.NodeStartCommandLine(a, cmd, flags.config)
	if cmd.Name() == "recover" && flags.config == "" { // it needs no more than the data directory
		start += " ... (as before)"
	}
	others := commandsToAddFormerMembers(flags.checker.Outline, flags.checker.Config.Members)
	steps := []string{
		"start it:\t" + start,
		"add the others, with empty data:\t" + cmp.Or(others, "onced node add NAME=HOST"),
	}

	fmt.Fprintln(a.Stdout, "UUIDv7 keys from before now get idempotency_key_expired if they have no record, "+
		"whether they ran or not. Use a new key only if you know that the work was not done.")
	if len(made.Held) > 0 {
		fmt.Fprintf(a.Stdout, "Held: %s. Unknown and released keys get idempotency_held, and do not run.\n",
			cli.JoinUpToTenNames(made.Held))
		steps = append(steps,
			"find what ran since:\tthe charges and orders from some minutes before "+since+" on, by their key or correlation id",
			// -n is there even for the default namespace. Users with several namespaces
			// must see to which one the outcomes go when they paste this line.
			"import them, for each namespace:\tonced import -n "+made.Held[0]+" --from ran.csv",
			"open each namespace:\tonced ns open "+made.Held[0]+" --reason 'all that ran is settled'",
		)
	}

	for i, step := range steps {
		steps[i] = fmt.Sprintf("  %d  %s", i+1, step)
	}
	if others != "" {
		steps = slices.Insert(steps, 2,
			"     if they have moved:\tgive their new addresses, because these are the ones that they had")
	}
	if cmd.Name() == "restore" {
		steps = slices.Insert(steps, 1, "     if this is a drill:\tgive the node --archive '', "+
			"or it counts as the successor of a cluster that is down")
	}
	return cli.PrintTable(a.Stdout, steps...)
}

// commandsToAddFormerMembers returns the commands that add the former members again, as they were. If this
// node has a new address, or was the only member, it takes the members from the settings instead.
func commandsToAddFormerMembers(o reseed.Outline, configured []cluster.Member) string {
	if !slices.ContainsFunc(o.Members, func(m cluster.Member) bool { return m.Address == o.Self.Address }) ||
		len(o.Members) == 1 {
		o.Members, o.APIs = configured, nil
	}

	port := func(address string) int {
		n, _ := strconv.Atoi(address[strings.LastIndex(address, ":")+1:])
		return n
	}

	var lines []string
	for _, m := range o.Members {
		if m.ID == o.Self.ID {
			continue
		}
		addr := clusterdir.NodeAddress{
			ID:   m.ID,
			Host: netaddr.Host(m.Address),
			HTTP: cmp.Or(port(o.APIs[m.ID]), port(m.Address)-1),
			Peer: port(m.Address),
		}
		argument := addr.Argument()
		if strings.Contains(argument, "[") {
			argument = cmdline.Quote(argument)
		}
		line := "onced node add " + argument
		if m.Learner {
			line += " --learner"
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "; ")
}
