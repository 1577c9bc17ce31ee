package gatewayserver

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/oncedtest"
)

func TestHost_WarnsIfPreserveHostIsUnset(t *testing.T) {
	t.Parallel()
	const routes = "[[routes]]\npath = '/pay'\npreserve-host = true\n[[routes]]\npath = '/*'\nmethods = []\n"
	for settings, warned := range map[string]string{
		"":                                       "/*",
		"preserve-host = true":                   "",
		"preserve-host = false":                  "",
		routes:                                   "/*",
		"preserve-host = false\n" + routes:       "",
		"preset = 'webhook'\nkey = ['body:/id']": "",
	} {
		g := startGateway(t, startBackendsAndLoadConfig(t, oncedtest.New(t),
			func(http.ResponseWriter, *http.Request) {}, "namespace = 'default'\n"+settings))
		if g.logContains("preserve-host is not set") != (warned != "") || warned != "" && !g.logContains("routes="+warned+" ") {
			t.Errorf("%q: want a warning of %q:\n%s", settings, warned, &g.log)
		}
		g.stop()
	}
}

func TestHost_ReloadWarnsOnlyIfTheRoutesChange(t *testing.T) {
	var log strings.Builder
	g := &gatewayProcess{logger: slog.New(slog.NewTextHandler(&log, nil))}
	for _, paths := range [][]string{{"/a"}, {"/a"}, {"/a", "/b"}, nil} {
		g.warnIfPreserveHostUnset(paths)
	}
	if n := strings.Count(log.String(), "level=WARN"); n != 2 {
		t.Errorf("the reloads logged %d warnings about preserve-host, want 2, one for each new set of routes:\n%s",
			n, &log)
	}
}
