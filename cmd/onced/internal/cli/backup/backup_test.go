package backup

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

// backupBytesWithOneKeyPerDay gives a backup of a cluster that is so many days old.
func backupBytesWithOneKeyPerDay(t *testing.T, days int) []byte {
	t.Helper()
	n := fsm.New(fsm.NewMemory())
	for day := range days + 1 {
		n.Apply(n.Index()+1, &fsm.Entry{TimeUs: time.Date(2026, 12, 1+day, 0, 0, 0, 0, time.UTC).UnixMicro(), Commands: []*fsm.Command{
			{Op: fsmpb.Op_OP_INIT, ClusterId: "c0ffee"},
			{
				Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: fmt.Sprintf("order-%04d", day),
				RequestDigest: "sha256-0", AttemptId: fmt.Sprintf("attempt-%012d", day),
			},
		}})
	}
	var b bytes.Buffer
	view := n.View()
	defer view.Release()
	if _, err := view.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// B19: a partial backup, or anything else that a node sends in place of one, is not saved,
// and leaves an older file of that name alone.
func TestB19_PartialBackupIsNotSaved(t *testing.T) {
	t.Parallel()
	whole := backupBytesWithOneKeyPerDay(t, 3)
	sends := whole
	breaks := false
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Onced-Node", "n1")
		_, _ = w.Write(sends)
		if breaks {
			_ = http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		}
	}))
	t.Cleanup(node.Close)

	dir := t.TempDir()
	file := filepath.Join(dir, "payments.onced")
	save := func(to string) clitest.Result {
		return program.Run(t, nil, "", "backup", "save", to, "--endpoints", node.URL)
	}
	if got := save(file); got.Code != cli.ExitOK || !strings.Contains(got.Stdout, "saved: index 4, log time 2026-12-04T00:00:00.000Z, 4 records") {
		t.Fatalf("backup save: %+v, want exit code 0, and index 4 with 4 records", got)
	}
	if got := save("-"); got.Code != cli.ExitOK || got.Stdout != string(whole) || !strings.Contains(got.Stderr, "saved: index 4") {
		t.Errorf("backup save to stdout: exit code %d, %d of %d bytes, %q; want 0, the whole backup and its summary",
			got.Code, len(got.Stdout), len(whole), got.Stderr)
	}
	if _, err := os.Stat("/dev/full"); err == nil {
		if got := save("/dev/full"); got.Code != cli.ExitInternal || !strings.Contains(got.Stderr, "no space for the backup") {
			t.Errorf("backup save to a full disk: %+v, want exit code 1 and \"no space for the backup\"", got)
		}
	}

	changed := bytes.Clone(whole)
	changed[len(changed)/2] ^= 1
	for what, half := range map[string][]byte{
		"nothing": nil, "cut": whole[:len(whole)/2], "without its end": whole[:len(whole)-1], "changed": changed,
		"more": append(bytes.Clone(whole), '\n'), "a page of a proxy": []byte("<html>welcome</html>"),
	} {
		for _, breaks = range []bool{false, true} {
			sends = half
			if got := save(file); got.Code != cli.ExitInternal || !strings.Contains(got.Stderr, "no file was written") {
				t.Errorf("save of a damaged backup (%s): %+v, want exit code 1 and no file", what, got)
			}
			if got := save("-"); got.Code != cli.ExitInternal || !strings.Contains(got.Stderr, "discard it") {
				t.Errorf("save of a damaged backup (%s) to stdout: exit code %d, %q; want 1 and \"discard it\"",
					what, got.Code, got.Stderr)
			}
		}

		bad := filepath.Join(dir, "bad")
		if err := os.WriteFile(bad, half, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := program.Run(t, nil, "", "backup", "verify", bad, file); got.Code != cli.ExitInternal || !strings.Contains(got.Stdout, file+": whole: index 4") ||
			!strings.Contains(got.Stderr, bad+" is not a backup, or it is damaged") {
			t.Errorf("verify of a damaged backup (%s) and a whole one: %+v, want exit code 1 and a result for each",
				what, got)
		}
		if err := os.Remove(bad); err != nil {
			t.Fatal(err)
		}
	}

	left, _ := os.ReadDir(dir)
	if b, err := os.ReadFile(file); err != nil || !bytes.Equal(b, whole) || len(left) != 1 {
		t.Errorf("after the failed saves the directory has %v (%v), want only the first backup, unchanged", left, err)
	}
	if info, err := os.Stat(file); err != nil {
		t.Error(err)
	} else if info.Mode().Perm() != 0o600 {
		t.Errorf("the backup's mode = %v, want 0600", info.Mode())
	}
}

// Only the node knows why it has cut off a backup, so the command points to its log.
func TestTruncatedBackupErrorPointsToTheNodesLogs(t *testing.T) {
	t.Parallel()
	whole := backupBytesWithOneKeyPerDay(t, 3)
	for _, sent := range []int{0, len(whole) / 2} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Onced-Node", "n1")
			_, _ = w.Write(whole[:sent])
			_ = http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		}))
		t.Cleanup(node.Close)
		for _, to := range []string{"-", filepath.Join(t.TempDir(), "cut.onced")} {
			got := program.Run(t, nil, "", "backup", "save", to, "--endpoints", node.URL)
			if got.Code != cli.ExitInternal || !strings.Contains(got.Stderr, "search the nodes' logs") {
				t.Errorf("backup save cut after %d bytes to %s: exit code %d, %q; want 1 and a hint at the nodes' logs",
					sent, to, got.Code, got.Stderr)
			}
		}
	}
}

