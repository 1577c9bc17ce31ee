//go:build long

package scripts_test

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// Creates a release for this platform, and uses it as a user would.
func TestReleaseIsReproducibleAndComplete(t *testing.T) {
	head, err := exec.Command("git", "rev-parse", "HEAD").Output()
	if err != nil {
		nodetest.SkipForMissing(t, "a Git clone: "+err.Error())
	}
	commit := strings.TrimSpace(string(head))
	platform := runtime.GOOS + "/" + runtime.GOARCH
	first, second := t.TempDir(), t.TempDir()
	in := func(dir, command string) string {
		t.Helper()
		cmd := exec.Command("bash", "-euc", command)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "OUT="+first)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s failed: %v\n%s", command, err, out)
		}
		return string(out)
	}

	in(".", "../../scripts/build/release.sh v0.0.1-test "+platform)
	// The same commit must give the same bytes.
	in(".", "umask 077; OUT="+second+" TZ=Asia/Tokyo ../../scripts/build/release.sh v0.0.1-test "+platform)
	in(second, "cmp checksums.txt $OUT/checksums.txt")

	in(first, "sha256sum --check --strict checksums.txt")
	in(first, "tar -xzf onced_0.0.1-test_"+strings.ReplaceAll(platform, "/", "_")+".tar.gz")
	in(first, "test -s LICENSE -a -s README.md -a -s CHANGELOG.md")
	in(first, "test -s docs/repair/alerts.md -a -s deploy/chart/Chart.yaml -a -s deploy/systemd/onced.service "+
		"-a -s deploy/monitoring/alerts.yaml -a -s deploy/kubernetes/onced.yaml")
	in(first, "test -s docs/README.md -a -s docs/uncertain.svg -a -s clients/python/README.md -a -s clients/recipes/queue.go -a -s examples/service.toml")
	if runtime.GOOS == "linux" { // the image has the archive's binary
		in(first, `mkdir image; cd image; tar -xf ../onced_0.0.1-test_image.tar; tar -xzf "$(ls -S blobs/sha256/* | head -n 1)"
			cmp bin/onced ../onced; cmp usr/share/doc/onced/THIRD-PARTY.txt ../THIRD-PARTY.txt`)
	}
	for _, module := range []string{"Go", "github.com/hashicorp/raft", "github.com/cockroachdb/pebble/v2"} {
		in(first, "grep -E '^==== "+module+"(@.*)?: LICENSE' THIRD-PARTY.txt")
	}

	toolchain := strings.TrimSpace(in(".", "sed -n 's/^toolchain //p' ../../go.mod")) // whichever Go runs this test
	says := fmt.Sprintf("v0.0.1-test (%s, %s, commit %.12s)\n", toolchain, platform, commit)
	for _, program := range []string{"onced", "onced-chaos"} {
		if got := in(first, "./"+program+" --version"); got != program+" "+says {
			t.Errorf("%s says %q, want %q", program, got, says)
		}
	}
	if got := in(first, "./onced version -o json"); !strings.Contains(got, `"commit":"`+commit+`"`) {
		t.Errorf("the commit %s is not in %s", commit, got)
	}
	for _, module := range []string{"stdlib", "github.com/hashicorp/raft", "github.com/anishathalye/porcupine"} {
		in(first, "grep -F '\"purl\": \"pkg:golang/"+module+"@' *.sbom.json")
	}
}
