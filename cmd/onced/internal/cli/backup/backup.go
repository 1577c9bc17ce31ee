package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/internal/backup"
)

func backupCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Save, verify, compare and restore backups",
		Long: `Save, verify, compare and restore backups. For scheduled backups, see --backup-dir
of onced server. verify, inspect and restore also take the URL of its --archive.
A backup contains every recorded response: protect it as you protect the data directory.`,
		Example: "  onced backup save payments.onced\n  onced backup verify payments.onced",
		Args:    cobra.ArbitraryArgs,
		RunE:    cli.ShowHelpOrRejectSubcommand,
	}
	cmd.AddCommand(backupSaveCommand(a), backupInspectCommand(a),
		backupVerifyCommand(a), backupDiffCommand(a), backupRestoreCommand(a))
	return cmd
}

func backupSaveCommand(a *cli.App) *cobra.Command {
	var (
		client      cli.APIClient
		compression string
	)
	cmd := &cobra.Command{
		Use:   "save FILE|-",
		Short: "Save a backup of the cluster to a file",
		Long: `Save a backup that includes every write acknowledged so far. The file gets its
final name only after it has been read back and verified. Symbolic links are followed,
but root follows only its own.

With - the backup goes to standard output, for example to encrypt or upload it.
There, and for a pipe or a device, only exit code 0 means that it is complete.`,
		Example: `  onced backup save payments.onced
  onced backup save - | age -r age1... >payments.onced.age`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flag("compression").Changed && strings.HasSuffix(args[0], backup.Zstd.Suffix()) {
				compression = string(backup.Zstd)
			}
			c, err := backup.ParseCompression(compression)
			if err != nil {
				return cli.UsageErrorf("--compression %v", err)
			}
			return saveBackup(cmd.Context(), a, &client, args[0], c)
		},
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&compression, "compression", string(backup.None),
		"compression: none or zstd (zstd if FILE ends in .zst)")
	client.AddFlags(cmd)
	return cmd
}

func saveBackup(ctx context.Context, a *cli.App, client *cli.APIClient, name string, c backup.Compression) error {
	outputHint := "no file was written"
	failed := func(what string, err error) error {
		if errors.Is(err, context.Canceled) {
			return cli.NewExitError(cli.ExitInterrupted, "interrupted", outputHint)
		}
		return cli.NewExitError(cli.ExitInternal, what+": "+err.Error(), outputHint)
	}

	var stream io.Writer
	messages := a.Stdout
	path, isStream, err := backup.ResolveOutputPath(name)
	switch {
	case name == "-" || isStream && isStdout(path):
		stream, messages = a.Stdout, a.Stderr
	case err != nil:
		return failed(name+" cannot be written", err)
	case isStream:
		f, err := backup.OpenStream(ctx, path)
		if err != nil {
			return failed(name+" cannot be written", err)
		}
		defer f.Close()
		stream = f
	}

	body, err := client.OpenStream(ctx, a, httpapi.BackupPath, 0)
	if err != nil {
		return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "backup"}, client.Out)
	}
	defer body.Close()

	from := &stallTimeoutReader{from: body, timeout: httpapi.BackupTime}
	var info *backup.Info
	if stream != nil {
		outputHint = "the output is not a valid backup: discard it"
		info, err = backup.Copy(stream, c, from)
	} else {
		info, err = backup.Write(ctx, path, c, func(w io.Writer) error { _, err := io.Copy(w, from); return err })
	}
	switch {
	case errors.Is(from.err, io.ErrUnexpectedEOF), errors.Is(from.err, errDownloadStalled):
		return failed(`the backup was cut off; for the cause, search the nodes' logs for "a backup was interrupted"`, from.err)
	case errors.Is(err, syscall.ENOSPC):
		return failed("there is no space for the backup", err)
	case errors.Is(err, os.ErrPermission):
		return failed(name+" cannot be written", err)
	case err != nil:
		return failed("backup verification failed", err)
	}

	if client.Out.JSON && stream != a.Stdout {
		return a.PrintJSON(info)
	}
	_, err = fmt.Fprintf(messages, "saved: %v; read back and whole\n", info)
	return err
}

