package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/history"
	"github.com/onced/onced/internal/lab/nodetest"
)

// mustRestoreToNewDir runs a restore into a new directory, and returns that and the report.
func mustRestoreToNewDir(t *testing.T, args ...string) (dataDir string, report restoreReport) {
	t.Helper()
	dataDir = filepath.Join(t.TempDir(), "data")
	got := program.Run(t, nil, "", append([]string{"backup", "restore", "--data-dir", dataDir, "-o", "json"}, args...)...)
	if err := json.Unmarshal([]byte(got.Stdout), &report); err != nil || got.Code != cli.ExitOK {
		t.Fatalf("backup restore %v: %+v (%v), want exit code 0 and a JSON report", args, got, err)
	}
	return dataDir, report
}

// mustFailToRestore runs a restore that must fail and leave nothing behind.
func mustFailToRestore(t *testing.T, args ...string) clitest.Result {
	t.Helper()
	dataDir := filepath.Join(t.TempDir(), "data")
	got := program.Run(t, nil, "", append([]string{"backup", "restore", "--data-dir", dataDir}, args...)...)
	if _, err := os.Stat(dataDir); err == nil || got.Code == cli.ExitOK {
		t.Errorf("backup restore %v: %+v, want a failure that leaves no data directory", args, got)
	}
	return got
}

// From another site, the nodes of a cluster may be out of reach while it runs.
func TestRestoreIsRefusedIfItsSourceIsStillWritten(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	url := t.TempDir()
	former := startArchivingNode(t, t.TempDir(), url)
	a, flags := &cli.App{Stdout: io.Discard, Stderr: io.Discard}, &restoreFlags{}
	flags.checker.Context, flags.checker.Clock = t.Context(), time.Now()
	flags.checker.IgnoreRunning, flags.checker.Warn = true, func(string) {}
	source, err := openArchiveSource(t.Context(), a, url, flags)
	clitest.RequireNoError(t, err)
	former.commitKeyAndAwaitArchive("default", "during-0001")

	r := newRestoreOrRecoverConfig(t.TempDir())
	flags.checker = server.RestoreChecker{
		Context: t.Context(), Clock: r.Now, FromArchive: url, SourceClusters: flags.checker.SourceClusters, Warn: func(string) {},
	}
	r.Approver = &flags.checker
	_, err = source.restore(r, cluster.Member{ID: "drill", Address: "drill:4748"})
	if left, _ := os.ReadDir(r.DataDir); err == nil || !strings.Contains(err.Error(), former.clusterID+" still runs") || len(left) > 0 {
		t.Errorf("restore while the archive grows: error = %v, files = %v; want a refusal and no files", err, left)
	}
}

