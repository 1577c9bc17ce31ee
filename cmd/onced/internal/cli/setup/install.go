package setup

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/hostinstall"
)

const installHelp = `Make this host a node or a gateway under systemd, or upgrade it. Run it as root.
It checks everything first, and changes nothing if a check fails. It never changes
or deletes data. If it is interrupted, run it again.

FOLDER is a folder of onced init, onced node add or onced gateway init. The command
installs this binary as /usr/local/bin/onced, and the unit of the same release. It
creates the service's user, copies the folder to /etc/onced or /etc/onced-gateway,
starts the service, and waits for /healthz. FOLDER holds secrets, so the last step
renames it, SHREDS ITS FILES AND DELETES IT. A folder inside onced-cluster or
/etc/onced is kept. Any other is refused if it has a file that no setting names, apart
from onced's own files and their editors' copies.

A folder that lacks edits which were made in /etc since the last installation is refused,
and the edits are shown. So is a data-dir or backup-dir that the unit would replace, a
misspelt variable in archive.env, and an archive or a directory in /tmp.

A new node waits: run onced bootstrap once, when all nodes of a new cluster are
installed. A mounted backup disk is given to the user onced. A data or backup
directory that is in /etc/fstab, but is not mounted, is refused.

Once a node has data, only a folder with the installed files is accepted, and a
stopped node is not started. Without data, any folder of the same cluster is accepted,
if it has all installed encryption keys. No clear key is copied beside a sealed one.

A gateway's folder has gateway.toml, and the files that it names. With or without FOLDER,
a gateway's file is compared with the last accepted one, and refused if retries could run
again: because of other keys, another lineage, or routes that are no longer guarded. A
host runs one gateway, so a running one is not given another gateway's folder, nor a
ready one an API token that the cluster refuses.

If only routes, tokens or secrets change, a gateway is reloaded, and otherwise restarted.
If it was ready, and is not ready again within 20 s, the command puts its files back,
starts it, and fails. On a host without a node, it also puts the binary and the unit
back. It never goes back once the gateway has served with the new files.

Without FOLDER, the command upgrades the host to this binary. Upgrade one host at a
time. It restarts a running service only if it replaces its binary, its unit or its
files, or if a gateway has refused its file. It does not restart a service for your other
edits in /etc. A gateway of 0.9.0 or older has no accepted file: if you have edited its
file, the command compares that with the routes in its journal, and then reloads it.
The command returns when the service is ready or drained, or fails after 10 minutes. It starts and
enables no stopped service. It keeps drop-ins, and refuses a unit that was edited by
hand. A node and a gateway share the binary, so a new one upgrades both, also with
FOLDER. A binary that cannot read the data or the settings is always refused. So is
the restart of a node that the cluster needs (onced check stop), unless you allow it.

Exit codes: 78 refused, and nothing was changed; 3 the service does not start with
its files, or does not become ready; 1 another step has failed.`

func installCommand(a *cli.App) *cobra.Command {
	var o hostinstall.Options
	var isChild bool
	cmd := &cobra.Command{
		Use:   "install [FOLDER]",
		Short: "Install a node or a gateway on this systemd host, or upgrade it",
		Long:  installHelp,
		Example: `  sudo ./onced install n1         # a node
  sudo ./onced install --dry-run  # print the steps of an upgrade
  sudo ./onced install            # upgrade`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if isChild {
				return hostinstall.ServeSettingsRequest(a.Stdin, a.Stdout, func(r hostinstall.SettingsRequest) (*hostinstall.Settings, error) {
					return readServiceSettings(a, r)
				})
			}
			if len(args) == 1 {
				if o.Folder = args[0]; o.Folder == "" { // an unset variable must not start an upgrade
					return cli.UsageErrorf("FOLDER is empty: name a folder, or leave the argument out to upgrade")
				}
			}
			if cmd.Flags().Changed("uid") && (o.UID < 1 || o.UID > 1<<31-1) {
				return cli.UsageErrorf("--uid %d: use a number from 1 to 2147483647", o.UID)
			}
			return installExitError(cmd.Context(), hostinstall.Run(cmd.Context(), o, a.Stdout, a.Stderr))
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "make the checks and print the steps, but change nothing")
	cmd.Flags().IntVar(&o.UID, "uid", 0,
		"uid of the service's user, unless that user exists (default: 747 for a node, any free one for a gateway)")
	cmd.Flags().BoolVar(&o.AllowDowntime, "allow-downtime", false,
		"restart a node that the cluster cannot do without: a single node, or one of a cluster that is down; "+
			"a service that was not ready is not waited for")
	cmd.Flags().BoolVar(&o.AllowRouteChanges, "allow-route-changes", false,
		"accept this one file of a gateway, although it has other keys, another lineage or unguarded routes; retries of earlier requests then run again")
	cmd.Flags().BoolVar(&o.DiscardEdits, "discard-edits", false, "install FOLDER although it lacks edits that were made in /etc")
	cmd.Flags().BoolVar(&isChild, hostinstall.ReadSettingsFlag, false, "")
	cmd.Flag(hostinstall.ReadSettingsFlag).Hidden = true
	return cmd
}

// installExitError adds the exit code and the hint to an error of the installation.
func installExitError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return cli.NewExitError(cli.ExitInterrupted, "the installation was interrupted", "run this command again to finish it")
	}

	if e, ok := errors.AsType[*hostinstall.StepError](err); ok {
		if e.ServiceIsDown {
			return cli.NewExitError(cli.ExitUnavailable, e.Message, e.Hint)
		}
		return cli.NewExitError(cli.ExitInternal, e.Message, e.Hint)
	}

	refusal := cli.NewExitError(cli.ExitRefused, "nothing was changed: "+err.Error(), "")
	if e, ok := errors.AsType[*hostinstall.Refusal](err); ok {
		refusal.Hint = e.Hint
	}
	return refusal
}