var errDownloadStalled = errors.New("the node has stopped sending")

// stallTimeoutReader ends a download when one read takes longer than timeout. It keeps the last
// error, so that a broken download is not mistaken for damaged content.
type stallTimeoutReader struct {
	from    io.ReadCloser
	timeout time.Duration // of one read
	err     error
}

func (r *stallTimeoutReader) Read(p []byte) (n int, err error) {
	giveUp := time.AfterFunc(r.timeout, func() { _ = r.from.Close() })
	n, err = r.from.Read(p)
	if !giveUp.Stop() {
		err = errDownloadStalled
	}
	if err != nil {
		r.err = err
	}
	return n, err
}

// isStdout reports whether path is another name of standard output, as /dev/stdout is.
func isStdout(path string) bool {
	named, _ := os.Stat(path)
	out, _ := os.Stdout.Stat()
	return os.SameFile(named, out)
}

func backupInspectCommand(a *cli.App) *cobra.Command {
	var out cli.OutputFormat
	cmd := &cobra.Command{
		Use:   "inspect FILE|URL|-",
		Short: "Show a backup's cluster, time and record counts, or how far an archive reaches",
		Long: `Show a backup's cluster, time and record counts.

For an archive, show up to when a restore of each of its clusters reaches. It also names
what replaced nodes and former clusters have left, and the command that removes it.
It goes by the listing, so only onced backup verify finds damage inside an object.`,
		Example: "  onced backup inspect payments.onced\n  onced backup inspect s3://backups/onced",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if isArchive(args[0]) {
				return inspectArchive(cmd.Context(), a, args[0], out)
			}

			info, err := readBackupInfo(cmd.Context(), a, args[0])
			if err != nil {
				return err
			}

			if out.JSON {
				return a.PrintJSON(info)
			}
			fmt.Fprintf(a.Stdout, "cluster %s, feature level %d\n%v\n", info.ClusterID, info.Level, info)
			if len(info.EncryptionKeys) > 0 {
				fmt.Fprintln(a.Stdout, "encryption keys:", strings.Join(info.EncryptionKeys, ", "))
			}
			return printBackupRecordCounts(a, info)
		},
	}

	out.AddFlag(cmd)
	return cmd
}

func printBackupRecordCounts(a *cli.App, info *backup.Info) error {
	lines := []string{"\nNAMESPACE\t" + strings.ToUpper(strings.Join(cli.RecordStatuses, "\t")) + "\tOLDEST UNCERTAIN"}
	for _, ns := range info.Namespaces {
		line := ns.Name
		for _, status := range cli.RecordStatuses {
			line += fmt.Sprintf("\t%d", ns.Records[status])
		}
		lines = append(lines, line+"\t"+cli.OrDash(ns.OldestUncertain))
	}
	return cli.PrintTable(a.Stdout, lines...)
}

func backupVerifyCommand(a *cli.App) *cobra.Command {
	var flags backupVerifyFlags
	cmd := &cobra.Command{
		Use:   "verify FILE|URL|-...",
		Short: "Verify the integrity of backups or archives; exit code 1 if one is damaged",
		Long: `Verify the integrity of backups or archives. The exit code is 1 if one is damaged.

Of an archive it restores each cluster on trial, in a temporary directory that needs as
much free space as the state. Then it reads every object of every node, so it also finds
damage that a restore can avoid. The nodes may go on archiving meanwhile.`,
		Example: `  onced backup verify backups/*.onced
  age -d -i key.txt payments.onced.age | onced backup verify -
  onced backup verify s3://backups/onced --work-dir /var/tmp`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if !slices.ContainsFunc(args, isArchive) {
				if err := refuseArchiveFlagsForBackup(cmd, args[0], "cluster-id", "work-dir"); err != nil {
					return err
				}
			}

			for _, arg := range args {
				verifyErr := verifyBackupOrArchive(cmd.Context(), a, arg, &flags)
				if verifyErr == nil {
					continue
				}
				err = verifyErr
				if len(args) > 1 && flags.out.JSON {
					fmt.Fprintln(a.Stderr, verifyErr)
				} else if len(args) > 1 {
					fmt.Fprintln(a.Stdout, verifyErr)
				}
			}
			return err
		},
	}

	cmd.Flags().StringVar(&flags.clusterID, "cluster-id", "", "of an archive: verify only this cluster")
	cmd.Flags().StringVar(&flags.workDir, "work-dir", "",
		"directory for the trial restore of an archive (default: $TMPDIR or /tmp)")
	flags.out.AddFlag(cmd)
	return cmd
}

