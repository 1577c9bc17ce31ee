package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// runCLI runs a command as the admin of the cluster, and gives all that it prints.
func (n *nodesAPI) runCLI(args ...string) (code int, out string) {
	n.t.Helper()
	cmd := exec.Command(measuredOnced(n.t), args...)
	cmd.Env = []string{"ONCED_ENDPOINTS=" + n.url(0) + "," + n.url(1) + "," + n.url(2)}
	if n.folder != "" {
		cmd.Env = append(cmd.Env, "ONCED_CA_FILE="+n.caFile(), "ONCED_TOKEN="+n.token)
	}
	b, err := cmd.CombinedOutput()
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		n.t.Fatalf("starting onced %v: %v", args, err)
	}
	return cmd.ProcessState.ExitCode(), string(b)
}

// wantCLISuccess runs a command, and checks that it exits with 0 and prints each of the texts.
func (n *nodesAPI) wantCLISuccess(args []string, says ...string) string {
	n.t.Helper()
	code, out := n.runCLI(args...)
	if code != 0 {
		n.t.Fatalf("onced %s: exit %d, want 0:\n%s", strings.Join(args, " "), code, out)
	}
	for _, s := range says {
		if !strings.Contains(out, s) {
			n.t.Fatalf("onced %s: exit %d, want %q in\n%s", strings.Join(args, " "), code, s, out)
		}
	}
	return out
}

// backedUpCluster is a cluster of three that has settled a key, has a claim on another, and a
// backup. Then it claims and settles one more.
type backedUpCluster struct {
	*diskCluster
	backup                                  string
	heldToken, afterBackupToken, commitBody string // tokens; and a commit of the first
}

func startBackedUpCluster(t *testing.T) *backedUpCluster {
	c := &backedUpCluster{diskCluster: startSecureCluster(t)}
	c.backup = filepath.Join(c.dir, "payments.onced")
	const claim, commit = "/v1/namespaces/default/reserve", "/v1/namespaces/default/commit"
	token := c.requireResponseStatus(201, c.do(0, "POST", claim, `{"key":"settled-0001"}`)).Token
	c.requireResponseStatus(200, c.do(1, "POST", commit, `{"key":"settled-0001","token":"`+token+`","response":{"chargeId":"ch_1"}}`))
	c.heldToken = c.requireResponseStatus(201, c.do(2, "POST", claim, `{"key":"held-0001","lease":"10m"}`)).Token
	c.commitBody = `{"key":"held-0001","token":"` + c.heldToken + `"}`
	c.wantCLISuccess([]string{"backup", "save", c.backup}, "saved: index ", "2 records", "read back and whole")
	c.afterBackupToken = c.requireResponseStatus(201, c.do(0, "POST", claim, `{"key":"after-0001"}`)).Token
	c.requireResponseStatus(200, c.do(1, "POST", commit, `{"key":"after-0001","token":"`+c.afterBackupToken+`"}`))
	c.awaitSameState(0, 1, 2) // the majority that has the commit may be without n1
	return c
}

// startAndCheckFirstNode starts n1 as a cluster of one, and checks that it has the settled key and the open claim.
func (c *backedUpCluster) startAndCheckFirstNode() {
	c.t.Helper()
	c.start(0)
	c.awaitReady(0)
	a := c.requireResponseStatus(200, c.do(0, "POST", "/v1/namespaces/default/reserve", `{"key":"settled-0001"}`))
	if !strings.Contains(string(a.raw), `{"chargeId":"ch_1"}`) {
		c.t.Errorf("replay in the new cluster: got %s, want the response with ch_1", a)
	}
	c.requireResponseStatus(200, c.do(0, "POST", "/v1/namespaces/default/commit", c.commitBody))
}