func TestRestoreToAnEarlierTimeKeepsRevocationsAndRedactions(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	url := t.TempDir()
	n := startArchivingNode(t, t.TempDir(), url)
	grant := func(name string) *fsmpb.Credential {
		return &fsmpb.Credential{
			Name: name, Role: fsm.RoleAdmin, Namespaces: []string{"*"}, Secrets: []*fsmpb.Secret{{Sha256: fsm.HashSecret(name)}},
		}
	}
	_, leaked := n.propose(&fsm.Command{Op: fsmpb.Op_OP_TOKEN_PUT, Grant: grant("laptop")})
	_, before := n.propose(&fsm.Command{
		Op: fsmpb.Op_OP_COMMIT, Namespace: "default", Key: "order-0001", Token: n.reserve("default", "order-0001").Record.Token,
		OutcomeDigest: "o", HasResponse: true, Response: []byte(`"erika"`),
	})
	n.waitUntilArchived(before.Index)
	n.propose(&fsm.Command{Op: fsmpb.Op_OP_TOKEN_PUT, Grant: grant("admin")})
	n.propose(&fsm.Command{Op: fsmpb.Op_OP_TOKEN_DELETE, Grant: grant("laptop"), ExpectedVersion: leaked.Index})
	_, erased := n.propose(&fsm.Command{Op: fsmpb.Op_OP_REDACT, Namespace: "default", Key: "order-0001"})
	n.waitUntilArchived(erased.Index)
	last := n.commitKeyAndAwaitArchive("default", "order-0002")
	n.stop()

	// check returns a backup of the restored state.
	check := func(backup string, args []string, wantToken string, says ...string) string {
		t.Helper()
		dir := filepath.Join(t.TempDir(), "data")
		args = append([]string{"backup", "restore", "--data-dir", dir, "--ignore-running"}, args...)
		program.Run(t, nil, backup, append(args, "--dry-run")...).AssertExitAndOutput(t, cli.ExitOK, says...)
		program.Run(t, nil, backup, args...).AssertExitAndOutput(t, cli.ExitOK, says...)

		var saved strings.Builder
		clitest.RequireNoError(t, newRestoreOrRecoverConfig(dir).Backup(&saved))
		m, err := fsm.ReadSnapshot(strings.NewReader(saved.String()), fsm.NewMemory())
		clitest.RequireNoError(t, err)
		if list := m.Credentials().List(); len(list) != 1 || list[0].Name != wantToken || strings.Contains(saved.String(), "erika") {
			t.Errorf("%v: tokens = %v, want only %s, and the response erased", args, list, wantToken)
		}
		return saved.String()
	}
	until := []string{url, "--until", fmt.Sprint(before.Index)}
	check("", until, "admin", "revoked  laptop", "created  admin", "--old-tokens", "repeated from the archive: 1", "onced token rotate admin ")
	check("", append(until, "--old-tokens"), "laptop", "UNDOES", "revoked  laptop")

	from, _ := target.Open(url)
	clusters, err := restore.Scan(t.Context(), from)
	clitest.RequireNoError(t, err)
	job := restore.NewJob(clusters[0])
	job.Until.Index = before.Index
	var backup strings.Builder
	_, err = newRestoreOrRecoverConfig(t.TempDir()).TryArchive(t.Context(), job, func(m *fsm.Machine) error {
		view := m.View()
		defer view.Release()
		_, err := view.WriteTo(&backup)
		return err
	})
	clitest.RequireNoError(t, err)
	program.Run(t, nil, backup.String(), "backup", "restore", "-", "--archive", url, "--data-dir", t.TempDir(), "--ignore-running").
		AssertExitAndOutput(t, cli.ExitRefused, "the archive is newer", "--ignore-newer-archive")
	check(backup.String(), []string{"-", "--archive", url, "--ignore-newer-archive"}, "admin", "revoked  laptop")

	path, damaged := findSegmentWithIndex(t, url, last.Index)
	clitest.RequireNoError(t, os.Truncate(path, 20))
	check("", until, "admin", fmt.Sprintf("without a gap only up to index %d,", damaged.Name().First-1))
}

