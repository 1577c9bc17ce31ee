package gatewayserver

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/client"
)

// loadConfigText loads a file with this text. flags are pairs of name and value. It needs
// neither namespace nor preserve-host, so that a test names only the settings that it is about.
func loadConfigText(t *testing.T, text string, flags ...string) (*Config, error) {
	return loadAllowingMissingSettings(writeConfigSource(t, text, flags...))
}

// loadCompleteConfigText loads a file as a start does.
func loadCompleteConfigText(t *testing.T, text string, flags ...string) (*Config, error) {
	return Load(writeConfigSource(t, text, flags...))
}

func writeConfigSource(t *testing.T, text string, flags ...string) Source {
	name := filepath.Join(t.TempDir(), "gateway.toml")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	values := map[string]string{"listen": "127.0.0.1:0", "admin-listen": "127.0.0.1:0", "drain-delay": "0s", "log-level": "info", "log-format": "text"}
	for pair := range slices.Chunk(flags, 2) {
		values[pair[0]] = pair[1]
	}
	return Source{
		File: name, Values: values, Token: client.WithToken,
		IsSet:   func(flag string) bool { return slices.Contains(flags, flag) },
		Nearest: func(string, []string) string { return "" },
	}
}

func TestLoad_RoutesInheritOrOverrideUpstreams(t *testing.T) {
	text := "\ufeff" + strings.ReplaceAll(`upstreams = ["http://a.example", "http://b.example"]
connect-wait = "5s"
upstream-ready = "/ready"
redrive-for = "18h"
[[routes]]
effect-header = "X-Id"
[[routes]]
upstream = "http://c.example"
upstream-idle = "0s"
upstream-ready = ""
redrive-for = "0s"
`, "\n", "\r\n")
	for flag, first := range map[string]string{"": "[http://a.example http://b.example]", "http://d.example": "[http://d.example]"} {
		c, err := loadConfigText(t, text, "upstream", flag)
		if err != nil {
			t.Fatal(err)
		}
		for i, want := range []string{first + " 5s 0s /ready 18h0m0s X-Id\n", "[http://c.example] 5s -1ns  0s \n"} {
			r := c.rules[i]
			if got := fmt.Sprintln(r.Upstreams, r.ConnectWait, r.UpstreamIdle, r.UpstreamReady, r.RedriveFor, r.EffectHeader); got != want {
				t.Errorf("upstream settings of route %d = %q, want %q", i, got, want)
			}
		}
	}
}

func TestLoad_ErrorNamesInvisibleCharactersInTheConfig(t *testing.T) {
	for text, want := range map[string]string{"# a\rttl = '1s'\r": "CR alone", "\r\nttl =\u00a0'1s'\r\n": "no-break space"} {
		if _, err := loadConfigText(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("loading %q: error = %v, want %q in it", text, err, want)
		}
	}
}

func TestLoad_ReadsQueryAndOnOmittedPerRoute(t *testing.T) {
	c, err := loadConfigText(t,
		"upstream = 'http://a.example'\n[[routes]]\nquery = 'v=2'\n[[routes]]\non-omitted = 'replay'\nignore-query = []",
		"on-omitted", "refuse", "ignore-query", "a,b")
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"v=2 [a b] refuse\n", " [] replay\n"} {
		if got := fmt.Sprintln(c.rules[i].Query, c.rules[i].IgnoreQuery, c.rules[i].OnOmitted); got != want {
			t.Errorf("query, ignore-query and on-omitted of route %d = %q, want %q", i, got, want)
		}
	}
}

func TestLoad_RefusesEmptyEndpoints(t *testing.T) {
	for text, flags := range map[string][]string{"endpoints = []": nil, "endpoints = [' ']": nil, "": {"endpoints", ","}} {
		if _, err := loadConfigText(t, "upstream = 'http://a.example'\n"+text, flags...); err == nil || !strings.Contains(err.Error(), "empty") {
			t.Errorf("loading %q with the flags %q: error = %v, want the empty endpoints refused", text, flags, err)
		}
	}
}

func TestLoad_RouteProblemTypeOverridesFlagAndFile(t *testing.T) {
	const file = "upstream = 'http://127.0.0.1:1'\nproblem-type = 'https://top.example/#{code}'\n" +
		"[[routes]]\npath = '/a'\nproblem-type = 'https://a.example/'\n[[routes]]\npath = '/b'\n"
	c, err := loadConfigText(t, file)
	if err != nil || c.rules[0].ProblemType != "https://a.example/" || c.rules[1].ProblemType != "https://top.example/#{code}" {
		t.Fatalf("Load = %+v, %v; want the route's own problem-type for /a, and the file's for /b", c, err)
	}
	c, err = loadConfigText(t, file, "problem-type", "https://flag.example/a,b")
	if err != nil || c.rules[0].ProblemType != "https://a.example/" || c.rules[1].ProblemType != "https://flag.example/a,b" {
		t.Fatalf("Load with --problem-type = %+v, %v; want the route's own for /a, and the flag's for /b", c, err)
	}
}

