package main

import (
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

const nodeUID = 4001

// dirOwnedByNodeUser returns a directory that belongs to another user than this process, which is root.
func dirOwnedByNodeUser(t *testing.T) string {
	t.Helper()
	if os.Geteuid() != 0 {
		nodetest.SkipForMissing(t, "root")
	}
	dir := t.TempDir()
	clitest.RequireNoError(t, os.Chown(dir, nodeUID, nodeUID))
	return dir
}

func assertOwnedByNodeUser(t *testing.T, after, dir string) {
	t.Helper()
	clitest.RequireNoError(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var info syscall.Stat_t
		if err == nil {
			err = syscall.Lstat(path, &info)
		}
		if err == nil && (info.Uid != nodeUID || info.Gid != nodeUID) {
			t.Errorf("after %s, %s belongs to %d:%d, want the node's user and group %d",
				after, path, info.Uid, info.Gid, nodeUID)
		}
		return err
	}))
}

func TestRootKeepsTheFileOwnerInEveryCommand(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	dir, port := dirOwnedByNodeUser(t), nodetest.FreePorts(t, 3)
	run := func(code int, args ...string) {
		t.Helper()
		if got := program.Run(t, nil, "", args...); got.Code != code {
			t.Fatalf("onced %v: %+v, want exit code %d", args, got, code)
		}
		assertOwnedByNodeUser(t, strings.Join(args, " "), dir)
	}
	data, archive, saved := dir+"/data", dir+"/archive", dir+"/saved.onced"
	api, peer, moved := nodetest.Address(port), nodetest.Address(port+1), nodetest.Address(port+2)
	serve := func(data string) (stop func()) {
		node := nodetest.StartProgram(t, "onced", "server", "--data-dir", data, "--backup-dir", data+"-backups", "--archive", archive,
			"--http-addr", api, "--peer-addr", peer, "--drain-delay", "0s", "--raft-multiplier", "5")
		node.WaitForLine("ready, leader")
		return func() { node.Signal(syscall.SIGTERM); node.WaitForExit() }
	}
	exists := func(pattern string) {
		nodetest.Eventually(t, pattern+" exists", func() bool { found, _ := filepath.Glob(pattern); return len(found) > 0 })
	}

	stop := serve(data)
	exists(archive + "/*/*/bases/[^.]*")
	exists(data + "-backups/[^.]*.onced")
	if got := program.Run(t, nil, "", "backup", "save", saved, "--endpoints", "http://"+api); got.Code != cli.ExitOK {
		t.Fatalf("backup save: %+v, want exit code 0", got)
	}
	stop()
	assertOwnedByNodeUser(t, "server and backup save", dir)

	run(cli.ExitOK, "node", "readdress", "--data-dir", data, "--peer-addr", moved, "--cluster", "n1="+moved, "--not-a-copy")
	clitest.RequireNoError(t, os.Remove(data+"/LOCK"))
	run(cli.ExitRefused, "recover", "--data-dir", data, "--gone", "n7")
	run(cli.ExitOK, "recover", "--data-dir", data, "--gone", "none")
	run(cli.ExitOK, "backup", "restore", saved, "--data-dir", dir+"/from/backup", "--peer-addr", peer)
	run(cli.ExitOK, "backup", "restore", archive, "--data-dir", dir+"/drill", "--peer-addr", peer)

	stop = serve(dir + "/drill")
	exists(archive + "/family/*/*")
	stop()
	assertOwnedByNodeUser(t, "a drill", dir)
}

func TestRootKeepsTheOwnerOfAClustersFolder(t *testing.T) {
	t.Parallel()
	folder := filepath.Join(dirOwnedByNodeUser(t), "onced-cluster")
	program.Run(t, nil, "", "init", "n1=127.0.0.1", "--dir", folder).AssertExitAndOutput(t, cli.ExitOK, "n1")
	var key syscall.Stat_t
	if err := syscall.Lstat(folder+"/ca/ca.key", &key); err != nil || key.Uid != 0 {
		t.Errorf("the key of a new CA belongs to user %d (%v), want root", key.Uid, err)
	}
	clitest.RequireNoError(t, filepath.WalkDir(folder, func(path string, _ fs.DirEntry, _ error) error { return os.Lchown(path, nodeUID, nodeUID) }))
	for _, flag := range []string{"--renew", "--client=shop"} {
		program.Run(t, nil, "", "init", flag, "--dir", folder).AssertExitAndOutput(t, cli.ExitOK)
		assertOwnedByNodeUser(t, flag, folder)
	}
}

func auditExportArgs(endpoint, cursorFile string) []string {
	return []string{"audit", "--cursor-file", cursorFile, "-o", "json", "--endpoints", endpoint}
}