func TestArchiveRestoreKeepsKeysAndHoldsNamespaces(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	url := t.TempDir()
	former := startArchivingNode(t, t.TempDir(), url)
	former.commitKeyAndAwaitArchive("default", "order-0001")
	former.reserve("default", "order-running")
	last := former.commitKeyAndAwaitArchive("default", "order-0002")
	former.stop()

	program.Run(t, nil, "", "backup", "inspect", url).
		AssertExitAndOutput(t, cli.ExitOK, "cluster "+former.clusterID+": a restore reaches index ", "n1 ")
	program.Run(t, nil, "", "backup", "verify", url).AssertExitAndOutput(t, cli.ExitOK, ": whole: cluster "+former.clusterID, "records: 3")
	dry := filepath.Join(t.TempDir(), "data")
	program.Run(t, nil, "", "backup", "restore", "file://"+url, "--data-dir", dry, "--dry-run").
		AssertExitAndOutput(t, cli.ExitOK, "records: 3", `default "order-0001"`)
	if _, err := os.Stat(dry); err == nil {
		t.Error("a dry run has left its directory")
	}
	dataDir, report := mustRestoreToNewDir(t, url)
	if report.Index < last.Index || report.FormerClusterID != former.clusterID || report.Segments < 2 || report.UnknownAfter != report.Time {
		t.Fatalf("restore: %+v, want cluster %s up to index %d, from 2 or more segments, unknown after its time",
			report, former.clusterID, last.Index)
	}
	program.Run(t, nil, "", "backup", "restore", url, "--data-dir", dataDir).AssertExitAndOutput(t, cli.ExitRefused, "is not empty")

	successor := startArchivingNode(t, dataDir, url)
	if successor.clusterID != report.ClusterID || successor.clusterID == former.clusterID {
		t.Errorf("the restored cluster has the id %s, want the new one of the report %+v", successor.clusterID, report)
	}
	nodetest.Eventually(t, "the lease ends", func() bool { return successor.reserve("default", "order-running").Code != idem.CodeInFlight })
	for key, want := range map[string]idem.Code{"order-0002": "", "order-running": idem.CodeUncertain, "order-new": idem.CodeHeld} {
		if r := successor.reserve("default", key); r.Code != want || r.Outcome == fsm.OutcomeReserved {
			t.Errorf("reserve of %s after the restore: %+v, want no grant and the code %q", key, r, want)
		}
	}
	if r := successor.reserve("default", "order-new"); !strings.Contains(r.Detail, report.Time) {
		t.Errorf("the hold does not name %s: %s", report.Time, r.Detail)
	}
	successor.stop()

	mustFailToRestore(t, url).
		AssertExitAndOutput(t, cli.ExitRefused, former.clusterID, successor.clusterID, "--cluster-id ID", "nothing was changed")
	mustFailToRestore(t, url, "--cluster-id", "c0ffee").AssertExitAndOutput(t, cli.ExitRefused, `no cluster "c0ffee"`, former.clusterID)
	_, again := mustRestoreToNewDir(t, url, "--cluster-id", successor.clusterID)
	if again.UnknownAfter != report.Time || again.Time <= report.Time {
		t.Errorf("restore of a cluster that was still held: %+v, want a later time, and unknown after %s as before",
			again, report.Time)
	}
	program.Run(t, nil, "", "backup", "restore", url, "--data-dir", dry, "--cluster-id", former.clusterID).
		AssertExitAndOutput(t, cli.ExitOK, "warning: cluster "+successor.clusterID+" in this archive is newer")
	mustFailToRestore(t, url).AssertExitAndOutput(t, cli.ExitRefused, "made from "+former.clusterID+" at index", "it has a base")

	wantInspect := func(words string, want bool) {
		t.Helper()
		r := program.Run(t, nil, "", "backup", "inspect", url)
		if strings.Contains(r.Stdout, words) != want {
			t.Errorf("backup inspect: want %q in the output: %t; got\n%s", words, want, r.Stdout)
		}
	}
	wantInspect("rm -r", false)
	for _, path := range slices.Concat(archiveObjectPaths(t, url, archive.KindBase), archiveObjectPaths(t, url, archive.KindSegment)) {
		clitest.RequireNoError(t, os.Chtimes(path, time.Time{}, time.Now().Add(-history.InactiveAfter)))
	}
	wantInspect("rm -r "+url+"/"+former.clusterID+"\n", true)
	wantInspect("import first", false)
}

// archiveObjectPaths returns the paths of an archive's objects of one kind, in the order of their names.
func archiveObjectPaths(t *testing.T, dir string, kind archive.Kind) []string {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(dir, "*", "*", string(kind), "[^.]*"))
	if len(paths) == 0 {
		t.Fatalf("the archive %s has no objects of the kind %s", dir, kind)
	}
	return paths
}

// findSegmentWithIndex returns the path and the content of the segment that has an entry.
func findSegmentWithIndex(t *testing.T, dir string, index uint64) (string, *archive.Segment) {
	t.Helper()
	for _, path := range archiveObjectPaths(t, dir, archive.KindSegment) {
		content, _ := os.ReadFile(path)
		if s, err := archive.DecodeSegment(bytes.NewReader(content)); err == nil && s.Name().First <= index && index <= s.Name().Last {
			return path, s
		}
	}
	t.Fatalf("no segment has the entry %d", index)
	return "", nil
}

