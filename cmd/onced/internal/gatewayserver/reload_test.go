package gatewayserver

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/oncedtest"
)

// startReloadableGateway returns a gateway whose API token lacks the namespaces default and forbidden,
// and a function that reloads it with other routes.
func startReloadableGateway(t *testing.T, service http.HandlerFunc, routes string) (*runningGateway, func(string) ReloadResult) {
	cluster := oncedtest.New(t)
	c := startBackendsAndLoadConfig(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if filepath.Base(r.URL.Path) == "broken" {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, `{"status":401,"code":"unauthorized","applied":"no"}`)
			return
		}
		if name := filepath.Base(r.URL.Path); name != "default" && name != "forbidden" {
			cluster.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `{"status":403,"code":"forbidden","applied":"no"}`)
	}), service, routes)

	dir, err := os.MkdirTemp("", "onced") // the name of a test is too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	c.reloadSocket = filepath.Join(dir, "reload")
	c.source.Values["reload-socket"] = c.reloadSocket
	first, _ := os.ReadFile(c.source.File)

	return startGateway(t, c), func(next string) ReloadResult {
		if err := os.WriteFile(c.source.File, []byte(strings.TrimSuffix(string(first), routes)+next), 0o600); err != nil {
			t.Fatal(err)
		}
		result, err := Reload(t.Context(), c.reloadSocket)
		if err != nil {
			t.Fatal(err)
		}
		return result
	}
}

func routeInNamespace(path, namespace string) string {
	return fmt.Sprintf("[[routes]]\npath = %q\nnamespace = %q\n", path, namespace)
}

const passTheRest = "[[routes]]\npath = '/*'\nmethods = []\n"

func TestReloadThatMovesKeysIsRefusedAndRunsNothingTwice(t *testing.T) {
	t.Parallel()
	var charges atomic.Int64
	g, reload := startReloadableGateway(t, func(http.ResponseWriter, *http.Request) { charges.Add(1) }, passTheRest)
	payments := routeInNamespace("/pay/*", "shop")
	const again = "retries of earlier requests could run again: "

	for _, step := range []struct {
		routes, refusal, warning string
		charges                  int64
	}{
		{payments, "", "", 1},
		{routeInNamespace("/pay/sepa", "other") + payments, again + "route /pay/sepa takes requests from /pay/*: namespace", "", 1},
		{payments + "key-mode = '/mode'\n", again + "route /pay/*: key-mode", "", 1},
		{payments + "key-mode = '/mode'\n", again, "", 1},
		{payments + routeInNamespace("/refund", "forbidden"), "the cluster refuses the API token: namespace forbidden", "", 1},
		{payments, "", "", 1},
		{"", again + "route /* takes requests from /pay/*: with methods = [], requests pass unguarded", "", 1},
		{payments + "mode = 'observe'\n", "", "mode changes to observe", 2},
	} {
		got := reload(step.routes + passTheRest)
		if !strings.HasPrefix(got.Refusal, step.refusal) || (got.Refusal == "") != (step.refusal == "") ||
			!strings.Contains(got.Warning, step.warning) || !g.logContains(step.warning) {
			t.Errorf("reload of %q = %+v, want the refusal %q and the warning %q", step.routes, got, step.refusal, step.warning)
		}
		if status := g.postAndGetStatus("/pay/sepa"); status != 200 || charges.Load() != step.charges {
			t.Errorf("after a reload of %q: status %d and %d charges, want 200 and %d", step.routes, status, charges.Load(), step.charges)
		}
		if want := fmt.Sprintf("\nonced_gateway_reload_refused %d\n", min(1, len(step.refusal))); !strings.Contains(g.fetchMetrics(), want) {
			t.Errorf("after a reload of %q, the metrics lack %q", step.routes, want)
		}
	}
	if !g.logContains("namespace=shop key=header:Idempotency-Key") {
		t.Error("the log does not name the route's namespace and key")
	}
}

func TestReloadSaysThatTheClusterHasNotCheckedIt(t *testing.T) {
	t.Parallel()
	_, reload := startReloadableGateway(t, http.NotFound, passTheRest)
	if got := reload(routeInNamespace("/pay", "broken")); got.Refusal != "" || !strings.Contains(got.Warning, "not checked") {
		t.Errorf("reload = %+v, want only a warning", got)
	}
}

func TestReadinessNamesARefusedAPITokenAndIgnoresRoutesThatGuardNothing(t *testing.T) {
	t.Parallel()
	for namespace, want := range map[string]string{"shop": "ok", "forbidden": "the cluster refuses the API token"} {
		g, _ := startReloadableGateway(t, http.NotFound, routeInNamespace("/pay", namespace)+passTheRest)
		res, err := http.Get("http://" + g.admin + "/readyz")
		if err != nil {
			t.Fatal(err)
		}
		got, _ := io.ReadAll(res.Body)
		res.Body.Close()
		if !strings.HasPrefix(string(got), want) || g.logContains("does not respond") {
			t.Errorf("with the namespace %s: /readyz says %q, want %q, and no outage in the log", namespace, got, want)
		}
	}
}