// verifyBackupOrArchive verifies the backup or the archive that an argument names.
func verifyBackupOrArchive(ctx context.Context, a *cli.App, arg string, flags *backupVerifyFlags) error {
	if isArchive(arg) {
		return verifyArchive(ctx, a, arg, flags)
	}
	info, err := readBackupInfo(ctx, a, arg)
	if err != nil {
		return err
	}
	if flags.out.JSON {
		return a.PrintJSON(info)
	}
	_, err = fmt.Fprintf(a.Stdout, "%s: whole: %v\n", arg, info)
	return err
}

// openBackupArg opens the file that an argument names; - is standard input.
func openBackupArg(ctx context.Context, a *cli.App, name string) (io.ReadCloser, error) {
	if name == "-" {
		return io.NopCloser(a.Stdin), nil
	}
	if err := refuseShellMangledBackupArg(name); err != nil {
		return nil, err
	}
	f, err := backup.Open(ctx, name, os.O_RDONLY)
	switch {
	case errors.Is(err, context.Canceled):
		return nil, cli.NewExitError(cli.ExitInterrupted, "interrupted", "")
	case errors.Is(err, os.ErrNotExist):
		return nil, cli.NewExitError(cli.ExitNotFound, err.Error(), "")
	case err != nil:
		return nil, cli.NewExitError(cli.ExitInternal, err.Error(), "")
	}
	return f, nil
}

// readBackupInfo reads the backup that an argument names.
func readBackupInfo(ctx context.Context, a *cli.App, name string) (*backup.Info, error) {
	f, err := openBackupArg(ctx, a, name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := backup.Read(f)
	if err != nil {
		return nil, backupReadError(name, err)
	}
	return info, nil
}

// backupReadError explains why a backup could not be read. It advises an older backup only if this
// one may be damaged.
func backupReadError(name string, err error) error {
	if errors.Is(err, syscall.EISDIR) {
		return cli.NewExitError(
			cli.ExitInternal,
			name+": "+err.Error(),
			"it holds no archive: name a backup file, or the directory that the nodes have in --archive",
		)
	}
	if _, wrapped := errors.AsType[*backup.WrappedError](err); wrapped {
		return cli.NewExitError(cli.ExitInternal, name+": "+err.Error(), "")
	}
	return &backup.DamagedError{Name: name, Err: err}
}

// openBackupOrDataDir opens a backup file. If path is the data directory of a stopped node, it
// makes a backup of that and returns it as a stream.
func openBackupOrDataDir(ctx context.Context, a *cli.App, path string) (io.ReadCloser, error) {
	if at, err := os.Stat(path); err != nil || !at.IsDir() {
		f, err := openBackupArg(ctx, a, path)
		if err != nil {
			return nil, err
		}
		plain, err := backup.Unpack(f)
		if err != nil {
			_ = f.Close()
			return nil, backupReadError(path, err)
		}
		return struct {
			io.Reader
			io.Closer
		}{plain, f}, nil
	}
	r, w := io.Pipe()
	go func() {
		w.CloseWithError(newRestoreOrRecoverConfig(path).Backup(w))
	}()
	return r, nil
}
