package e2e

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

const encryptionPage = "../../docs/security/encryption.md"

// encryptedCluster is a plaintext cluster of three whose nodes each have an encryption key file.
type encryptedCluster struct {
	*diskCluster
	keys string // the text of a whole key file
}

func startClusterWithKeyFiles(t *testing.T, flags ...string) *encryptedCluster {
	plan, err := localcluster.FreePlan(filepath.Join(t.TempDir(), "cluster"), 3)
	if err != nil {
		t.Fatal(err)
	}
	c := &encryptedCluster{diskCluster: newDiskCluster(t, nodetest.NewCluster(t, plan, nodetest.BuildOnced(t), flags...))}
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for i, m := range c.cluster.Members {
		m.Arguments = append(m.Arguments, "--encryption-key-file", c.keyFile(i))
	}
	c.writeKeyFiles("", 0, 1, 2)
	c.startAll()
	c.awaitReady(0, 1, 2)
	return c
}

func (c *encryptedCluster) keyFile(i int) string { return filepath.Join(c.dir, fmt.Sprint("keys", i)) }

func (c *encryptedCluster) writeKeyFiles(text string, nodes ...int) {
	for _, i := range nodes {
		if err := os.WriteFile(c.keyFile(i), []byte(text), 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
}

// wantCLIOutput runs a command of onced, which must print want.
func (c *encryptedCluster) wantCLIOutput(want string, args ...string) string {
	c.t.Helper()
	cmd := exec.Command(nodetest.BuildOnced(c.t), args...)
	cmd.Env = append(localcluster.CleanEnvironment(), "ONCED_ENDPOINTS="+strings.Join(c.plan.URLs(), ","))
	out, err := cmd.CombinedOutput()
	if !strings.Contains(string(out), want) {
		c.t.Fatalf("onced %s: error %v, want %q in the output:\n%s", args, err, want, out)
	}
	return string(out)
}

// rotateEncryptionKey gives the nodes a new key, and makes it current.
func (c *encryptedCluster) rotateEncryptionKey(nodes ...int) {
	c.t.Helper()
	key := c.wantCLIOutput("# id ", "encryption", "keygen")
	c.keys += key
	c.writeKeyFiles(c.keys, nodes...)
	c.wantCLIOutput("Encryption is on, with key "+firstEncryptionKeyID(key), "encryption", "activate", firstEncryptionKeyID(key), "--wait", "1m")
}

// firstEncryptionKeyID returns the id of the first key in what keygen has printed.
func firstEncryptionKeyID(keys string) string {
	_, rest, _ := strings.Cut(keys, "# id ")
	return rest[:16]
}

// callWithRetries repeats a call while it is unavailable, as clients do.
func (c *encryptedCluster) callWithRetries(i int, ns, op string, members map[string]any) (a *apiResponse) {
	c.t.Helper()
	nodetest.Eventually(c.t, op+" is decided", func() bool {
		a = c.callOperation(i, ns, op, members)
		return a.err == nil && (a.status != 503 || strings.Contains(a.Detail, "lacks the current"))
	})
	return a
}

func (c *encryptedCluster) reserve(i int, key string) *apiResponse {
	c.t.Helper()
	return c.callWithRetries(i, "default", "reserve", map[string]any{"key": key, "attemptId": "attempt-of-" + key})
}

func (c *encryptedCluster) status(i int) (s idem.ClusterStatus) {
	_ = json.Unmarshal(c.get(i, "/v1/cluster").raw, &s)
	return s
}

func (c *encryptedCluster) awaitWarning(i int, text string) {
	c.t.Helper()
	nodetest.Eventually(c.t, "the status warns: "+text, func() bool { return strings.Contains(fmt.Sprint(c.status(i).Warnings), text) })
}

func (c *encryptedCluster) awaitUnreadyForMissingKey(i int) {
	c.t.Helper()
	nodetest.Eventually(c.t, "only the key is missing", func() bool { return strings.Contains(string(c.get(i, "/readyz").raw), `"reason":"encryptionKey`) })
}

// chargeWithFailOpen is a caller that fails open, and knows only the given nodes. It adds each run to runs.
func (c *encryptedCluster) chargeWithFailOpen(key string, runs *int, nodes ...int) (string, error) {
	var endpoints []string
	for _, i := range nodes {
		endpoints = append(endpoints, c.url(i))
	}
	caller, err := client.New(client.WithEndpoints(endpoints...), client.WithoutDiscovery())
	if err != nil {
		c.t.Fatal(err)
	}
	defer caller.Close()
	call := client.Call{Key: key, ClaimTimeout: time.Minute}
	out, err := client.Do(context.Background(), caller, call, func(context.Context, client.Attempt) (string, error) {
		*runs++
		return "receipt of " + key, nil
	}, client.FailOpen())
	if out.Unguarded {
		c.t.Errorf("%s ran without a claim", key)
	}
	return out.Value, err
}

func TestNodeWithoutItsEncryptionKeyRunsNothingTwice(t *testing.T) {
	t.Parallel()
	c, runs := startClusterWithKeyFiles(t), 0
	wantReceipt := func(key string, nodes ...int) {
		t.Helper()
		if got, err := c.chargeWithFailOpen(key, &runs, nodes...); err != nil || got != "receipt of "+key {
			t.Fatalf("charging %s: got %q, %v, want its receipt", key, got, err)
		}
	}
	c.awaitWarning(0, "responses are stored in clear")
	wantReceipt("order-clear", 0)
	c.rotateEncryptionKey(0, 1, 2)
	first := firstEncryptionKeyID(c.keys)
	wantReceipt("order-first", 0)
	token := c.requireResponseStatus(201, c.reserve(0, "order-open")).Token

	// The leader keeps a key that has left its file, but does not get the next one.
	old := c.awaitLeader()
	next, third := (old+1)%3, (old+2)%3
	key := c.wantCLIOutput("# id ", "encryption", "keygen")
	c.writeKeyFiles(c.keys+key, next, third)
	c.writeKeyFiles("", old)
	c.awaitWarning(next, "a restart would lose it")
	wantReceipt("order-first", old)
	c.wantCLIOutput("node_conflict", "encryption", "activate", firstEncryptionKeyID(key), "--wait", "0s")
	c.wantCLIOutput("needed until", "encryption", "activate", "--force", "--wait", "1m")
	nodetest.Eventually(t, "a node with the key leads", func() bool { return c.awaitLeader() != old })
	c.awaitUnreadyForMissingKey(old)
	c.wantCLIOutput("lacks the current encryption key", "leader", "move", fmt.Sprint("n", old+1))

	c.proc[old].Signal(syscall.SIGTERM)
	c.proc[old].WaitForExit()
	c.start(old)
	c.awaitUnreadyForMissingKey(old)
	c.awaitWarning(next, "cannot replay responses")
	wantReceipt("order-clear", old)
	if _, err := c.chargeWithFailOpen("order-first", &runs, old); !errors.Is(err, client.ErrDuplicate) || !strings.Contains(err.Error(), first) {
		t.Errorf("duplicate at a node without the encryption key: got %v, want ErrDuplicate that names %s", err, first)
	}
	if _, err := c.chargeWithFailOpen("order-open", &runs, old); err == nil {
		t.Error("a key that another attempt holds was not refused")
	}
	c.requireResponseStatus(503, c.reserve(old, "order-second"))
	c.requireResponseStatus(503, c.callWithRetries(old, "default", "commit",
		map[string]any{"key": "order-open", "token": token, "response": 1}))
	wantReceipt("order-second", old, next)

	c.writeKeyFiles(c.keys+key, old)
	c.awaitReady(old)
	for _, key := range []string{"order-clear", "order-first", "order-second"} {
		wantReceipt(key, old)
	}
	c.writeKeyFiles("# keys\n"+key[:30], third)
	c.awaitWarning(next, "line 3 is not a key")
	wantReceipt("order-second", third)
	if runs != 3 {
		t.Errorf("3 keys ran %d times, want once each", runs)
	}
}

// writeFirstNodeConfig writes the settings with which n1 is restored, and returns their file.
func (c *encryptedCluster) writeFirstNodeConfig() string {
	settings := filepath.Join(c.dir, "n1.toml")
	text := fmt.Sprintf("node-id = \"n1\"\ndata-dir = %q\npeer-addr = %q\nencryption-key-file = %q\n", c.dataDir(0), c.plan.Nodes[0].Peer, c.keyFile(0))
	if err := os.WriteFile(settings, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return settings
}

func TestBackupRestoresWithoutItsEncryptionKeyAndReplaysWithIt(t *testing.T) {
	t.Parallel()
	c, runs := startClusterWithKeyFiles(t), 0
	before, after := filepath.Join(c.dir, "before.onced"), filepath.Join(c.dir, "after.onced")
	c.wantCLIOutput("saved", "backup", "save", before)
	c.rotateEncryptionKey(0, 1, 2)
	if _, err := c.chargeWithFailOpen("order-0001", &runs, 0); err != nil {
		t.Fatal(err)
	}
	c.wantCLIOutput("saved", "backup", "save", after)
	c.wantCLIOutput("encryption keys: "+firstEncryptionKeyID(c.keys), "backup", "inspect", after)

	c.stopAll()
	if err := os.RemoveAll(c.dataDir(0)); err != nil {
		t.Fatal(err)
	}
	settings := c.writeFirstNodeConfig()
	c.wantCLIOutput("Encryption is on, with key "+firstEncryptionKeyID(c.keys), "backup", "restore", before, "--config", settings, "--dry-run")
	c.writeKeyFiles("", 0)
	c.wantCLIOutput("Encryption is OFF", "backup", "restore", before, "--config", settings, "--dry-run")
	c.wantCLIOutput("LACK the keys "+firstEncryptionKeyID(c.keys), "backup", "restore", after, "--config", settings)

	scheduled, first := filepath.Join(c.dir, "scheduled"), c.cluster.Members[0]
	first.Arguments = append(first.Arguments, "--backup-dir", scheduled, "--backup-every", "10s")
	c.start(0)
	c.awaitUnreadyForMissingKey(0)
	nodetest.Eventually(t, "a node without the key writes its backups", func() bool {
		found, _ := backup.List(scheduled)
		return len(found) > 0
	})
	c.wantCLIOutput("NO NEW KEYS: no node has the current encryption key", "status")

	lost := c.keys
	c.keys = ""
	for range 2 { // without a current key, and with a new one
		if _, err := c.chargeWithFailOpen("order-0001", &runs, 0); !errors.Is(err, client.ErrDuplicate) {
			t.Errorf("duplicate after a restore without the encryption key: got %v, want ErrDuplicate", err)
		}
		c.rotateEncryptionKey(0)
		c.awaitReady(0)
	}

	c.writeKeyFiles(lost+c.keys, 0)
	nodetest.Eventually(t, "the response is replayed", func() bool {
		got, _ := c.chargeWithFailOpen("order-0001", &runs, 0)
		return got == "receipt of order-0001"
	})
	if runs != 1 {
		t.Errorf("the key ran %d times across the restore, want once", runs)
	}
}

func TestRepeatedCommitIsRecognizedAfterEncryptionKeyRotation(t *testing.T) {
	t.Parallel()
	c := startClusterWithKeyFiles(t)
	c.rotateEncryptionKey(0, 1, 2)
	commit := map[string]any{"key": "order-0001", "token": c.requireResponseStatus(201, c.reserve(0, "order-0001")).Token, "response": 123456}
	c.requireResponseStatus(200, c.callWithRetries(0, "default", "commit", commit))
	c.rotateEncryptionKey(0, 1, 2)
	for i := range 3 {
		commit["response"] = 123456
		c.requireResponseStatus(200, c.callWithRetries(i, "default", "commit", commit))
		commit["response"] = 123457
		c.requireResponseStatus(409, c.callWithRetries(i, "default", "commit", commit))
	}
}

func TestRestoreRevivesNoFormerEncryptionKey(t *testing.T) {
	t.Parallel()
	c := startClusterWithKeyFiles(t)
	c.rotateEncryptionKey(0, 1, 2)
	leaked, file := c.keys, filepath.Join(c.dir, "before.onced")
	c.wantCLIOutput("saved", "backup", "save", file)
	c.rotateEncryptionKey(0, 1, 2)
	newest := firstEncryptionKeyID(strings.TrimPrefix(c.keys, leaked))
	c.wantCLIOutput(firstEncryptionKeyID(leaked)+"  not needed", "encryption", "status")
	c.stopAll()
	if err := os.RemoveAll(c.dataDir(0)); err != nil {
		t.Fatal(err)
	}
	c.wantCLIOutput("with key "+newest, "backup", "restore", file, "--config", c.writeFirstNodeConfig())
	c.start(0)
	c.awaitReady(0)
	c.wantCLIOutput("with key "+newest, "encryption", "status")
	c.wantCLIOutput("current already", "encryption", "activate", "--wait", "0s")
}

func TestStrictFIPSModeRefusesAnEncryptionKeyFile(t *testing.T) {
	t.Parallel()
	m := newFakeMachines(t)
	out := m.runOnAdminMachine(`onced init --encrypt n1=10.0.0.1
GODEBUG=fips140=on onced config validate --config onced-cluster/n1/onced.toml
GODEBUG=fips140=only timeout 60 onced server --config onced-cluster/n1/onced.toml || echo exit $?`)
	for _, want := range []string{"ok: node n1", "cannot be encrypted with GODEBUG=fips140=only", "exit 78"} {
		if !strings.Contains(out, want) {
			t.Errorf("a node with a key file in the FIPS modes: want %q in the output:\n%s", want, out)
		}
	}
}

func TestJoinStepsLeaveNoPlainKeyFileBesideASystemdCredential(t *testing.T) {
	t.Parallel()
	s := &systemdDeployment{fakeMachines: newFakeMachines(t)}
	steps := strings.NewReplacer("systemctl stop onced\n", "", "systemctl start onced\n", "").Replace(s.recoveryTaskCommands(taskJoin))
	for sealed, want := range map[string]string{"encryption.keys.cred": "", "other": "./etc/onced/encryption.keys\n"} {
		s.asRoot(2, "rm -rf etc n3; mkdir -p n3 /etc/onced; touch n3/encryption.keys /etc/onced/"+sealed)
		if got := s.asRoot(2, steps+"find . -name encryption.keys | sort"); got != want {
			t.Errorf("joining with /etc/onced/%s present: key files left = %q, want %q", sealed, got, want)
		}
	}
}

// The commands of security/encryption.md work as they are printed.
func TestRunbookTurnsEncryptionOnAndRotates(t *testing.T) {
	t.Parallel()
	m, _ := deployWithoutSystemd(t)
	wantOutput := func(commands string, all ...string) {
		t.Helper()
		out := m.runOnAdminMachine(asAdmin + commands)
		for _, want := range all {
			if !strings.Contains(out, want) {
				t.Fatalf("running\n%s\nwant %q in the output:\n%s", commands, want, out)
			}
		}
	}
	report := func(key string) string { return "onced exec --key " + key + " -- sh -c 'echo >>runs; echo done'\n" }
	patient := strings.NewReplacer("encryption activate", "encryption activate --wait 1m")

	steps := manual.Read(t, encryptionPage).Section("Turn it on").Introduction().Blocks()
	wantOutput(report("report-0001")+steps[0].Text, "done")
	for i, p := range m.proc {
		m.runOnAdminMachine(fmt.Sprintf("cat >>10.0.0.%d/n%[1]d/onced.toml <<END\n%sEND", i+1, steps[1].Text))
		p.Signal(syscall.SIGTERM)
		p.WaitForExit()
		m.start(i, "onced server --config n1/onced.toml")
		m.awaitReady()
	}
	wantOutput(patient.Replace(steps[2].Text)+report("report-0002"), "Encryption is on")

	wantOutput("onced encryption activate --wait 0s || echo exit $?", "no key file ends with a new key", "exit 5")
	wantOutput(patient.Replace(commandBlocks(t, encryptionPage, "Rotate the key")[0]), "current", "needed until")
	wantOutput(report("report-0001")+report("report-0002")+"wc -l <runs", "done\ndone\n", "2\n")
	wantOutput("onced status; onced audit", "Encryption is on, with key", "turned on with key", "rotated from key", "yearly rotation")

	wantOutput("onced node add n4=10.0.0.4; cmp onced-cluster/{,n4/}encryption.keys; grep key-file onced-cluster/n4/onced.toml", "encryption.keys")
	wantOutput("rm onced-cluster/encryption.keys; onced node add n5=10.0.0.5", "lacks encryption keys")
}

func TestInitMakesAnEncryptionKey(t *testing.T) {
	t.Parallel()
	m := newFakeMachines(t)
	out := m.runOnAdminMachine(`onced init --encrypt n1=10.0.0.1 n2=10.0.0.2
cmp onced-cluster/{,n2/}encryption.keys
stat -c 'mode %a' onced-cluster/{,n2/}encryption.keys | uniq
onced config validate --config onced-cluster/n2/onced.toml
onced config validate --config onced-cluster/n2/onced.toml --encryption-key-file onced-cluster/n2/data/keys || echo exit $?
echo c2hvcnQ= >>onced-cluster/n2/encryption.keys
onced config validate --config onced-cluster/n2/onced.toml || echo exit $?
onced init --encrypt --kubernetes shop --dir pods
ls pods/onced-0`)
	for _, want := range []string{
		"can be read\nmode 600\nok: node n2", "is in --data-dir", "encryption.keys: line 3 is not a key", "exit 78",
		"--set encryptionSecret=onced-encryption", "create secret generic onced-encryption --from-file ./pods/encryption.keys", "\nonced.toml\ntls\n",
	} {
		if !strings.Contains(out, want) || strings.Contains(out, "c2hvcnQ") {
			t.Errorf("init --encrypt and config validate: want %q, and no line of the key file, in\n%s", want, out)
		}
	}
}
