package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

const encryptionPage = "../../docs/security/encryption.md"

// keyedTrio is a plaintext cluster of three whose nodes each have an encryption key file.
type keyedTrio struct {
	*trio
	keys string // the text of a whole key file
}

func startKeyedTrio(t *testing.T, flags ...string) *keyedTrio {
	plan, err := localcluster.FreePlan(filepath.Join(t.TempDir(), "cluster"), 3)
	if err != nil {
		t.Fatal(err)
	}
	c := &keyedTrio{trio: trioOf(t, nodetest.NewCluster(t, plan, nodetest.Onced(t), flags...))}
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for i, m := range c.cluster.Members {
		m.Arguments = append(m.Arguments, "--encryption-key-file", c.keyFile(i))
	}
	c.writeKeys("", 0, 1, 2)
	c.startAll()
	c.awaitReady(0, 1, 2)
	return c
}

func (c *keyedTrio) keyFile(i int) string { return filepath.Join(c.dir, fmt.Sprint("keys", i)) }

func (c *keyedTrio) writeKeys(text string, nodes ...int) {
	for _, i := range nodes {
		if err := os.WriteFile(c.keyFile(i), []byte(text), 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
}

// typed runs a command of onced, which must print want.
func (c *keyedTrio) typed(want string, args ...string) string {
	c.t.Helper()
	cmd := exec.Command(nodetest.Onced(c.t), args...)
	cmd.Env = append(localcluster.CleanEnvironment(), "ONCED_ENDPOINTS="+strings.Join(c.plan.URLs(), ","))
	out, err := cmd.CombinedOutput()
	if !strings.Contains(string(out), want) {
		c.t.Fatalf("onced %s: error %v, want %q in the output:\n%s", args, err, want, out)
	}
	return string(out)
}

// rotate gives the nodes a new key, and makes it current.
func (c *keyedTrio) rotate(nodes ...int) {
	c.t.Helper()
	key := c.typed("# id ", "encryption", "keygen")
	c.keys += key
	c.writeKeys(c.keys, nodes...)
	c.typed("Encryption is on, with key "+idOf(key), "encryption", "activate", idOf(key), "--wait", "1m")
}

// idOf returns the id of the first key in what keygen has printed.
func idOf(keys string) string {
	_, rest, _ := strings.Cut(keys, "# id ")
	return rest[:16]
}

// settled repeats a call while it is unavailable, as clients do.
func (c *keyedTrio) settled(i int, ns, op string, members map[string]any) (a *answer) {
	c.t.Helper()
	nodetest.Eventually(c.t, op+" is decided", func() bool {
		a = c.call(i, ns, op, members)
		return a.err == nil && (a.status != 503 || strings.Contains(a.Detail, "lacks the current"))
	})
	return a
}

func (c *keyedTrio) claim(i int, key string) *answer {
	c.t.Helper()
	return c.settled(i, "default", "reserve", map[string]any{"key": key, "attemptId": "attempt-of-" + key})
}

func (c *keyedTrio) status(i int) (s idem.ClusterStatus) {
	_ = json.Unmarshal(c.get(i, "/v1/cluster").raw, &s)
	return s
}

func (c *keyedTrio) warns(i int, text string) {
	c.t.Helper()
	nodetest.Eventually(c.t, "the status warns: "+text, func() bool { return strings.Contains(fmt.Sprint(c.status(i).Warnings), text) })
}

func (c *keyedTrio) awaitKeyless(i int) {
	c.t.Helper()
	nodetest.Eventually(c.t, "only the key is missing", func() bool { return strings.Contains(string(c.get(i, "/readyz").raw), `"reason":"encryptionKey`) })
}

// charge is a caller that fails open, and knows only the given nodes. It adds each run to runs.
func (c *keyedTrio) charge(key string, runs *int, nodes ...int) (string, error) {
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

func TestANodeWithoutItsEncryptionKey(t *testing.T) {
	t.Parallel()
	c, runs := startKeyedTrio(t), 0
	charged := func(key string, nodes ...int) {
		t.Helper()
		if got, err := c.charge(key, &runs, nodes...); err != nil || got != "receipt of "+key {
			t.Fatalf("charging %s: got %q, %v, want its receipt", key, got, err)
		}
	}
	c.warns(0, "responses are stored in clear")
	charged("order-clear", 0)
	c.rotate(0, 1, 2)
	first := idOf(c.keys)
	charged("order-first", 0)
	token := c.must(201, c.claim(0, "order-open")).Token

	// The leader keeps a key that has left its file, but does not get the next one.
	old := c.leader()
	next, third := (old+1)%3, (old+2)%3
	key := c.typed("# id ", "encryption", "keygen")
	c.writeKeys(c.keys+key, next, third)
	c.writeKeys("", old)
	c.warns(next, "a restart would lose it")
	charged("order-first", old)
	c.typed("node_conflict", "encryption", "activate", idOf(key), "--wait", "0s")
	c.typed("needed until", "encryption", "activate", "--force", "--wait", "1m")
	nodetest.Eventually(t, "a node with the key leads", func() bool { return c.leader() != old })
	c.awaitKeyless(old)
	c.typed("lacks the current encryption key", "leader", "move", fmt.Sprint("n", old+1))

	c.proc[old].Signal(syscall.SIGTERM)
	c.proc[old].Exit()
	c.start(old)
	c.awaitKeyless(old)
	c.warns(next, "cannot replay responses")
	charged("order-clear", old)
	if _, err := c.charge("order-first", &runs, old); !errors.Is(err, client.ErrDuplicate) || !strings.Contains(err.Error(), first) {
		t.Errorf("duplicate at a node without the encryption key: got %v, want ErrDuplicate that names %s", err, first)
	}
	if _, err := c.charge("order-open", &runs, old); err == nil {
		t.Error("a key that another attempt holds was not refused")
	}
	c.must(503, c.claim(old, "order-second"))
	c.must(503, c.settled(old, "default", "commit", map[string]any{"key": "order-open", "token": token, "response": 1}))
	charged("order-second", old, next)

	c.writeKeys(c.keys+key, old)
	c.awaitReady(old)
	for _, key := range []string{"order-clear", "order-first", "order-second"} {
		charged(key, old)
	}
	c.writeKeys("# keys\n"+key[:30], third)
	c.warns(next, "line 3 is not a key")
	charged("order-second", third)
	if runs != 3 {
		t.Errorf("3 keys ran %d times, want once each", runs)
	}
}

// settingsOfFirst writes the settings with which n1 is restored, and returns their file.
func (c *keyedTrio) settingsOfFirst() string {
	settings := filepath.Join(c.dir, "n1.toml")
	text := fmt.Sprintf("node-id = \"n1\"\ndata-dir = %q\npeer-addr = %q\nencryption-key-file = %q\n", c.data(0), c.plan.Nodes[0].Peer, c.keyFile(0))
	if err := os.WriteFile(settings, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return settings
}

func TestABackupRestoresWithAndWithoutItsKey(t *testing.T) {
	t.Parallel()
	c, runs := startKeyedTrio(t), 0
	before, after := filepath.Join(c.dir, "before.onced"), filepath.Join(c.dir, "after.onced")
	c.typed("saved", "backup", "save", before)
	c.rotate(0, 1, 2)
	if _, err := c.charge("order-0001", &runs, 0); err != nil {
		t.Fatal(err)
	}
	c.typed("saved", "backup", "save", after)
	c.typed("encryption keys: "+idOf(c.keys), "backup", "inspect", after)

	c.stopAll()
	if err := os.RemoveAll(c.data(0)); err != nil {
		t.Fatal(err)
	}
	settings := c.settingsOfFirst()
	c.typed("Encryption is OFF", "backup", "restore", before, "--config", settings, "--dry-run")
	c.writeKeys("", 0)
	c.typed("LACK the keys "+idOf(c.keys), "backup", "restore", after, "--config", settings)

	scheduled, first := filepath.Join(c.dir, "scheduled"), c.cluster.Members[0]
	first.Arguments = append(first.Arguments, "--backup-dir", scheduled, "--backup-every", "10s")
	c.start(0)
	c.awaitKeyless(0)
	nodetest.Eventually(t, "a node without the key writes its backups", func() bool {
		found, _ := backup.List(scheduled)
		return len(found) > 0
	})
	c.typed("NO NEW KEYS: no node has the current encryption key", "status")

	lost := c.keys
	c.keys = ""
	for range 2 { // without a current key, and with a new one
		if _, err := c.charge("order-0001", &runs, 0); !errors.Is(err, client.ErrDuplicate) {
			t.Errorf("duplicate after a restore without the encryption key: got %v, want ErrDuplicate", err)
		}
		c.rotate(0)
		c.awaitReady(0)
	}

	c.writeKeys(lost+c.keys, 0)
	nodetest.Eventually(t, "the response is replayed", func() bool {
		got, _ := c.charge("order-0001", &runs, 0)
		return got == "receipt of order-0001"
	})
	if runs != 1 {
		t.Errorf("the key ran %d times across the restore, want once", runs)
	}
}

func TestACommitIsRepeatedAtEachNodeAfterARotation(t *testing.T) {
	t.Parallel()
	c := startKeyedTrio(t)
	c.rotate(0, 1, 2)
	commit := map[string]any{"key": "order-0001", "token": c.must(201, c.claim(0, "order-0001")).Token, "response": 123456}
	c.must(200, c.settled(0, "default", "commit", commit))
	c.rotate(0, 1, 2)
	for i := range 3 {
		commit["response"] = 123456
		c.must(200, c.settled(i, "default", "commit", commit))
		commit["response"] = 123457
		c.must(409, c.settled(i, "default", "commit", commit))
	}
}

func TestARestoreFromBeforeARotationWarns(t *testing.T) {
	t.Parallel()
	c := startKeyedTrio(t)
	c.rotate(0, 1, 2)
	leaked, file := c.keys, filepath.Join(c.dir, "before.onced")
	c.typed("saved", "backup", "save", file)
	c.rotate(0, 1, 2)
	newest := idOf(strings.TrimPrefix(c.keys, leaked))
	c.typed(idOf(leaked)+"  not needed", "encryption", "status")
	c.stopAll()
	if err := os.RemoveAll(c.data(0)); err != nil {
		t.Fatal(err)
	}
	c.typed("onced encryption activate "+newest, "backup", "restore", file, "--config", c.settingsOfFirst())
	c.start(0)
	c.warns(0, "onced encryption activate "+newest)
	c.typed(newest+"  not activated", "encryption", "status")
	c.typed("with key "+newest, "encryption", "activate")
	if out := c.typed("Encryption is on", "status"); strings.Contains(out, "not current") {
		t.Errorf("after activating the newest key, the status still says that it is not current:\n%s", out)
	}
}

func TestStrictFIPSModeRefusesAKeyFile(t *testing.T) {
	t.Parallel()
	m := newMachines(t)
	out := m.shell(`onced init --encrypt n1=10.0.0.1
GODEBUG=fips140=on onced config validate --config onced-cluster/n1/onced.toml
GODEBUG=fips140=only timeout 60 onced server --config onced-cluster/n1/onced.toml || echo exit $?`)
	for _, want := range []string{"ok: node n1", "cannot be encrypted with GODEBUG=fips140=only", "exit 78"} {
		if !strings.Contains(out, want) {
			t.Errorf("a node with a key file in the FIPS modes: want %q in the output:\n%s", want, out)
		}
	}
}

func TestJoiningUnderSystemdLeavesNoKeyBesideASealedOne(t *testing.T) {
	t.Parallel()
	s := &site{machines: newMachines(t)}
	steps := strings.NewReplacer("systemctl stop onced\n", "", "systemctl start onced\n", "").Replace(s.steps(toJoin))
	for sealed, want := range map[string]string{"encryption.keys.cred": "", "other": "./etc/onced/encryption.keys\n"} {
		s.asRoot(2, "rm -rf etc n3; mkdir -p n3 /etc/onced; touch n3/encryption.keys /etc/onced/"+sealed)
		if got := s.asRoot(2, steps+"find . -name encryption.keys | sort"); got != want {
			t.Errorf("joining with /etc/onced/%s present: key files left = %q, want %q", sealed, got, want)
		}
	}
}

// The commands of security/encryption.md work as they are printed.
func TestOperationsTurnsEncryptionOnAndRotates(t *testing.T) {
	t.Parallel()
	m, _ := startSecure(t)
	says := func(commands string, all ...string) {
		t.Helper()
		out := m.shell(asAdmin + commands)
		for _, want := range all {
			if !strings.Contains(out, want) {
				t.Fatalf("running\n%s\nwant %q in the output:\n%s", commands, want, out)
			}
		}
	}
	report := func(key string) string { return "onced exec --key " + key + " -- sh -c 'echo >>runs; echo done'\n" }
	patient := strings.NewReplacer("encryption activate", "encryption activate --wait 1m")

	steps := manual.Read(t, encryptionPage).Section("Turn it on").Introduction().Blocks()
	says(report("report-0001")+steps[0].Text, "done")
	for i, p := range m.proc {
		m.shell(fmt.Sprintf("cat >>10.0.0.%d/n%[1]d/onced.toml <<END\n%sEND", i+1, steps[1].Text))
		p.Signal(syscall.SIGTERM)
		p.Exit()
		m.start(i, "onced server --config n1/onced.toml")
		m.awaitReady()
	}
	says(patient.Replace(steps[2].Text)+report("report-0002"), "Encryption is on")

	says("onced encryption activate --wait 0s || echo exit $?", "no key file ends with a new key", "exit 5")
	says(patient.Replace(blocks(t, encryptionPage, "Rotate the key")[0]), "current", "needed until")
	says(report("report-0001")+report("report-0002")+"wc -l <runs", "done\ndone\n", "2\n")
	says("onced status; onced audit", "Encryption is on, with key", "turned on with key", "rotated from key", "yearly rotation")

	says("onced node add n4=10.0.0.4; cmp onced-cluster/{,n4/}encryption.keys; grep key-file onced-cluster/n4/onced.toml", "encryption.keys")
	says("rm onced-cluster/encryption.keys; onced node add n5=10.0.0.5", "lacks encryption keys")
}

func TestInitMakesAnEncryptionKey(t *testing.T) {
	t.Parallel()
	m := newMachines(t)
	out := m.shell(`onced init --encrypt n1=10.0.0.1 n2=10.0.0.2
cmp onced-cluster/{,n2/}encryption.keys
stat -c 'mode %a' onced-cluster/{,n2/}encryption.keys | uniq
onced config validate --config onced-cluster/n2/onced.toml
onced config validate --config onced-cluster/n2/onced.toml --encryption-key-file onced-cluster/n2/data/keys || echo exit $?
echo c2hvcnQ= >>onced-cluster/n2/encryption.keys
onced config validate --config onced-cluster/n2/onced.toml || echo exit $?
onced init --encrypt --kubernetes shop --dir pods
ls pods/onced-0`)
	for _, want := range []string{
		"onced encryption activate\nmode 600\nok: node n2", "is in --data-dir", "encryption.keys: line 3 is not a key", "exit 78",
		"--set encryptionSecret=onced-encryption", "create secret generic onced-encryption --from-file ./pods/encryption.keys", "\nonced.toml\ntls\n",
	} {
		if !strings.Contains(out, want) || strings.Contains(out, "c2hvcnQ") {
			t.Errorf("init --encrypt and config validate: want %q, and no line of the key file, in\n%s", want, out)
		}
	}
}