// wantFormerNodesRefused starts the former cluster's other nodes, which must exit at once.
func (c *backedUpCluster) wantFormerNodesRefused() {
	c.t.Helper()
	for i := 1; i < 3; i++ {
		c.start(i)
	}
	for i := 1; i < 3; i++ {
		c.wantStartRefused(c.t.(*testing.T), i, 78, "n1 is in cluster ", "restored or recovered from that of this node", "add it there")
	}
}

// All disks are gone. The restored cluster replays the backup's keys, and lets their holders settle.
// It refuses a holder whose claim is newer than the backup.
func TestRestoredBackupReplaysOldKeysAndHoldsNewOnes(t *testing.T) {
	t.Parallel()
	c := startBackedUpCluster(t)
	for _, p := range c.proc {
		p.Kill()
	}
	aside := filepath.Join(c.dir, "old")
	mustRename(t, c.dataDir(0), aside)
	config := filepath.Join(c.dir, "n1", "onced.toml")
	c.wantCLISuccess([]string{"backup", "diff", c.backup, aside}, "after-0001", "committed")
	c.wantCLISuccess([]string{"backup", "restore", c.backup, "--config", config},
		"restored as a new cluster of one (n1): index ", "UUIDv7 keys from before now", "1  start it:",
		"onced server --config "+config, "onced import -n default --from ran.csv")
	c.startAndCheckFirstNode()
	if a := c.do(0, "POST", "/v1/namespaces/default/commit", `{"key":"after-0001","token":"`+c.afterBackupToken+`"}`); a.status < 400 {
		t.Errorf("commit of a claim from after the backup: got %s, want a refusal", a)
	}
	// Unknown keys may have run since the backup, so the namespace is held until they are imported.
	if a := c.do(0, "POST", "/v1/namespaces/default/reserve", `{"key":"after-0001"}`); a.Code != "idempotency_held" {
		t.Errorf("reserve of a key from after the backup: got %s, want idempotency_held", a)
	}
	if code, out := c.runCLI("backup", "restore", c.backup, "--config", config); code != 78 || !strings.Contains(out, "is not empty") {
		t.Errorf("second restore: exit %d, %s, want 78 because the directory is not empty", code, out)
	}
	c.wantFormerNodesRefused()
}

// Two of three disks are gone.
func TestRecoverMakesANewClusterFromTheLastDisk(t *testing.T) {
	t.Parallel()
	c := startBackedUpCluster(t)
	recover := []string{"recover", "--data-dir", c.dataDir(0)}
	if code, out := c.runCLI(recover...); code != 78 || !strings.Contains(out, "in use by another process") {
		t.Errorf("recover while the node runs: exit %d, %s, want 78 because the data is in use", code, out)
	}
	for _, p := range c.proc {
		p.Kill()
	}
	c.wantCLISuccess(recover, "n1 of cluster ", "members n1 n2 n3", "Nothing was changed.", "DANGER: if n2 and n3 ever run again", "--gone n2,n3")
	if code, out := c.runCLI(append(recover, "--gone", "n2")...); code != 78 || !strings.Contains(out, "the other members are n2,n3") {
		t.Errorf("recover with n3 left out of --gone: exit %d, %s, want 78 and both other members named", code, out)
	}
	c.wantCLISuccess(append(recover, "--gone", "n2,n3"), "recovered as a new cluster of one (n1)", "onced node add")
	c.startAndCheckFirstNode()
	if a := c.do(0, "POST", "/v1/namespaces/default/reserve", `{"key":"after-0001"}`); a.Outcome != "replayed" {
		t.Errorf("reserve of the last settled key after the recovery: got %s, want a replay", a)
	}
	c.wantFormerNodesRefused()
}

