package main

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

// backupWithCommittedKey has one committed key.
func backupWithCommittedKey(t *testing.T, at time.Time) string {
	t.Helper()
	m := fsm.New(fsm.NewMemory())
	results := m.Apply(1, &fsm.Entry{TimeUs: at.UnixMicro(), Commands: []*fsm.Command{
		{Op: fsmpb.Op_OP_INIT, ClusterId: "c0ffee"},
		{Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: "order-0001", RequestDigest: "sha256-0", AttemptId: "attempt-000000000001"},
	}})
	m.Apply(2, &fsm.Entry{TimeUs: at.UnixMicro(), Commands: []*fsm.Command{
		{Op: fsmpb.Op_OP_COMMIT, Namespace: "default", Key: "order-0001", Token: results[1].Record.Token},
	}})
	var b strings.Builder
	if _, err := m.View().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// assertExit checks the exit code, and that the output has each of the texts.
func (r commandResult) assertExit(t *testing.T, code int, says ...string) {
	t.Helper()
	if r.code != code {
		t.Errorf("the command ended with %+v, want exit code %d", r, code)
	}
	for _, s := range says {
		if !strings.Contains(r.stdout+r.stderr, s) {
			t.Errorf("the command ended with %+v, want %q in its output", r, s)
		}
	}
}

func TestRestoreChecksTheClock(t *testing.T) {
	t.Parallel()
	day := func(n int) string { return time.Now().AddDate(0, 0, n).Format(time.RFC3339) }
	for _, c := range []struct {
		saved int // days from now
		flags []string
		code  int
		says  string
	}{
		{0, nil, exitOK, "ends by then: 0."},
		{-400, nil, exitOK, "ends by then: 1."},
		{0, []string{"--not-before", day(400)}, exitRefused, "could run again: 1\n"},
		{0, []string{"--not-before", day(400), "--far-ahead"}, exitOK, "ends by then: 1."},
		{9, nil, exitRefused, "set the clock first"},
		{9, []string{"--not-before", day(10)}, exitOK, "ends by then: 0."},
	} {
		backup, dir := backupWithCommittedKey(t, time.Now().AddDate(0, 0, c.saved)), filepath.Join(t.TempDir(), "data")
		args := append([]string{"backup", "restore", "-", "--data-dir", dir}, c.flags...)
		dry := runCommand(t, nil, backup, append(args, "--dry-run")...)
		dry.assertExit(t, c.code, c.says)
		if _, err := os.Stat(dir); err == nil {
			t.Fatal("backup restore --dry-run has made the data directory")
		}

		began := time.Now().Unix()
		runCommand(t, nil, backup, args...).assertExit(t, c.code, c.says)
		if _, err := os.Stat(dir); (err == nil) != (c.code == exitOK) {
			t.Errorf("backup restore %v: stat of the data directory = %v, want it to exist only after a success",
				c.flags, err)
		}
		if c.code != exitOK {
			continue
		}

		dry.assertExit(t, exitOK, "records: 1", `default "order-0001"`)
		runCommand(t, nil, backup, append(args, "--dry-run")...).assertExit(t, exitRefused, "is not empty")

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

func TestTheStepsAfterARestoreFitTheData(t *testing.T) {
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
	runCommand(t, nil, after, "backup", "restore", "-", "--data-dir", dir, "--backup-dir", "").
		assertExit(t, exitOK, "--backup-dir ''", "onced import -n payments ", "onced ns open payments ")
	runCommand(t, nil, "", "backup", "diff", file, dir).assertExit(t, exitOK, "order-0001")
}

func TestTheStepsAfterARestoreSayThatTheAddressesAreOld(t *testing.T) {
	t.Parallel()
	restore := func(flags ...string) commandResult {
		args := append([]string{"backup", "restore", "-", "--data-dir", t.TempDir(), "--node-id", "n1"}, flags...)
		return runCommand(t, nil, backupWithCommittedKey(t, time.Now()), args...)
	}
	restore("--cluster", "n1=127.0.0.1:4748,n2=127.0.0.1:4758,n3=127.0.0.1:4768").assertExit(t, exitOK, "onced node add n2=", "if they have moved:")
	alone := restore()
	alone.assertExit(t, exitOK, "onced node add NAME=HOST")
	if strings.Contains(alone.stdout, "moved") {
		t.Errorf("restore of a single node: %+v, want no advice about nodes that have moved", alone)
	}
}

func TestNodeAddCommandLines(t *testing.T) {
	t.Parallel()
	o := cluster.Outline{
		Members: []cluster.Member{{ID: "n1", Address: "a:4748"}, {ID: "n2", Address: "b:4748"}, {ID: "n3", Address: "[::1]:9001", Learner: true}},
		APIs:    map[string]string{"n3": "https://[::1]:8443"},
	}
	for address, want := range map[string]string{
		"a:4748":         "onced node add n2=b; onced node add 'n3=[::1]:8443:9001' --learner",
		"elsewhere:4748": "onced node add n9=c:5000",
	} {
		o.Self = cluster.Member{ID: "n1", Address: address}
		if got := commandsToAddFormerMembers(o, []cluster.Member{o.Self, {ID: "n9", Address: "c:5001"}}); got != want {
			t.Errorf("commands to add the former members to a node at %s = %q, want %q", address, got, want)
		}
	}
}

func TestCompressedBackupsAreRead(t *testing.T) {
	t.Parallel()
	plain, dir := backupWithCommittedKey(t, time.Now()), t.TempDir()
	for name, packer := range map[string]func(io.Writer) io.WriteCloser{
		"gzip": func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) },
		"zstd": func(w io.Writer) io.WriteCloser { z, _ := zstd.NewWriter(w); return z },
		"xz":   func(w io.Writer) io.WriteCloser { z, _ := xz.NewWriter(w); return z },
	} {
		var b bytes.Buffer
		w := packer(&b)
		_, _ = io.WriteString(w, plain)
		_ = w.Close()
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, b.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
		runCommand(t, nil, "", "backup", "verify", file).assertExit(t, exitOK, "1 record")
		runCommand(t, nil, b.String(), "backup", "diff", "-", file).assertExit(t, exitOK, "NAMESPACE")
		runCommand(t, nil, b.String()[:b.Len()/2], "backup", "restore", "-", "--data-dir", file+"-data").assertExit(t, exitRefused, "damaged")
		runCommand(t, nil, "", "backup", "restore", file, "--data-dir", file+"-data").assertExit(t, exitOK, "restored")
	}
	got := runCommand(t, nil, "age-encryption.org/v1\n", "backup", "verify", "-")
	got.assertExit(t, exitInternal, "age --decrypt")
	if strings.Contains(got.stderr, "older") {
		t.Errorf("backup verify of an encrypted file: %q, want no advice to use an older backup", got.stderr)
	}
}

func TestSaveReplacesOnlyRegularFiles(t *testing.T) {
	t.Parallel()
	whole := backupWithCommittedKey(t, time.Now())
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Onced-Node", "n1")
		_, _ = io.WriteString(w, whole)
	}))
	defer node.Close()

	dir := t.TempDir() + "/"
	save := func(name string) commandResult {
		return runCommand(t, nil, "", "backup", "save", dir+name, "--endpoints", node.URL)
	}
	read := func(name string) string { b, _ := os.ReadFile(dir + name); return string(b) }
	if err := syscall.Mkfifo(dir+"pipe", 0o600); err != nil {
		t.Fatal(err)
	}
	for link, to := range map[string]string{"to-pipe": "pipe", "latest": "monday", "loop": "loop"} {
		if err := os.Symlink(to, dir+link); err != nil {
			t.Fatal(err)
		}
	}

	for _, name := range []string{"pipe", "to-pipe"} {
		got := make(chan string, 1)
		go func() { got <- read("pipe") }()
		save(name).assertExit(t, exitOK, "saved")
		if info, err := os.Stat(dir + name); t.Failed() || err != nil || info.Mode().IsRegular() || nodetest.Receive(t, got) != whole {
			t.Fatalf("%s was replaced, or its reader got no backup", name)
		}
	}

	for range 2 { // the link's target is missing, and then there
		save("latest").assertExit(t, exitOK, "saved")
		if to, _ := os.Readlink(dir + "latest"); to != "monday" || read("monday") != whole {
			t.Error("backup save did not write through the symbolic link")
		}
	}

	save("").assertExit(t, exitInternal, "is a directory")
	save("loop").assertExit(t, exitInternal, "symbolic links")
	save("small.zst").assertExit(t, exitOK, "1 record")
	if !strings.HasPrefix(read("small.zst"), "\x28\xb5\x2f\xfd") {
		t.Error("small.zst is not compressed")
	}
}

func TestRestoreAndRecoverSayThatRedactionsAreUndone(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	for _, command := range [][]string{{"backup", "restore", "-", "--dry-run"}, {"backup", "restore", "-"}, {"recover", "--gone", "none"}} {
		got := runCommand(t, nil, backupWithCommittedKey(t, time.Now()), append(command, "--data-dir", data)...)
		got.assertExit(t, exitOK, "Redactions made after the restored point are undone", "docs/security/erase.md")
	}
}