func TestArchiveRestoreHonoursUntilAndDetectsDamage(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	whole := t.TempDir()
	n := startArchivingNode(t, t.TempDir(), whole)
	n.propose(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "payments"})
	first, second := n.commitKeyAndAwaitArchive("payments", "order-0001"), n.commitKeyAndAwaitArchive("payments", "order-0002")
	_, mistake := n.propose(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "payments", Force: true})
	n.propose(&fsm.Command{Op: fsmpb.Op_OP_ENCRYPTION_KEY, EncryptionKey: 0xc0ffee})
	n.stop()
	copyOfArchive := func(t *testing.T) string {
		dir := t.TempDir()
		clitest.RequireNoError(t, os.CopyFS(dir, os.DirFS(whole)))
		return dir
	}

	t.Run("until", func(t *testing.T) {
		if _, report := mustRestoreToNewDir(t, whole); slices.Contains(report.Held, "payments") {
			t.Errorf("restore to the end: %+v, want it without the deleted namespace payments", report)
		}
		for _, until := range []string{fmt.Sprint(mistake.Index - 1), (mistake.Time - 1).Std().Format(time.RFC3339Nano)} {
			_, report := mustRestoreToNewDir(t, whole, "--until", until)
			if report.Index < second.Index || report.Index >= mistake.Index || !slices.Contains(report.Held, "payments") || report.UnknownAfter != report.Time {
				t.Errorf("restore --until %s: %+v, want an index from %d to %d, and payments held from that time",
					until, report, second.Index, mistake.Index-1)
			}
		}
		for _, until := range []string{"", "0", "yesterday", "2026-12-17T13:00:00"} {
			mustFailToRestore(t, whole, "--until", until).AssertExitAndOutput(t, cli.ExitUsage, "use an index, or a time with its zone")
		}
	})
	t.Run("a directory inside the archive", func(t *testing.T) {
		inside := filepath.Join(whole, n.clusterID)
		mustFailToRestore(t, inside, "--until", "7").AssertExitAndOutput(t, cli.ExitUsage, "--until is for an archive")
		mustFailToRestore(t, inside).AssertExitAndOutput(t, cli.ExitRefused, "that the nodes have in --archive")
		program.Run(t, nil, "", "backup", "verify", inside).AssertExitAndOutput(t, cli.ExitInternal, "that the nodes have in --archive")
	})
	t.Run("the checks of a backup", func(t *testing.T) {
		program.Run(t, nil, "", "backup", "restore", whole, "--data-dir", t.TempDir()).
			AssertExitAndOutput(t, cli.ExitOK, "LACK the keys 0000000000c0ffee", "the node is not ready", "onced ns open default ")
		for _, dryRun := range []string{"--dry-run=false", "--dry-run"} {
			mustFailToRestore(t, whole, dryRun, "--no-hold", "beef").AssertExitAndOutput(t, cli.ExitRefused, "of another cluster")
			mustFailToRestore(t, whole, dryRun, "--not-before", time.Now().AddDate(1, 0, 0).Format(time.RFC3339)).
				AssertExitAndOutput(t, cli.ExitRefused, "--far-ahead")
		}
	})
	t.Run("a clock behind what --until leaves out", func(t *testing.T) {
		dir := copyOfArchive(t)
		_, s := findSegmentWithIndex(t, dir, mistake.Index)
		later := archive.Name{Owner: s.Owner, Kind: archive.KindBase, Last: 1000, Time: s.Time.Add(time.Hour)}
		clitest.RequireNoError(t, os.WriteFile(filepath.Join(dir, later.String()), nil, 0o600))
		mustFailToRestore(t, dir, "--until", fmt.Sprint(first.Index)).AssertExitAndOutput(t, cli.ExitRefused, "set the clock first")
	})
	t.Run("a damaged segment", func(t *testing.T) {
		dir := copyOfArchive(t)
		path, s := findSegmentWithIndex(t, dir, second.Index)
		clitest.RequireNoError(t, os.Truncate(path, 20))
		before := fmt.Sprint(s.Name().First - 1)
		mustFailToRestore(t, dir).
			AssertExitAndOutput(t, cli.ExitRefused, s.Name().String()+" is damaged", "nothing was changed", "--until "+before)
		program.Run(t, nil, "", "backup", "verify", dir).
			AssertExitAndOutput(t, cli.ExitInternal, s.Name().String()+" is damaged", "is not whole")
		mustRestoreToNewDir(t, dir, "--until", before)
	})
	t.Run("a lost end", func(t *testing.T) {
		dir := copyOfArchive(t)
		last, s := findSegmentWithIndex(t, dir, first.Index)
		for _, path := range archiveObjectPaths(t, dir, archive.KindSegment) {
			if path > last {
				clitest.RequireNoError(t, os.Remove(path))
			}
		}
		if _, report := mustRestoreToNewDir(t, dir); report.UnknownAfter != idem.Timestamp(s.Time.Std()) || len(report.Held) != 2 {
			t.Errorf("restore without the last segments: %+v, want 2 namespaces held from %v", report, s.Time.Std())
		}
	})
	t.Run("a damaged file", func(t *testing.T) {
		dir := copyOfArchive(t)
		path := archiveObjectPaths(t, dir, archive.KindFile)[0]
		clitest.RequireNoError(t, os.WriteFile(path, []byte("other"), 0o600))
		mustFailToRestore(t, dir).AssertExitAndOutput(t, cli.ExitRefused, filepath.Base(path)+" is damaged", "nothing was changed")
	})
	t.Run("a node with another state", func(t *testing.T) {
		dir := copyOfArchive(t)
		from, _ := target.Open(dir)
		content, _ := os.ReadFile(archiveObjectPaths(t, dir, archive.KindBase)[0])
		b, err := archive.DecodeBase(bytes.NewReader(content))
		clitest.RequireNoError(t, err)
		_, s := findSegmentWithIndex(t, dir, b.Index+1)
		own := filepath.Join(dir, s.ClusterID, s.Instance)
		b.Instance, s.Instance, s.StateHash = "0", "0", 1 // it is tried first
		for name, content := range map[archive.Name][]byte{b.Name(): b.Encode(), s.Name(): s.Encode()} {
			clitest.RequireNoError(t, from.Put(t.Context(), name.String(), bytes.NewReader(content), int64(len(content))))
		}
		clitest.RequireNoError(t, os.CopyFS(filepath.Join(dir, s.ClusterID, "0", "files"), os.DirFS(filepath.Join(own, "files"))))
		dataDir := t.TempDir()
		program.Run(t, nil, "", "backup", "restore", dir, "--data-dir", dataDir).
			AssertExitAndOutput(t, cli.ExitOK, "another node's objects were used")
		clitest.RequireNoError(t, newRestoreOrRecoverConfig(dataDir).Backup(io.Discard))
	})
	t.Run("an interruption", func(t *testing.T) {
		from, _ := target.Open(whole)
		clusters, err := restore.Scan(t.Context(), from)
		clitest.RequireNoError(t, err)
		for _, at := range []restore.Step{restore.Fetching, restore.Replaying} {
			ctx, cancel := context.WithCancel(t.Context())
			job, dataDir := restore.NewJob(clusters[0]), t.TempDir()
			job.Progress = func(step restore.Step, _, _ int64) {
				if step == at {
					cancel()
				}
			}
			_, _, err := newRestoreOrRecoverConfig(dataDir).FromArchive(ctx, cluster.Member{ID: "n1", Address: "n1:4748"}, job)
			cancel()
			if left, _ := os.ReadDir(dataDir); !errors.Is(err, context.Canceled) || len(left) > 0 {
				t.Errorf("restore interrupted while %s: error = %v, files = %v; want context.Canceled and no files",
					at.Doing, err, left)
			}
		}
	})
}