// The pages on backups, a lost majority and a restore, on nodes that run without systemd.
func TestRunbookBacksUpAndRestoresWithoutSystemd(t *testing.T) {
	t.Parallel()
	m, _ := deployWithoutSystemd(t)
	const env = ". ./onced-cluster/admin/env.sh\n"
	m.runOnAdminMachine(env + "onced ns set payments")
	backups := commandBlocks(t, backupsPage, "Save a backup")
	for i, want := range []string{"whole: index ", "", "-: whole: index "} {
		out := m.runOnAdminMachine(env + `gpg() { if [ "$1" = --decrypt ]; then cat "$2"; else cat; fi; }
rclone() { if [ "$1" = rcat ]; then cat >uploaded; else cat uploaded; fi; }
` + backups[i])
		if !strings.Contains(out, want) {
			t.Errorf("block %d of \"Save a backup\": want %q in the output:\n%s", i+1, want, out)
		}
	}
	m.awaitBackups()
	if found, err := filepath.Glob(filepath.Join(m.home(0), "n1", "backups", "*.onced")); err != nil || len(found) != 1 {
		t.Errorf("scheduled backups of n1 = %q, %v, want one", found, err)
	}
	for _, p := range m.proc {
		p.Kill()
	}
	start := func() {
		t.Helper()
		m.start(0, startCommandWithoutSystemd(t))
		m.proc[0].WaitForLine("cluster n1 ready, leader n1, can lose 0 nodes")
	}
	firstStep := rewriteForNoSystemd(stepCommands(t, restorePage, 1)[0])
	if out := m.runOnAdminMachine(firstStep); !strings.Contains(out, "onced recover --config n1/onced.toml --gone n2,n3") {
		t.Errorf("step 1 of the restore page does not print the recover command with --gone:\n%s", out)
	}
	recovery := rewriteForNoSystemd(commandBlocks(t, restorePage, "Two disks are gone")[0])
	if out := m.runOnAdminMachine(recovery); !strings.Contains(out, "onced server --config n1/onced.toml") {
		t.Errorf("onced recover does not say how to start the node:\n%s", out)
	}
	start()
	m.proc[0].Kill()

	m.runOnAdminMachine("cp payments.onced 10.0.0.1\n" + rewriteForNoSystemd(backupRestoreCommands(t)))
	start()
	m.runOnAdminMachine("rm -r 10.0.0.2/n2/data 10.0.0.3/n3/data\n" + stepCommands(t, restorePage, 3)[0])
	for i := 1; i < 3; i++ {
		m.start(i, startCommandWithoutSystemd(t))
	}
	nodetest.Eventually(t, "all three vote", func() bool {
		return strings.Contains(m.runOnAdminMachine(env+"onced node ls"), "3 of 3 votes reachable")
	})
	const reserve = "\nonced reserve -n payments order-0002 2>&1 || true"
	if out := m.runOnAdminMachine(env + reserve); !strings.Contains(out, "idempotency_held") {
		t.Errorf("reserve of a new key after the restore: got %s, want idempotency_held", out)
	}
	if out := m.runOnAdminMachine(env + `onced status; curl -s --cacert $ONCED_CA_FILE -H "Authorization: Bearer $ONCED_TOKEN" ` +
		`https://10.0.0.1:4747/metrics | grep _held`); !strings.HasPrefix(out, "HELD: default, payments.") ||
		strings.Contains(out, "Healthy") || !strings.Contains(out, "\nonced_namespaces_held 2\n") {
		t.Errorf("after the restore, want the status HELD and not Healthy, and onced_namespaces_held 2: %s", out)
	}
	out := m.runOnAdminMachine(env + "printf 'key,verdict\\norder-0001,committed\\n' >ran.csv\n" +
		commandBlocks(t, restorePage, "From your own records")[0] + reserve + "\nonced reserve -n payments order-0001")
	if !strings.Contains(out, "reserved  order-0002") || !strings.Contains(out, "\nreplayed ") {
		t.Errorf("after the import and the opening, want order-0002 reserved and order-0001 replayed:\n%s", out)
	}
}

