package backup

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func TestRestoreRefusesATimeBehindTheBackupOrFarAhead(t *testing.T) {
	t.Parallel()
	day := func(n int) string { return time.Now().AddDate(0, 0, n).Format(time.RFC3339) }
	for _, c := range []struct {
		saved int // days from now
		flags []string
		code  int
		says  string
	}{
		{0, nil, cli.ExitOK, "ends by then: 0."},
		{-400, nil, cli.ExitOK, "ends by then: 1."},
		{0, []string{"--not-before", day(400)}, cli.ExitRefused, "could run again: 1\n"},
		{0, []string{"--not-before", day(400), "--far-ahead"}, cli.ExitOK, "ends by then: 1."},
		{9, nil, cli.ExitRefused, "set the clock first"},
		{9, []string{"--not-before", day(10)}, cli.ExitOK, "ends by then: 0."},
	} {
		backup, dir := clitest.BackupWithCommittedKey(t, time.Now().AddDate(0, 0, c.saved)), filepath.Join(t.TempDir(), "data")
		args := append([]string{"backup", "restore", "-", "--data-dir", dir}, c.flags...)
		dry := program.Run(t, nil, backup, append(args, "--dry-run")...)
		dry.AssertExitAndOutput(t, c.code, c.says)
		if _, err := os.Stat(dir); err == nil {
			t.Fatal("backup restore --dry-run has made the data directory")
		}

		began := time.Now().Unix()
		program.Run(t, nil, backup, args...).AssertExitAndOutput(t, c.code, c.says)
		if _, err := os.Stat(dir); (err == nil) != (c.code == cli.ExitOK) {
			t.Errorf("backup restore %v: stat of the data directory = %v, want it to exist only after a success",
				c.flags, err)
		}
		if c.code != cli.ExitOK {
			continue
		}

		dry.AssertExitAndOutput(t, cli.ExitOK, "records: 1", `default "order-0001"`)
		program.Run(t, nil, backup, append(args, "--dry-run")...).AssertExitAndOutput(t, cli.ExitRefused, "is not empty")

		var restored bytes.Buffer
		if err := newRestoreOrRecoverConfig(dir).Backup(&restored); err != nil {
			t.Fatal(err)
		}
		m, err := fsm.ReadSnapshot(&restored, fsm.NewMemory())
		if err != nil {
			t.Fatal(err)
		}
		if g := int64(m.Generation()); g < began || g > time.Now().Unix() {
			t.Errorf("%v: generation %d is not the time of the restore", c.flags, g)
		}
	}
}

func TestRestorePrintsNextStepsForItsNamespaces(t *testing.T) {
	t.Parallel()
	m, file, dir := fsm.New(fsm.NewMemory()), filepath.Join(t.TempDir(), "before.onced"), t.TempDir()
	saved := func(cmds ...*fsm.Command) string {
		m.Apply(m.Index()+1, &fsm.Entry{TimeUs: time.Now().UnixMicro(), Commands: cmds})
		var b strings.Builder
		if _, err := m.View().WriteTo(&b); err != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	before := saved(&fsm.Command{Op: fsmpb.Op_OP_INIT, ClusterId: "c0ffee"}, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "payments"})
	if err := os.WriteFile(file, []byte(before), 0o600); err != nil {
		t.Fatal(err)
	}
	after := saved(&fsm.Command{
		Op: fsmpb.Op_OP_RESERVE, Namespace: "payments", Key: "order-0001",
		RequestDigest: "sha256-0", AttemptId: "attempt-000000000001",
	})
	program.Run(t, nil, after, "backup", "restore", "-", "--data-dir", dir, "--backup-dir", "").
		AssertExitAndOutput(t, cli.ExitOK, "--backup-dir ''", "onced import -n payments ", "onced ns open payments ")
	program.Run(t, nil, "", "backup", "diff", file, dir).AssertExitAndOutput(t, cli.ExitOK, "order-0001")
}

// After a jump of log time, the sweep has removed the keys that ran since the backup.
func TestDiffFailsIfTheOtherClustersLogTimeHasJumped(t *testing.T) {
	t.Parallel()
	m, dir := fsm.New(fsm.NewMemory()), t.TempDir()
	savedAt := func(ahead time.Duration, cmds ...*fsm.Command) string {
		m.Apply(m.Index()+1, &fsm.Entry{TimeUs: time.Now().Add(ahead).UnixMicro(), Commands: cmds})
		var b bytes.Buffer
		_, err := m.View().WriteTo(&b)
		file := filepath.Join(dir, ahead.String())
		if err := errors.Join(err, os.WriteFile(file, b.Bytes(), 0o600)); err != nil {
			t.Fatal(err)
		}
		return file
	}
	old := savedAt(-48*time.Hour, &fsm.Command{Op: fsmpb.Op_OP_INIT, ClusterId: "c0ffee"})
	nearly, jumped, later := savedAt(50*time.Minute), savedAt(721*time.Hour), savedAt(721*time.Hour+time.Minute)

	diff := func(old, newer string) clitest.Result {
		return program.Run(t, nil, "", "backup", "diff", old, newer, "--for-import", "default")
	}
	diff(old, jumped).AssertExitAndOutput(t, cli.ExitInternal, "30 days ahead", "--until", "may lack keys")
	diff(old, nearly).AssertExitAndOutput(t, cli.ExitOK)
	diff(jumped, later).AssertExitAndOutput(t, cli.ExitOK)
	program.Run(t, nil, "", "backup", "diff", old, jumped).AssertExitAndOutput(t, cli.ExitOK)
}

func TestRestoreWarnsThatMembersMayHaveMoved(t *testing.T) {
	t.Parallel()
	restore := func(flags ...string) clitest.Result {
		args := append([]string{"backup", "restore", "-", "--data-dir", t.TempDir(), "--node-id", "n1"}, flags...)
		return program.Run(t, nil, clitest.BackupWithCommittedKey(t, time.Now()), args...)
	}
	restore("--cluster", "n1=127.0.0.1:4748,n2=127.0.0.1:4758,n3=127.0.0.1:4768").
		AssertExitAndOutput(t, cli.ExitOK, "onced node add n2=", "if they have moved:")
	alone := restore()
	alone.AssertExitAndOutput(t, cli.ExitOK, "onced node add NAME=HOST")
	if strings.Contains(alone.Stdout, "moved") {
		t.Errorf("restore of a single node: %+v, want no advice about nodes that have moved", alone)
	}
}

func TestRestoreAndRecoverSayThatRedactionsAreUndone(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	for _, command := range [][]string{{"backup", "restore", "-", "--dry-run"}, {"backup", "restore", "-"}, {"recover", "--gone", "none"}} {
		got := program.Run(t, nil, clitest.BackupWithCommittedKey(t, time.Now()), append(command, "--data-dir", data)...)
		got.AssertExitAndOutput(t, cli.ExitOK, "Redactions made after the restored point are undone", "docs/security/erase.md")
	}
}
