package serve

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

func TestConfigValidateTakesTheFileOfANodeOrAGateway(t *testing.T) {
	t.Parallel()
	unused := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the validation has requested %s, want no request", r.URL)
	}))
	defer unused.Close()
	const gateway = "endpoints = ['URL']\nupstream = 'URL'\nupstream-ready = '/ready'\nnamespace = 'shop'\n"

	for _, c := range []struct {
		text, flags string
		code        int
		says        string
	}{
		{gateway, "", cli.ExitOK, "ok: gateway on 127.0.0.1:4780"},
		{"\ufeff[[Routes]]\r\npath = '/a'\r\nupstream = 'URL'\r\n", "--endpoints URL --namespace shop", cli.ExitOK, "/a -> http"},
		{"log-level = 'warn'", "--upstream URL --endpoints URL --namespace shop", cli.ExitOK, "ok: gateway"},
		{"upstream = 'URL'", "", cli.ExitRefused, `add namespace = "default"`},
		{gateway, "--upstream http://shop.example", cli.ExitRefused, "preserve-host is missing"},
		{gateway, "--upstream http://shop.example --preserve-host=false", cli.ExitOK, "ok: gateway"},
		{gateway + "[[routes]]\nupstream-timout = '1s'", "", cli.ExitRefused, "did you mean: upstream-timeout"},
		{gateway + "[[routes]]\npath = '/a'\n[[routes]]\npath = '/a'", "", cli.ExitRefused, "line 7: path /a"},
		{gateway + "[[routes]", "", cli.ExitRefused, "line 5"},
		{gateway + "token-file = 'missing'", "", cli.ExitRefused, "--token-file"},
		{gateway + "probe-token-file = 'missing'", "", cli.ExitRefused, "--probe-token-file"},
		{gateway + "tls-dir = 'missing'", "", cli.ExitRefused, "--tls-dir missing"},
		{gateway + "data-dir = 'd'", "", cli.ExitRefused, `unknown key "data-dir"`},
		{gateway, "--node-id n1", cli.ExitUsage, "--node-id is no flag of onced gateway"},

		{"data-dir = 'd'", "", cli.ExitOK, "ok: node n1"},
		{"data-dir = 'd'\nlisten = ':1'", "", cli.ExitRefused, `unknown key "listen"`},
		{"data-dir = 'd'", "--listen :1", cli.ExitUsage, "--listen is no flag of onced server"},
		{"", "", cli.ExitRefused, "--data-dir is required"},
	} {
		file := filepath.Join(t.TempDir(), "settings.toml")
		if err := os.WriteFile(file, []byte(strings.ReplaceAll(c.text, "URL", unused.URL)), 0o600); err != nil {
			t.Fatal(err)
		}
		flags := strings.Fields(strings.ReplaceAll(c.flags, "URL", unused.URL))

		got := program.Run(t, nil, "", append([]string{"config", "validate", "--config", file}, flags...)...)
		if got.Code != c.code || !strings.Contains(got.Stdout+got.Stderr, c.says) {
			t.Errorf("validate %q %s: %+v, want exit code %d and %q", c.text, c.flags, got, c.code, c.says)
		}
	}
}
