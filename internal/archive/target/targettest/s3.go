package targettest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/locals3"
	"github.com/onced/onced/internal/lab/nodetest"
)

// The bucket of an S3 server, and its credentials. ReaderKeyID has the same secret, and may only read and list.
const (
	Bucket      = locals3.Bucket
	AccessKeyID = locals3.AccessKeyID
	ReaderKeyID = locals3.ReaderKeyID
	SecretKey   = locals3.SecretKey
)

// S3 is a server on loopback that demands credentials.
type S3 = locals3.Server

// SkipUnlessS3IsEnabled skips the test without ONCED_TEST_S3=1. The main module's tests call it
// before they start a server, because go test ./... must install nothing.
func SkipUnlessS3IsEnabled(t testing.TB) {
	t.Helper()
	if os.Getenv("ONCED_TEST_S3") != "1" {
		t.Skip("set ONCED_TEST_S3=1 to install and start real S3 servers")
	}
}

// StartS3 starts SeaweedFS with an empty bucket, until the test ends. That takes some seconds,
// so share it among subtests. The test is skipped if scripts/install/seaweedfs.sh cannot install it.
func StartS3(t testing.TB) *S3 {
	t.Helper()
	server, err := locals3.Start(t.Context(), installServerProgram(t, "seaweedfs.sh"), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Process.Kill)
	return server
}

// StartRclone is StartS3 for the server of rclone, which does not know ReaderKeyID.
func StartRclone(t testing.TB) *S3 {
	t.Helper()
	server, err := locals3.StartRclone(t.Context(), installServerProgram(t, "rclone.sh"), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Process.Kill)
	return server
}

func installServerProgram(t testing.TB, script string) string {
	t.Helper()
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/onced/onced").Output()
	if err != nil {
		t.Fatalf("cannot find the repository: %v", err)
	}
	path, err := exec.Command(filepath.Join(strings.TrimSpace(string(root)), "scripts", "install", script)).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		if exit.ExitCode() == 3 {
			nodetest.SkipForMissing(t, "an S3 server: "+string(exit.Stderr))
		}
		t.Fatalf("scripts/install/%s: %v\n%s", script, err, exit.Stderr)
	}
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(path))
}