func TestLoad_RouteKeepSentKeyOverridesTheFlag(t *testing.T) {
	const file = "upstream = 'http://127.0.0.1:1'\n[[routes]]\npath = '/a'\nkeep-sent-key = true\n[[routes]]\npath = '/b'\n"
	c, err := loadConfigText(t, file)
	if err != nil || !*c.rules[0].KeepSentKey || c.rules[1].KeepSentKey != nil {
		t.Fatalf("Load = %+v, %v; want keep-sent-key true for /a, and unset for /b", c, err)
	}
	c, err = loadConfigText(t, file, "keep-sent-key", "false")
	if err != nil || !*c.rules[0].KeepSentKey || *c.rules[1].KeepSentKey {
		t.Fatalf("Load with --keep-sent-key false = %+v, %v; want true for /a, and false for /b", c, err)
	}
	if _, err = loadConfigText(t, file, "keep-sent-key", "no"); err == nil || !strings.Contains(err.Error(), "--keep-sent-key") {
		t.Errorf("--keep-sent-key no: error = %v, want one that names the flag", err)
	}
}

func TestLoad_TypeErrorNamesItsLineAndNoOtherSetting(t *testing.T) {
	for _, text := range []string{"\naccounts = [[]]", "\nlisten = {}", "[[routes]]\nmax-body = []", "\nroutes = 1"} {
		_, err := loadConfigText(t, text)
		if err == nil || !strings.Contains(err.Error(), "line 2: ") || strings.Contains(err.Error(), "keep-sent-key") {
			t.Errorf("loading %q: error = %v, want one that names line 2 and no other key", text, err)
		}
	}
}

func TestLoad_RefusesAValueThatOnlyFitsTheGoType(t *testing.T) {
	for line, want := range map[string]string{
		`ttl = 30`:                    `"30" is not a duration`,
		`connect-wait = 5`:            `"5" is not a duration`,
		`soft-fail-action = 2`:        `"2" is not an action`,
		`record = true`:               `"true": use whole`,
		`preset = "stripe"`:           `"stripe" is not a preset`,
		`ignore = ["/a", "b"]`:        `"b" is not a JSON pointer`,
		`preset = ["stripe-webhook"]`: "a TOML array is not a valid value",
		`mode = ["observe"]`:          "a TOML array is not a valid value",
		`caller = ["header:X-User"]`:  "a TOML array is not a valid value",
		`status = [{}]`:               "a TOML inline table is not a valid value",
		`upstream.host = "a.example"`: "a TOML table is not a valid value",
	} {
		for _, firstLine := range []string{"# above the routes\n", "[[routes]]\n"} {
			_, err := loadConfigText(t, firstLine+line+"\nname = 'pay'\n")
			if err == nil || !strings.Contains(err.Error(), "line 2: "+want) {
				t.Errorf("loading %q: error = %v, want %q for line 2", firstLine+line, err, want)
			}
		}
	}
}

func TestLoad_RefusesAmbiguousAndMisplacedKeys(t *testing.T) {
	for text, want := range map[string]string{
		"[[routes]]\npath = '/a'\n[[Routes]]\npath = '/b'\n": "line 3: Routes and routes are the same key",
		"[[routes]]\nmode = 'enforce'\nMode = 'observe'\n":   "line 3: Mode and mode are the same key",
		"\n[routes]\npath = '/a'\n":                          "line 2: routes is a list",
		"\n[routes.pay]\npath = '/a'\n":                      "line 2: routes is a list",
		"[[routes]]\nlisten = '127.0.0.1:1'\n":               "move it above the routes",
	} {
		_, err := loadConfigText(t, text, "upstream", "http://a.example")
		if refusal, ok := err.(*ConfigError); !ok || !strings.Contains(refusal.Message+refusal.Hint, want) {
			t.Errorf("loading %q: error = %#v, want %q in it", text, err, want)
		}
	}
}

func TestLoad_ReadsKeysInAnyLetterCase(t *testing.T) {
	c, err := loadConfigText(t, "Upstream = 'http://a.example'\n[[Routes]]\nPATH = '/a'\n[[Routes]]\npath = '/b'\n")
	if err != nil || len(c.rules) != 2 || c.rules[0].Path != "/a" {
		t.Errorf("Load = %+v, %v; want the routes /a and /b", c, err)
	}
}