func TestRootKeepsTheOwnerOfAnAuditCursor(t *testing.T) {
	t.Parallel()
	cursorFile, cluster := dirOwnedByNodeUser(t)+"/audit.cursor", oncedtest.New(t)
	node := httptest.NewServer(cluster)
	defer node.Close()

	for _, prefix := range []string{"created", "replaced"} {
		clitest.PostToCluster(t, cluster, "cancel", `{"key":"`+prefix+`-0001","reason":"r"}`)
		program.Run(t, nil, "", auditExportArgs(node.URL, cursorFile)...).AssertExitAndOutput(t, cli.ExitOK)
		assertOwnedByNodeUser(t, "the cursor is "+prefix, cursorFile)
	}
}

func TestRootFollowsOnlyItsOwnSymlinks(t *testing.T) {
	t.Parallel()
	dir, rootsDir, cluster := dirOwnedByNodeUser(t), t.TempDir(), oncedtest.New(t)
	clitest.PostToCluster(t, cluster, "cancel", `{"key":"order-0001","reason":"r"}`)
	audited := httptest.NewServer(cluster)
	defer audited.Close()
	whole := clitest.BackupWithCommittedKey(t, time.Now())
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Onced-Node", "n1")
		_, _ = io.WriteString(w, whole)
	}))
	defer node.Close()

	file := rootsDir + "/file"
	clitest.RequireNoError(t, errors.Join(
		os.Symlink(file, dir+"/users"), os.Lchown(dir+"/users", nodeUID, nodeUID),
		os.Symlink(rootsDir, dir+"/users-dir"), os.Lchown(dir+"/users-dir", nodeUID, nodeUID),
		os.Symlink("users", dir+"/roots-to-users"), os.Symlink(file, dir+"/roots"), os.Symlink(rootsDir, dir+"/roots-dir"),
	))

	for name, followed := range map[string]bool{"users": false, "users-dir/file": false, "roots-to-users": false, "roots": true, "roots-dir/file": true} {
		for _, args := range [][]string{{"backup", "save", dir + "/" + name, "--endpoints", node.URL}, auditExportArgs(audited.URL, dir+"/"+name)} {
			clitest.RequireNoError(t, os.WriteFile(file, nil, 0o600))
			got := program.Run(t, nil, "", args...)
			written, err := os.ReadFile(file)
			clitest.RequireNoError(t, err)
			if (len(written) > 0) != followed || (got.Code == cli.ExitOK) != followed || strings.Contains(got.Stderr, "belongs to user 4001") == followed {
				t.Errorf("%s as root through the link %s wrote %d bytes: %+v; want the link followed: %t",
					args[0], name, len(written), got, followed)
			}
		}
	}
}

func TestPermissionErrorIsNotReportedAsDamagedData(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	nodetest.NeedPrograms(t, "setpriv")
	if os.Geteuid() != 0 {
		nodetest.SkipForMissing(t, "root")
	}

	saved, port := t.TempDir()+"/saved.onced", nodetest.FreePorts(t, 2)
	clitest.RequireNoError(t, os.WriteFile(saved, []byte(clitest.BackupWithCommittedKey(t, time.Now())), 0o644))
	data := filepath.Join(t.TempDir(), "data")
	program.Run(t, nil, "", "backup", "restore", "--data-dir", data, saved).AssertExitAndOutput(t, cli.ExitOK)

	// Without these capabilities, the permissions of a file count for root too.
	asPlainUser := []string{"--bounding-set=-dac_override,-dac_read_search", "--inh-caps=-all", "onced"}
	server := []string{"server", "--data-dir", data, "--http-addr", nodetest.Address(port), "--peer-addr", nodetest.Address(port + 1)}
	recovery, diff := []string{"recover", "--data-dir", data}, []string{"backup", "diff", saved, data}
	for pattern, commands := range map[string][][]string{
		"identity.json":      {server, recovery, diff},
		"raft.db":            {server, recovery},
		"log":                {server},
		"log/MANIFEST-*":     {server},
		"snapshots/*":        {server},
		"state/*/MANIFEST-*": {server},
		"state/*/*.sst":      {server, recovery},
	} {
		files, _ := filepath.Glob(filepath.Join(data, pattern))
		if len(files) == 0 {
			t.Fatalf("the restored data directory has no %s", pattern)
		}
		chmod := func(mode os.FileMode) {
			for _, file := range files {
				clitest.RequireNoError(t, os.Chmod(file, mode))
			}
		}

		chmod(0)
		for _, command := range commands {
			p := nodetest.StartProgram(t, "setpriv", slices.Concat(asPlainUser, command)...)
			code, said := p.WaitForExit(), p.Stderr.String()
			if code == cli.ExitOK || !strings.Contains(said, "permission denied") || strings.Contains(said, "damaged") || strings.Contains(said, "disk failed") {
				t.Errorf("%s with %s unreadable: exit code %d, %q; want a failure that blames only the permissions",
					command[0], pattern, code, said)
			}
		}
		chmod(0o700)
	}
}
