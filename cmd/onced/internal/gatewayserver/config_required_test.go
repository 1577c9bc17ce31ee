package gatewayserver

import (
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

// describeRefusal returns the message and the hint of a *ConfigError, or "" for nil.
func describeRefusal(t *testing.T, err error) string {
	t.Helper()
	if err == nil {
		return ""
	}
	refusal, ok := err.(*ConfigError)
	if !ok {
		t.Fatalf("error = %#v, want a *ConfigError", err)
	}
	return refusal.Message + "\n" + refusal.Hint
}

func TestPreserveHostDefaultsToTrueOnlyForAddressesAndLocalhost(t *testing.T) {
	for upstreams, named := range map[string]string{
		"'http://127.0.0.1:8080'": "", "'https://10.0.0.1/base'": "", "'http://[::1]:8080'": "", "'http://[fe80::1%25eth0]'": "",
		"'http://localhost'": "", "'http://LocalHost:8080', 'http://10.0.0.1'": "",
		"'http://shop:8080'": "shop:8080", "'http://shop.localhost'": "shop.localhost", "'http://localhost.example'": "localhost.example",
		"'http://10.0.0.1.example'": "10.0.0.1.example", "'http://10.0.0.1', 'http://b.example'": "b.example",
	} {
		for _, route := range []string{"", "mode = 'observe'", "methods = []", "preset = 'webhook'\nkey = ['body:/id']"} {
			file := "namespace = 'shop'\n[[routes]]\nupstreams = [" + upstreams + "]\n" + route + "\n"
			c, err := loadCompleteConfigText(t, file)
			if named == "" && (err != nil || !c.rules[0].PreserveHost) {
				t.Errorf("loading %q: error %v, want Host preserved", file, err)
			}
			if want := "line 2: preserve-host is missing, and the upstream " + named + " "; named != "" && !strings.Contains(describeRefusal(t, err), want) {
				t.Errorf("loading %q: error = %v, want %q in it", file, err, want)
			}

			for _, value := range []bool{true, false} {
				line := fmt.Sprintln("preserve-host =", value)
				for _, text := range []string{line + file, file + line} {
					if c, err := loadCompleteConfigText(t, text); err != nil || c.rules[0].PreserveHost != value {
						t.Errorf("loading %q: error %v, want the setting applied", text, err)
					}
				}
			}
		}
	}
}

func TestEachRouteThatGuardsNeedsANamespace(t *testing.T) {
	const shop, pay = "namespace = 'shop'\n", "[[routes]]\npath = '/pay'\n"
	for _, c := range []struct{ text, flag, refusedLine string }{
		{"", "", "line 1"},
		{"namespace = ''", "", "line 1"},
		{"mode = 'observe'", "", "line 1"},
		{"preset = 'trading-webhook'", "", "line 1"},
		{pay + shop + "[[routes]]\nmethods = ['PUT']", "", "line 4"},
		{shop + pay + "namespace = ''", "shop", "line 2"},
		{"namespace = 'default'", "", ""},
		{pay, "default", ""},
		{shop + pay, "", ""},
		{pay + shop + passTheRest, "", ""},
	} {
		_, err := loadCompleteConfigText(t, c.text, "upstream", "http://127.0.0.1:1", "namespace", c.flag)
		if got := describeRefusal(t, err); (got == "") != (c.refusedLine == "") || got != "" && !strings.Contains(got, c.refusedLine+": namespace is missing") {
			t.Errorf("loading %q with --namespace %q: error = %v, want a refusal for %q", c.text, c.flag, err, c.refusedLine)
		}
	}
}

func TestNamespaceMayComeFromTheEnvironment(t *testing.T) {
	t.Setenv("ONCED_NAMESPACE", "shop")
	c, err := loadCompleteConfigText(t, "upstream = 'http://127.0.0.1:1'", "namespace", "shop")
	if err == nil {
		_, err = c.Validate(slog.New(slog.DiscardHandler))
	}
	if err != nil {
		t.Errorf("a gateway with ONCED_NAMESPACE is refused: %v", err)
	}
}

func TestMissingSettingsAreAdvisedAsLinesOrAsFlags(t *testing.T) {
	withFile := writeConfigSource(t, "", "upstream", "http://shop.example")
	withoutFile := withFile
	withoutFile.File = ""
	for source, advice := range map[*Source][]string{
		&withFile:    {`add namespace = "default": any other name moves`, "onced ns set NAME", "preserve-host = true,", "preserve-host = false: that also keeps"},
		&withoutFile: {"add --namespace default: any other name moves", "onced ns set NAME", "--preserve-host,", "--preserve-host=false: that also keeps"},
	} {
		_, err := Load(*source)
		for _, want := range advice {
			if got := describeRefusal(t, err); !strings.Contains(got, want) {
				t.Errorf("the refusal lacks %q:\n%s", want, got)
			}
		}
	}
}

func TestReloadRefusesAFileThatLacksARequiredSetting(t *testing.T) {
	t.Parallel()
	pay := routeInNamespace("/pay", "shop")
	g, reload := startReloadableGateway(t, func(http.ResponseWriter, *http.Request) {}, pay)
	for routes, want := range map[string]string{
		pay + "[[routes]]\npath = '/tip'\n":      "namespace is missing",
		pay + "upstream = 'http://localhost.'\n": "preserve-host is missing",
	} {
		if got := reload(routes); !strings.Contains(got.Refusal, want) || got.Hint == "" || g.postAndGetStatus("/pay") != 200 {
			t.Errorf("reload of %q = %+v, want %q with a hint, and the old routes", routes, got, want)
		}
	}
}

func TestFileWithoutRequiredSettingsCanBeReplaced(t *testing.T) {
	const (
		address, name = "upstream = 'http://127.0.0.1:1'\n", "upstream = 'http://shop.example'\n"
		whoami, kept  = "caller = 'whoami:/me#/id'\n", "namespace = 'default'\n"
		atAccounts    = "caller = 'whoami:http://accounts.example/me#/id'\n"
		accounts      = passTheRest + "upstream = 'http://accounts.example'\n"
	)
	for _, c := range []struct{ old, added, want string }{
		{address, kept, ""},
		{address, kept + "preserve-host = true", ""},
		{address, "namespace = 'shop'", "namespace changes from default to shop"},
		{address + whoami + kept, "", ""},
		{address + whoami, kept + "preserve-host = false", ""},
		{address + whoami, kept + "preserve-host = true", "preserve-host changes"},
		{name + whoami, kept + "preserve-host = false", ""},
		{name + whoami, kept + "preserve-host = true", "preserve-host changes"},
		{address + atAccounts + kept, "preserve-host = true", ""},
		{address + kept + "[[routes]]\npath = '/pay'\npreserve-host = true\n" + atAccounts + accounts, "preserve-host = false", ""},
		{address + kept + "[[routes]]\npath = '/pay'\npreserve-host = true\n" + atAccounts + accounts, "preserve-host = true", "route /pay: preserve-host changes"},
	} {
		next, err := loadCompleteConfigText(t, c.old+c.added)
		if err != nil {
			t.Fatal("the new file is refused:", err)
		}
		old := next.source.File + ".old"
		if err := os.WriteFile(old, []byte(c.old), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, got := next.CompareWithFile(old); (got == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("adding %q to %q: refusal = %v, want %q", c.added, c.old, got, c.want)
		}
	}
}

func TestWhoamiGetsTheCallersHostOnlyIfPreserveHostIsSet(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]string{
		"":                      "/me false, /pay true",
		"preserve-host = true":  "/me true, /pay true",
		"preserve-host = false": "/me false, /pay false",
	} {
		seen := make(chan string, 2)
		g := startGateway(t, startBackendsAndLoadConfig(t, oncedtest.New(t), func(w http.ResponseWriter, r *http.Request) {
			seen <- fmt.Sprint(r.URL.Path, " ", r.Host == "shop.example")
			fmt.Fprint(w, `{"id":7}`)
		}, "namespace = 'shop'\ncaller = 'whoami:/me#/id'\n"+setting))

		req, _ := http.NewRequest("POST", "http://"+g.address+"/pay", nil)
		req.Host, req.Header = "shop.example", http.Header{"Idempotency-Key": {"order-0001"}, "Authorization": {"Bearer customer-1"}}
		res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if got := nodetest.Receive(t, seen) + ", " + nodetest.Receive(t, seen); got != want {
			t.Errorf("with %q, the requests had the caller's Host: %s, want %s", setting, got, want)
		}
		g.stop()
	}
}

func TestRouteIsUnguardedOnPurposeOnlyByItsOwnMethods(t *testing.T) {
	t.Parallel()
	g := startGateway(t, startBackendsAndLoadConfig(t, oncedtest.New(t), func(http.ResponseWriter, *http.Request) {},
		"methods = []\n[[routes]]\npath = '/login'\nmethods = []\n[[routes]]\npath = '/pay'\n"))
	defer g.stop()
	if g.postAndGetStatus("/login") != 200 || g.postAndGetStatus("/pay") != 200 {
		t.Fatal("an unguarded request did not get 200")
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if log := g.log.String(); strings.Count(log, "unguarded request") != 1 || !strings.Contains(log, "path=/pay") {
		t.Errorf("got this log, want a warning of /pay alone:\n%s", log)
	}
}