func TestLoad_NamesTheLineOfAnUnquotedDate(t *testing.T) {
	for _, value := range []string{"1979-05-27", "07:32:00", "1979-05-27T07:32:00", "1979-05-27T07:32:00Z", "[1979-05-27]"} {
		for _, o := range options {
			_, err := loadConfigText(t, "# a gateway\n"+o.key+" = "+value+"\n")
			if err == nil || !strings.Contains(err.Error(), "line ") {
				t.Errorf("loading %s = %s: error = %v, want one that names the line", o.key, value, err)
			}
		}
	}
	_, err := loadConfigText(t, "upstream = 'http://a.example'\n[[routes]]\naccounts = 1979-05-27\n")
	if err == nil || !strings.Contains(err.Error(), "line 3: a TOML date") {
		t.Errorf("loading an unquoted date in a route: error = %v, want \"line 3: a TOML date\" in it", err)
	}
}

func TestARouteWithoutMethodsIsDescribedAsNotGuarded(t *testing.T) {
	c, err := loadConfigText(t, "upstream = 'http://a.example'\n[[routes]]\npath = '/pay'\n[[routes]]\npath = '/*'\nmethods = []\n")
	if err != nil {
		t.Fatal(err)
	}
	const want = "/pay -> http://a.example (replay), /* -> http://a.example (not guarded)"
	if got := describeRules(c.rules); got != want {
		t.Errorf("describeRules = %q, want %q", got, want)
	}
}

func TestLoad_MaxRequestBodyFlagSetsTheRouteDefault(t *testing.T) {
	const file = "upstream = 'http://a.example'\nmax-request-body = 5\n[[routes]]\n[[routes]]\nmax-request-body = 7\n"
	c, err := loadConfigText(t, file, "max-request-body", "10485760")
	if err != nil || c.rules[0].MaxRequestBody != 10<<20 || c.rules[1].MaxRequestBody != 7 {
		t.Fatalf("Load with --max-request-body = %+v, %v; want 10 MiB for the first route, and its own 7 for the second",
			c, err)
	}
	for _, bad := range []string{"10MB", "-1", "1.5", "99999999999999999999"} {
		if _, err := loadConfigText(t, file, "max-request-body", bad); err == nil ||
			!strings.Contains(err.Error(), "--max-request-body: \""+bad+"\": use a number of bytes") {
			t.Errorf("--max-request-body %s: error = %v, want one that asks for a number of bytes", bad, err)
		}
	}
}

func TestActionHeaderIsRefusedBesideASettingUntilTheRouteClearsIt(t *testing.T) {
	const route = "upstream = 'http://127.0.0.1:1'\n[[routes]]\npath = '/pay'\naction-header = true\n"
	validate := func(text string) error {
		c, err := loadConfigText(t, text)
		if err == nil {
			_, err = c.Validate(slog.New(slog.DiscardHandler))
		}
		return err
	}

	for setting, cleared := range map[string]string{
		`status = ["409=fail"]`: `status = []`, `soft-fail = ["/ok=false"]`: `soft-fail = []`, `success = ["/ok=true"]`: `success = []`,
		`probe = "/orders/{key}"`: `probe = ""`, `redrive-for = "1h"`: `redrive-for = "0s"`,
		`preset = "trading-webhook"`: `preset = ""`, `preset = "stripe-webhook"`: `preset = ""`, `preset = "webhook"`: `preset = ""`,
	} {
		for where, text := range map[string]string{"in the route": route + setting, "inherited": setting + "\n" + route} {
			if err := validate(text); err == nil || !strings.Contains(err.Error(), "action-header: ") || !strings.HasSuffix(err.Error(), cleared) {
				t.Errorf("%s, %s: error = %v, want a refusal that ends in %s", setting, where, err, cleared)
			}
		}
		if err := validate(setting + "\n" + route + cleared); err != nil {
			t.Errorf("%s is still refused after %s: %v", setting, cleared, err)
		}
	}
}

// The usual advice, "use enforce or observe", would change every key of such a route.
func TestLoad_RefusesAKeyModeInModeAndNamesItsSetting(t *testing.T) {
	for _, line := range []string{"mode = '/mode'", "mode = ''"} {
		for _, place := range []string{"", "[[routes]]\n"} {
			_, err := loadConfigText(t, "upstream = 'http://a.example'\n"+place+line, "mode", "observe")
			if err == nil || !strings.Contains(err.Error(), "key-"+strings.ReplaceAll(line, "'", `"`)) ||
				!strings.Contains(err.Error(), "part of each key") || strings.Contains(err.Error(), "enforce") {
				t.Errorf("the settings %q: error = %v, want only the advice to rename mode to key-mode", place+line, err)
			}
		}
	}
}