// What is in a backup, and what has changed since another.
func TestBackupInspectAndDiffShowTheContents(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write := func(name string, b []byte) string {
		t.Helper()
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, b, 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	old, next := write("old", backupBytesWithOneKeyPerDay(t, 1)), write("new", backupBytesWithOneKeyPerDay(t, 3))

	for _, c := range []struct {
		args []string
		code int
		says []string
	}{
		{[]string{"inspect", old}, cli.ExitOK, []string{
			"cluster c0ffee, feature level 1\n", "index 2, log time 2026-12-02T00:00:00.000Z, 2 records",
			"OLDEST UNCERTAIN", "default",
		}},
		{[]string{"inspect", old, "-o", "json"}, cli.ExitOK, []string{`"clusterId":"c0ffee","index":2,`, `"records":{"pending":2}`}},
		{[]string{"diff", old, next}, cli.ExitOK, []string{"order-0003", "order-0002"}},
		{[]string{"diff", old, next, "-o", "json"}, cli.ExitOK, []string{
			`{"namespace":"default","key":"order-0002","status":"pending","at":"2026-12-03T00:00:00.000Z"}` + "\n",
		}},
		{[]string{"diff", next, old}, cli.ExitUsage, []string{"is older than"}},
		{[]string{"diff", old, filepath.Join(dir, "none")}, cli.ExitNotFound, []string{"no such file"}},
		{[]string{"inspect", filepath.Join(dir, "none")}, cli.ExitNotFound, []string{"no such file"}},
	} {
		got := program.Run(t, nil, "", append([]string{"backup"}, c.args...)...)
		for _, s := range c.says {
			if got.Code != c.code || !strings.Contains(got.Stdout+got.Stderr, s) {
				t.Errorf("backup %v: %+v, want exit code %d and %q", c.args, got, c.code, s)
			}
		}
		if strings.Contains(got.Stdout, "order-0001") {
			t.Errorf("backup %v lists order-0001, which has not changed: %s", c.args, got.Stdout)
		}
	}

	if got := program.Run(t, nil, string(backupBytesWithOneKeyPerDay(t, 1)), "backup", "verify", "-"); got.Code != cli.ExitOK {
		t.Errorf("backup verify from stdin: %+v, want exit code 0", got)
	}
}

func TestBackupDownloadTimesOutOnlyWhenStalled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		body, node := io.Pipe()
		go func() {
			for range 10 {
				time.Sleep(20 * time.Minute)
				_, _ = node.Write([]byte{'7'})
			}
		}()
		got, err := io.ReadAll(&stallTimeoutReader{from: body, timeout: 30 * time.Minute})
		if len(got) != 10 || !errors.Is(err, errDownloadStalled) {
			t.Errorf("a slow download that then stalls: read %d bytes, %v; want 10 and errDownloadStalled",
				len(got), err)
		}
	})
}

func TestBackupSaveWritesThroughPipesAndSymlinks(t *testing.T) {
	t.Parallel()
	whole := clitest.BackupWithCommittedKey(t, time.Now())
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Onced-Node", "n1")
		_, _ = io.WriteString(w, whole)
	}))
	defer node.Close()

	dir := t.TempDir() + "/"
	save := func(name string) clitest.Result {
		return program.Run(t, nil, "", "backup", "save", dir+name, "--endpoints", node.URL)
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
		save(name).AssertExitAndOutput(t, cli.ExitOK, "saved")
		if info, err := os.Stat(dir + name); t.Failed() || err != nil || info.Mode().IsRegular() || nodetest.Receive(t, got) != whole {
			t.Fatalf("%s was replaced, or its reader got no backup", name)
		}
	}

	for range 2 { // the link's target is missing, and then there
		save("latest").AssertExitAndOutput(t, cli.ExitOK, "saved")
		if to, _ := os.Readlink(dir + "latest"); to != "monday" || read("monday") != whole {
			t.Error("backup save did not write through the symbolic link")
		}
	}

	save("").AssertExitAndOutput(t, cli.ExitInternal, "is a directory")
	save("loop").AssertExitAndOutput(t, cli.ExitInternal, "symbolic links")
	save("small.zst").AssertExitAndOutput(t, cli.ExitOK, "1 record")
	if !strings.HasPrefix(read("small.zst"), "\x28\xb5\x2f\xfd") {
		t.Error("small.zst is not compressed")
	}
}

func TestCompressedBackupsAreRead(t *testing.T) {
	t.Parallel()
	plain, dir := clitest.BackupWithCommittedKey(t, time.Now()), t.TempDir()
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
		program.Run(t, nil, "", "backup", "verify", file).AssertExitAndOutput(t, cli.ExitOK, "1 record")
		program.Run(t, nil, b.String(), "backup", "diff", "-", file).AssertExitAndOutput(t, cli.ExitOK, "NAMESPACE")
		program.Run(t, nil, b.String()[:b.Len()/2], "backup", "restore", "-", "--data-dir", file+"-data").
			AssertExitAndOutput(t, cli.ExitRefused, "damaged")
		program.Run(t, nil, "", "backup", "restore", file, "--data-dir", file+"-data").AssertExitAndOutput(t, cli.ExitOK, "restored")
	}
	got := program.Run(t, nil, "age-encryption.org/v1\n", "backup", "verify", "-")
	got.AssertExitAndOutput(t, cli.ExitInternal, "age --decrypt")
	if strings.Contains(got.Stderr, "older") {
		t.Errorf("backup verify of an encrypted file: %q, want no advice to use an older backup", got.Stderr)
	}
}
