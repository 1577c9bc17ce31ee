package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// Faults that do not stop a node are named in the first line of the status, by every node.
func TestStatusWarnsOfFailingBackupsAndUnusableCertificates(t *testing.T) {
	t.Parallel()
	c := nodetest.StartCluster(t, "--backup-every", "1s")
	awaitStatus := func(begin string, parts ...string) {
		t.Helper()
		nodetest.Eventually(t, fmt.Sprintf("the status says %q and %q", begin, parts), func() bool {
			status := exec.Command(nodetest.BuildOnced(t), "status", "--endpoints", c.URLs()[0], "--ca-file", c.CAFile)
			status.Env = []string{"ONCED_TOKEN=" + c.Token}
			out, err := status.Output()
			missing := slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(string(out), part) })
			return err == nil && strings.HasPrefix(string(out), begin) && !missing
		})
	}
	awaitStatus("Healthy.")
	backups, key := filepath.Join(c.Dir, "n2", "backups"), filepath.Join(c.Dir, "n3", "tls", "node.key")
	nodetest.Eventually(t, "a file is in the place of the backup directory", func() bool {
		_ = os.RemoveAll(backups) // the node may make it again just now
		return os.WriteFile(backups, nil, 0o600) == nil
	})
	mustRename(t, key, key+".aside")
	awaitStatus("Working, with warnings: backups fail on n2; old data would go unnoticed on n2; unusable certificates on n3. ",
		"1 may be lost", "not a directory", "To do: do not restart the node")
	mustRename(t, backups, backups+".aside")
	mustRename(t, key+".aside", key)
	awaitStatus("Healthy.")
}
