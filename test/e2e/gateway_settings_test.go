package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// SIGHUP: other rules from then on; a bad file is refused with line and reason,
// and the old rules stay.
func TestGatewayReloadsOnSIGHUPAndRefusesBadFiles(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)
	base := nodetest.FreePortBlock(t)
	ledger := filepath.Join(t.TempDir(), "ledger")
	startFakeExchange(t, ledger, nodetest.Address(base+20))

	file := filepath.Join(t.TempDir(), "gateway.toml")
	write := func(text string) {
		t.Helper()
		text = fmt.Sprintf("listen = %q\nadmin-listen = %q\nendpoints = [%q]\nupstream = %q\n",
			nodetest.Address(base), nodetest.Address(base+1),
			"http://"+nodetest.Address(n.port[0]), "http://"+nodetest.Address(base+20)) + text
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	write("[[routes]]\npath = \"/a\"\n")
	p := nodetest.Start(t, "gateway", "--config", file, "--namespace", "default")
	p.WaitForLine("gateway on")
	p.AssertCoarseTimers()

	status := func(path string) int {
		req, _ := http.NewRequest("POST", "http://"+nodetest.Address(base)+path, strings.NewReader("{}"))
		res, err := n.http.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		return res.StatusCode
	}
	hup := func(log string) {
		t.Helper()
		p.Signal(syscall.SIGHUP)
		nodetest.Eventually(t, "the log says: "+log, func() bool { return strings.Contains(p.Stderr.String(), log) })
	}

	if a, b := status("/a"), status("/b"); a != 400 || b != 404 { // no key; no route
		t.Fatalf("before the reload: /a = %d, /b = %d, want 400 (no key) and 404 (no route)", a, b)
	}

	const kept = "[[routes]]\npath = \"/a\"\n[[routes]]\npath = \"/b\"\n"
	write(kept)
	hup("reloaded")
	if a, b := status("/a"), status("/b"); a != 400 || b != 400 {
		t.Errorf("after the reload: /a = %d, /b = %d, want 400 (no key) for both", a, b)
	}

	for bad, reason := range map[string]string{
		"[[routes]]\npath = \"/c\"\nmetods = [\"POST\"]\n":                          `line 7: unknown key \"routes.metods\"`,
		"[[routes]]\npath = \"/c\"\n\n[[routes]]\npath = \"/d\"\nwait = \"soon\"\n": `line 10: \"soon\" is not a duration`,
		"[[routes]]\npath = \"/c\"\n\n[[routes]]\npath = \"/c\"\n":                  "line 8: path /c: another rule has it already",
		"[[routes]]\npath = \"/c\"\npath = \"/d\"\n":                                "line 7: ",
		"[[routes]]\npath = \"/c\"\n":                                               "route /b: requests that it guarded match no route",
		kept + "[[routes]]\npath = \"/c\"\nnamespace = \"nowhere\"\n":               "onced ns set nowhere",
	} {
		write(bad)
		before := strings.Count(p.Stderr.String(), "reload refused, the old rules stay")
		p.Signal(syscall.SIGHUP)
		nodetest.Eventually(t, "the bad file is refused", func() bool {
			return strings.Count(p.Stderr.String(), "reload refused, the old rules stay") > before
		})
		if log := p.Stderr.String(); !strings.Contains(log, reason) {
			t.Errorf("refused reload: want the reason %q in the log:\n%s", reason, log)
		}
		if b, c := status("/b"), status("/c"); b != 400 || c != 404 {
			t.Errorf("after a refused reload: /b = %d, /c = %d, want 400 and 404 by the old rules", b, c)
		}
	}

	p.Signal(syscall.SIGTERM)
	if code := p.WaitForExit(); code != 0 {
		t.Errorf("gateway after SIGTERM: exit code = %d, want 0", code)
	}
	if len(countFillsByKey(t, ledger)) != 0 {
		t.Error("a request without a key or a route reached the exchange")
	}
}

// A start that cannot work is refused with the command or the flag that fixes it.
func TestGatewayRefusesToStartWithBadSettings(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)
	n.setPolicy("strictly", `{"onDuplicate":"reject"}`)
	n.setPolicy("trades", `{"preset":"gateway"}`)
	endpoint := "http://" + nodetest.Address(n.port[0])
	for want, args := range map[string][]string{
		"--upstream is required":                      {},
		"add --namespace default":                     {"--upstream", "http://127.0.0.1:1"},
		"add --preserve-host=false":                   {"--upstream", "http://localhost.:1", "--namespace", "default"},
		"onced ns set strictly --on-duplicate replay": {"--upstream", "http://127.0.0.1:1", "--namespace", "strictly"},
		"onced ns set trades --preset strict":         {"--upstream", "http://127.0.0.1:1", "--namespace", "trades"},
		"onced ns set nowhere":                        {"--upstream", "http://127.0.0.1:1", "--namespace", "nowhere"},
		"--key":                                       {"--upstream", "http://127.0.0.1:1", "--key", "cookie:x"},
		"--soft-fail":                                 {"--upstream", "http://127.0.0.1:1", "--soft-fail", "success"},
		"--on-duplicate":                              {"--upstream", "http://127.0.0.1:1", "--on-duplicate", "maybe"},
		"--upstream:":                                 {"--upstream", "127.0.0.1:1"},
		"--token-file":                                {"--upstream", "http://127.0.0.1:1", "--namespace", "default", "--token-file", "/no/such/file"},
		"--listen":                                    {"--upstream", "http://127.0.0.1:1", "--namespace", "default", "--listen", nodetest.Address(n.port[0])},
	} {
		p := nodetest.Start(t, append([]string{"gateway", "--endpoints", endpoint}, args...)...)
		if code := p.WaitForExit(); code != 78 || !strings.Contains(p.Stderr.String(), want) {
			t.Errorf("gateway %v: exit %d, %s, want exit 78 and %q", args, code, p.Stderr.String(), want)
		}
	}
}

func TestConfigValidateComparesAFileWithTheOneThatItReplaces(t *testing.T) {
	t.Parallel()
	file := func(text string) string {
		name := filepath.Join(t.TempDir(), "gateway.toml")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	const pay = "[[routes]]\npath = '/pay'\n"
	next := file("token-file = 'only-on-the-gateway'\n" + pay)

	for _, c := range []struct {
		old, says string
		code      int
	}{
		{file(pay + "namespace = 'shop'"), "ok: gateway", 0},
		{file("namespace = 'checkout'\n" + pay), "--namespace or ONCED_NAMESPACE overrides both", 0},
		{file(pay + "namespace = 'checkout'"), "route /pay: namespace changes from checkout to shop", 78},
		{file(pay + "[[routes]]\npath = '/hook'\npreset = 'standard-webhook'\nsecret-file = 'deleted'"), "route /hook: requests that it guarded", 78},
		{file("namspace = 'a'"), "--against ", 78},
		{file(""), "has no settings", 78},
		{"", "names no file", 78},
		{file("endpoints = ['http://127.0.0.1:1']\n" + pay), "all endpoints change", 78},
	} {
		p := nodetest.Start(t, "config", "validate", "--config", next, "--against", c.old, "--namespace", "shop", "--upstream", "http://127.0.0.1:1")
		if code, said := p.WaitForExit(), p.Stdout.String()+p.Stderr.String(); code != c.code || !strings.Contains(said, c.says) {
			t.Errorf("exit code %d with %q, want %d with %q", code, said, c.code, c.says)
		}
	}
}