// killRestoreMidway kills a restore that has begun to write its state, and waits for the second half of its backup.
func killRestoreMidway(t *testing.T, backup []byte, data string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), nodetest.BuildOnced(t), "backup", "restore", "-", "--data-dir", data)
	cmd.Env = []string{}
	stdin, err := cmd.StdinPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}

	if _, err := stdin.Write(backup[:len(backup)/2]); err != nil {
		t.Fatalf("sending half of the backup to the restore: %v", err)
	}
	nodetest.Eventually(t, "the restore has begun to write its state", func() (begun bool) {
		_ = filepath.WalkDir(data, func(path string, _ os.DirEntry, _ error) error {
			begun = begun || filepath.Base(filepath.Dir(path)) == "state"
			return nil
		})
		return begun
	})

	_ = cmd.Process.Kill()
	if err := cmd.Wait(); cmd.ProcessState.Exited() {
		t.Fatalf("the restore of half a backup ended by itself (%v), want it killed", err)
	}
}

// A killed restore leaves either all of the data, or nothing, so that it can be repeated.
func TestKilledRestoreLeavesAllOrNothing(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)
	dir := t.TempDir()
	empty, backup := filepath.Join(dir, "empty.onced"), filepath.Join(dir, "large.onced")
	n.wantCLISuccess([]string{"backup", "save", empty}, "saved")
	for part := range 5 {
		items := make([]map[string]any, 1000)
		for i := range items {
			items[i] = map[string]any{"op": "reserve", "key": fmt.Sprintf("large-%d-%04d", part, i)}
		}
		n.batch(0, "default", items)
	}
	n.wantCLISuccess([]string{"backup", "save", backup, "--compression", "none"}, "5000 records")

	// B19: a backup that runs out of space leaves no file, not even a partial one.
	full := exec.Command("sh", "-c", `ulimit -f 16 && exec "$0" backup save "$1/cut/f"`, nodetest.BuildOnced(t), dir)
	full.Env = []string{"ONCED_ENDPOINTS=" + n.url(0)}
	if err := os.Mkdir(filepath.Join(dir, "cut"), 0o700); err != nil {
		t.Fatal(err)
	}
	out, err := full.CombinedOutput()
	if left, _ := os.ReadDir(filepath.Join(dir, "cut")); err == nil || len(left) != 0 || !strings.Contains(string(out), "no file was written") {
		t.Errorf("backup save without enough space: got %v, %s, and the files %v, want an error and no file", err, out, left)
	}

	restore := func(data string) []string { return []string{"backup", "restore", backup, "--data-dir", data} }
	began := time.Now()
	n.wantCLISuccess(restore(filepath.Join(dir, "whole")), "restored")
	took := time.Since(began)

	wantAllKeys := func(data string) {
		t.Helper()
		if keys := strings.Count(n.wantCLISuccess([]string{"backup", "diff", empty, data}), " large-"); keys != 5000 {
			t.Errorf("%s has %d keys after a killed restore, want all 5000", data, keys)
		}
	}

	midway := filepath.Join(dir, "midway")
	killRestoreMidway(t, mustReadFile(t, backup), midway)
	n.wantCLISuccess(restore(midway), "restored")
	wantAllKeys(midway)

	// These kills hit other moments, which depend on the machine.
	const rounds = 40
	whole := 0
	for round := range rounds {
		data := filepath.Join(dir, fmt.Sprint("killed", round))
		p := nodetest.Start(t, restore(data)...)
		<-time.After(took * time.Duration(round+2) / time.Duration(rounds))
		p.Kill()

		code, out := n.runCLI(append(restore(data), "--node-id", "n1")...)
		switch {
		case code == 0: // there was nothing
		case code == 78 && strings.Contains(out, "is not empty"):
			whole++
			wantAllKeys(data)
		default:
			t.Fatalf("round %d, restore after a killed one: exit %d, %s, want 0, or 78 as it is not empty", round, code, out)
		}

		n.wantCLISuccess([]string{"recover", "--data-dir", data}, "n1 is the only member of cluster ")
		if err := os.RemoveAll(data); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d of %d were whole when they were killed", whole, rounds)
}
