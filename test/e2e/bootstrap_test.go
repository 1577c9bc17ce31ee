package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

// manualBootstrapCluster is three nodes from onced init, which wait for onced bootstrap by default.
type manualBootstrapCluster struct {
	*nodetest.Cluster
	t *testing.T
}

func (c *manualBootstrapCluster) start(i int, flags ...string) *nodetest.Process {
	c.Members[i].Arguments = []string{"server", "--config", filepath.Join(c.Dir, c.Nodes[i].ID, "onced.toml"), "--backup-every", "0"}
	c.Flags = flags
	return c.StartNode(i)
}

// wantCLIResult runs a command against n1 with this token, and checks its exit code and output.
func (c *manualBootstrapCluster) wantCLIResult(token string, code int, says string, args ...string) {
	c.t.Helper()
	cmd := exec.Command(nodetest.BuildOnced(c.t), args...)
	cmd.Env = []string{"ONCED_ENDPOINTS=" + c.URLs()[0], "ONCED_CA_FILE=" + c.CAFile, "ONCED_TOKEN=" + token}
	out, _ := cmd.CombinedOutput()
	if got := cmd.ProcessState.ExitCode(); (got == 0) != (code == 0) || code > 0 && got != code || !strings.Contains(string(out), says) {
		c.t.Fatalf("onced %v: exit code %d, want %d and %q:\n%s", args, got, code, says, out)
	}
}

func TestManualBootstrapWaitsForAnAdminsCommand(t *testing.T) {
	t.Parallel()
	plan, err := localcluster.FreePlan(filepath.Join(t.TempDir(), "cluster"), 3)
	if err == nil {
		err = plan.Secure(nodetest.BuildOnced(t))
	}
	if err != nil {
		t.Fatal(err)
	}
	const fails, waits = -1, "waits for an operator"
	c := &manualBootstrapCluster{nodetest.NewCluster(t, plan, nodetest.BuildOnced(t)), t}
	c.start(0).WaitForLine(waits)
	c.start(1).WaitForLine(waits)
	c.wantCLIResult(c.Token, 3, "n3 does not respond", "bootstrap", "--wait", "1ms")

	// The call above has left no permission behind.
	c.start(2).WaitForLine(`knows no key: onced bootstrap"`)
	c.wantCLIResult(c.Token, 0, "made", "init", "--dir", c.Dir, "--client", "shop")
	c.wantCLIResult("", fails, "first admin's token", "bootstrap")
	c.wantCLIResult(c.Token+"x", fails, "first admin's token", "bootstrap")
	c.wantCLIResult("", fails, "first admin's token", "bootstrap", "--client-cert", filepath.Join(c.Dir, "clients/shop/client.crt"))
	c.wantCLIResult(c.Token, 3, waits, "reserve", "order-0001")
	c.wantCLIResult(c.Token, 3, waits, "status")
	c.wantCLIResult(c.Token, 3, waits, "check", "ready")

	// A disk with backups is mounted on another node than the called one, after its start.
	late := filepath.Join(c.Dir, "n3/backups/c0ffee-20261201T000000Z-7.onced")
	if err := os.WriteFile(late, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.wantCLIResult(c.Token, 5, "there are backups of cluster c0ffee", "bootstrap")
	if err := os.Remove(late); err != nil {
		t.Fatal(err)
	}

	c.wantCLIResult(c.Token, 0, "created a new cluster", "bootstrap")
	c.wantCLIResult(c.Token, 0, "nothing was changed", "bootstrap")
	c.wantCLIResult("", 0, `"founded":false`, "bootstrap", "-o", "json", "--client-cert", filepath.Join(c.Dir, "n2/tls/node.crt"))
	c.wantCLIResult(c.Token, 0, "first", "exec", "--key", "order-0001", "--", "/bin/echo", "first")
	backup := filepath.Join(t.TempDir(), "backup.onced")
	c.wantCLIResult(c.Token, 0, "", "backup", "save", backup)

	wipe := func(i int) {
		c.Procs[i].Kill()
		if err := errors.Join(os.RemoveAll(c.Nodes[i].Data), os.RemoveAll(filepath.Join(c.Nodes[i].Data, "../backups"))); err != nil {
			t.Fatal(err)
		}
	}
	wipe(2)
	if code := c.start(2).WaitForExit(); code != 78 {
		t.Errorf("starting a wiped node beside running ones: exit code = %d, want 78", code)
	}

	// All disks are lost. The nodes wait, and a restore may replace what they have written.
	for i := range c.Procs {
		wipe(i)
	}
	c.start(0).WaitForLine(waits)
	c.start(1).WaitForLine(waits)
	c.start(2).WaitForLine(`knows no key: onced bootstrap"`)
	c.wantCLIResult(c.Token, 5, "onced bootstrap --new-cluster", "bootstrap")
	c.wantCLIResult(c.Token, 5, "admin/env.sh names the cluster", "bootstrap", "--lineage", "any")
	restore := []string{"backup", "restore", backup, "--config", filepath.Join(c.Dir, "n1/onced.toml")}
	c.wantCLIResult("", 78, "in use", restore...)
	c.Procs[0].Kill()
	c.start(0, "--offline").WaitForLine("offline is set")
	c.wantCLIResult("", 0, "would restore", append(restore, "--dry-run")...)
	c.wantCLIResult("", 0, "restored as a new cluster", restore...)
	if c.Procs[0].Signal(syscall.SIGTERM); c.Procs[0].WaitForExit() != 0 {
		t.Error("an offline node does not stop cleanly")
	}
	c.start(0).WaitForLine("cluster n1 ready")
	c.wantCLIResult(c.Token, 0, "nothing was changed", "bootstrap")
	c.wantCLIResult(c.Token, 0, "committed", "key", "get", "order-0001")

	// The restored cluster has one member, so only its certificate is an admin.
	c.wantCLIResult("", 0, "admin", "token", "ls", "--client-cert", filepath.Join(c.Dir, "n1/tls/node.crt"))
	c.wantCLIResult("", fails, "unauthorized", "token", "ls", "--client-cert", filepath.Join(c.Dir, "n2/tls/node.crt"))

	wipe(0)
	c.start(0, "--cluster", "n1="+c.Nodes[0].Peer).WaitForLine(waits)
	c.wantCLIResult(c.Token, 0, "noted the lineage", "bootstrap", "--new-cluster")
	c.wantCLIResult(c.Token, 0, "nothing was changed", "bootstrap")
}
