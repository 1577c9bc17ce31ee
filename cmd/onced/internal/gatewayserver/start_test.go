package gatewayserver

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

// gatewayHost has what lasts from one start of a gateway to the next.
type gatewayHost struct {
	t                  *testing.T
	stateDir, settings string
	charges            atomic.Int64
	refusesToken       atomic.Bool
	running            *runningGateway
	source             Source
}

const (
	payInShop  = "namespace = 'shop'\n[[routes]]\npath = '/pay'\n" + passTheRest
	payInOther = "namespace = 'other'\n[[routes]]\npath = '/pay'\n" + passTheRest
	payAndTip  = "namespace = 'shop'\n[[routes]]\npath = '/pay'\n[[routes]]\npath = '/tip'\n" + passTheRest
	payIsLost  = "namespace = 'shop'\n[[routes]]\npath = '/pya'\n" + passTheRest
)

// newGatewayHost has a cluster that refuses the namespace forbidden.
func newGatewayHost(t *testing.T) *gatewayHost {
	t.Parallel()
	dir, err := os.MkdirTemp("", "onced") // the name of a test is too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	h := &gatewayHost{t: t, stateDir: filepath.Join(dir, "state")}

	cluster := oncedtest.New(t)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, code := http.StatusUnauthorized, "unauthorized"
		if strings.Contains(r.URL.Path, "/forbidden") {
			status, code = http.StatusForbidden, "forbidden"
		} else if !h.refusesToken.Load() {
			cluster.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"status":%d,"code":%q,"applied":"no"}`, status, code)
	}))
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { h.charges.Add(1) }))
	t.Cleanup(node.Close)
	t.Cleanup(service.Close)
	h.settings = fmt.Sprintf("endpoints = [%q]\nupstream = %q\n", node.URL, service.URL)
	return h
}

func (h *gatewayHost) prepareStart(file string, flags ...string) {
	if h.running != nil {
		h.running.stop()
		_ = h.running.waitForExit()
	}
	flags = slices.Concat(flags, []string{StateDirFlag, h.stateDir, "reload-socket", h.stateDir + ".sock"})
	h.source = writeConfigSource(h.t, h.settings+file, flags...)
	if file == "" {
		os.Remove(h.source.File)
	}
}

// restart starts the gateway with a file, or with a missing one for "".
func (h *gatewayHost) restart(file string, flags ...string) *runningGateway {
	h.prepareStart(file, flags...)
	h.running = runGateway(h.t, func(ctx context.Context, hooks StartHooks) error { return Run(ctx, h.source, hooks) })
	return h.running
}

// failToStart returns the error and its hint.
func (h *gatewayHost) failToStart(source Source) string {
	ctx, stop := context.WithCancel(h.t.Context())
	defer stop()
	err := Run(ctx, source, StartHooks{
		WaitsForFile: func(error) {}, Started: func(string) { stop() }, Refused: func(error) {},
		Prepare: func(*Config) *slog.Logger { return slog.New(slog.DiscardHandler) },
	})
	if err == nil {
		h.t.Fatal("the gateway has started")
	}
	return err.Error() + "\n" + hintOf(err)
}

func (h *gatewayHost) reload(file string) ReloadResult {
	if err := os.WriteFile(h.source.File, []byte(h.settings+file), 0o600); err != nil {
		h.t.Fatal(err)
	}
	result, err := Reload(h.t.Context(), h.stateDir+".sock")
	if err != nil {
		h.t.Fatal(err)
	}
	return result
}

// wantPayment sends the one order of a path, and wants the charges of all orders, and why the file is refused, or "".
func (h *gatewayHost) wantPayment(path string, charges int64, refusal string) {
	h.t.Helper()
	if status := h.running.postAndGetStatus(path); status != 200 || h.charges.Load() != charges {
		h.t.Fatalf("status %d and %d charges, want 200 and %d", status, h.charges.Load(), charges)
	}
	metric := fmt.Sprintf("\nonced_gateway_reload_refused %d\n", min(1, len(refusal)))
	if !strings.Contains(h.running.fetchMetrics(), metric) || !h.running.logContains(refusal) {
		h.t.Fatalf("want the metric %q, and %q in the log:\n%s", metric, refusal, h.running.readLog())
	}
}

func (h *gatewayHost) acceptedCopies() []string {
	names, _ := filepath.Glob(h.stateDir + "/accepted-*")
	return names
}

func findPermit(t *testing.T, text string) []string {
	t.Helper()
	m := regexp.MustCompile(`--allow-route-changes=(\w+)`).FindStringSubmatch(text)
	if m == nil {
		t.Fatalf("the flag is not named in: %s", text)
	}
	return []string{AllowRouteChangesFlag, m[1]}
}

func TestRun_ServesTheAcceptedFileInPlaceOfARefusedOne(t *testing.T) {
	h := newGatewayHost(t)
	h.restart(payInShop)
	h.wantPayment("/pay", 1, "")

	for _, c := range []struct {
		file, refusal string
		flags         []string
	}{
		{file: payInOther, refusal: "namespace changes from shop to other"},
		{file: payIsLost, refusal: "requests pass unguarded"},
		{file: payInShop, flags: []string{"key", "query:k"}, refusal: "key changes"},
		{file: payInShop, flags: []string{"namespace", "other"}, refusal: "namespace changes"},
		{file: "", refusal: "no such file"},
		{file: "[[routes", refusal: "line 3"},
		{file: "[[routes]]\npath = '/pay'\n", refusal: "namespace is missing"},
		{file: "probe-token-file = 'missing'\n" + payInShop, refusal: "--probe-token-file"},
		{file: "tls-dir = 'missing'\n" + payInShop, refusal: "--tls-dir"},
		{file: payInShop + routeInNamespace("/tip", "forbidden"), refusal: "refuses the API token"},
	} {
		h.restart(c.file, c.flags...)
		h.wantPayment("/pay", 1, c.refusal)
	}

	if result := h.reload(payAndTip); result.Refusal != "" {
		t.Fatal("the corrected file is refused:", result.Refusal)
	}
	h.wantPayment("/tip", 2, "")
	h.restart(payInShop)
	h.wantPayment("/tip", 2, "takes requests from /tip")

	copies := h.acceptedCopies()
	if info, err := os.Stat(copies[0]); len(copies) != 1 || err != nil || info.Mode() != 0o600 {
		t.Errorf("the state directory has %q (%v), want one private file", copies, err)
	}
}

func TestRun_ComparesWithTheFlagsOfTheAcceptedStart(t *testing.T) {
	h := newGatewayHost(t)
	h.restart(payInOther, "namespace", "shop")
	h.wantPayment("/pay", 1, "")
	h.restart(payInOther)
	h.wantPayment("/pay", 1, "namespace changes from shop to other")

	// The reload has the flags of this start, and not those of the accepted file that is served.
	file := routeInNamespace("/pay", "shop") + "[[routes]]\npath = '/tip'\n" + passTheRest
	h.reload("namespace = 'other'\n" + file)
	h.wantPayment("/tip", 2, "")
	h.restart("namespace = 'shop'\n" + file)
	h.wantPayment("/tip", 2, "namespace changes from other to shop")
	h.restart(file, "namespace", "other")
	h.wantPayment("/tip", 2, "")
}

func TestRun_DoesNotAcceptSettingsThatAReloadHasNotApplied(t *testing.T) {
	h := newGatewayHost(t)
	h.restart(payInShop)
	const file = "tls-dir = 'missing'\n" + payAndTip
	h.reload(file)
	h.wantPayment("/tip", 1, "")
	h.restart(file)
	h.wantPayment("/tip", 1, "--tls-dir")
}

func TestRun_TheFlagAcceptsOneFileOnce(t *testing.T) {
	h := newGatewayHost(t)
	h.restart(payInShop)
	h.wantPayment("/pay", 1, "")
	permit := findPermit(t, h.reload(payInOther).Hint)

	h.restart(payIsLost, permit...)
	h.wantPayment("/pay", 1, "pass unguarded")
	if !h.restart(payInOther, permit...).logContains("may run again: route /pay: namespace changes") {
		t.Error("the log does not name the change that was allowed")
	}
	h.wantPayment("/pay", 2, "")
	h.restart(payInOther)
	h.wantPayment("/pay", 2, "")

	back := findPermit(t, h.restart(payInShop, permit...).readLog())
	h.restart(payInShop, back...)
	h.wantPayment("/pay", 2, "")
	h.restart(payInOther, permit...)
	h.wantPayment("/pay", 2, "namespace changes from shop to other")
}

func TestRun_AcceptsAFileOnlyOnceItIsReady(t *testing.T) {
	h := newGatewayHost(t)
	h.restart(strings.ReplaceAll(payInShop, "shop", "forbidden"))
	h.refusesToken.Store(true)
	res, err := http.Get("http://" + h.restart(payInOther).admin + "/readyz")
	if err != nil || res.Body.Close() != nil || res.StatusCode != http.StatusServiceUnavailable {
		t.Fatalf("/readyz = %v, %v; want 503", res, err)
	}
	if result := h.reload(payInShop); result.Refusal != "" || h.acceptedCopies() != nil {
		t.Fatalf("before the gateway was ready: reload = %+v, accepted = %q; want no refusal and no file", result, h.acceptedCopies())
	}

	h.refusesToken.Store(false)
	nodetest.Eventually(t, "the file is accepted", func() bool { return h.acceptedCopies() != nil })
	h.wantPayment("/pay", 1, "")
	h.restart(payInOther)
	h.wantPayment("/pay", 1, "namespace changes from shop to other")
}

func TestRun_WithoutAStateDirectoryAReloadComparesBeforeTheGatewayIsReady(t *testing.T) {
	h := newGatewayHost(t)
	h.refusesToken.Store(true)
	h.prepareStart(payInShop)
	h.source.Values[StateDirFlag] = ""
	runGateway(t, func(ctx context.Context, hooks StartHooks) error { return Run(ctx, h.source, hooks) })
	if result := h.reload(payInOther); !strings.Contains(result.Refusal, "namespace changes") || !strings.Contains(result.Hint, restartHint) {
		t.Errorf("reload = %+v, want a refusal that advises a restart", result)
	}
}

func TestAccept_IgnoresACheckThatAReloadHasOvertaken(t *testing.T) {
	t.Parallel()
	k, logger := &acceptedFileKeeper{dir: t.TempDir()}, slog.New(slog.DiscardHandler)
	_ = k.setServed(configSnapshot{Text: "first"}, false, logger)
	_, checked := k.current()
	_ = k.setServed(configSnapshot{Text: "second"}, false, logger)
	_ = k.accept(checked, logger)
	accepted, pending := k.current()
	if accepted != nil || pending == nil || pending.Text != "second" {
		t.Fatalf("accepted = %+v, pending = %+v; want only the second file, pending", accepted, pending)
	}

	_ = k.accept(pending, logger)
	if accepted, pending = k.current(); accepted == nil || accepted.Text != "second" || pending != nil {
		t.Errorf("accepted = %+v, pending = %+v; want only the second file, accepted", accepted, pending)
	}
}

func TestCompareWithAccepted_NeedsItsSettingsButNotItsSecrets(t *testing.T) {
	t.Parallel()
	const upstream = "upstream = 'http://127.0.0.1:1'\n"
	c, err := loadConfigText(t, upstream)
	if err != nil {
		t.Fatal(err)
	}
	for added, want := range map[string]string{
		"of-a-later-release = true":                              "cannot be compared",
		"probe = '/by-key/{key}'\nprobe-header-file = 'deleted'": "",
	} {
		got := c.compareWithAccepted(&acceptedFile{configSnapshot: configSnapshot{Text: upstream + added}}).unsafe
		if (got == nil) != (want == "") || !strings.Contains(fmt.Sprint(got), want) {
			t.Errorf("with an accepted file that has %q: unsafe changes = %q, want %q", added, got, want)
		}
	}
}

func TestRun_AReloadKeepsTheKeysOfAGatewayThatWorksInPart(t *testing.T) {
	h := newGatewayHost(t)
	tip := routeInNamespace("/tip", "forbidden")
	h.restart(payInShop + tip)
	h.wantPayment("/pay", 1, "")
	nodetest.Eventually(t, "the request is counted", func() bool {
		return strings.Contains(h.running.fetchMetrics(), "onced_gateway_upstream_seconds_count")
	})
	if _, err := os.Stat(filepath.Join(h.stateDir, UnacceptedUseMark)); err != nil {
		t.Errorf("onced install could not tell that the file has served: %v", err)
	}
	h.reload(payInOther + tip)
	h.wantPayment("/pay", 1, "namespace changes from shop to other")
}

func TestRun_WithADamagedCopyStartsOnlyTheSameFileOrAnAllowedOne(t *testing.T) {
	h := newGatewayHost(t)
	h.restart(payInShop)
	h.wantPayment("/pay", 1, "")
	damage := func() {
		name := h.acceptedCopies()[0]
		content, _ := os.ReadFile(name)
		if err := os.WriteFile(name, []byte(strings.ReplaceAll(string(content), "'/pay'", "'/pbx'")), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	damage()
	h.restart(payInShop)
	h.wantPayment("/pay", 1, "")
	h.restart(payInOther)
	h.wantPayment("/pay", 1, "namespace changes")

	damage()
	h.prepareStart(payInOther)
	refusal := h.failToStart(h.source)
	if !strings.Contains(refusal, "is damaged") || strings.Contains(refusal, "either") {
		t.Errorf("the refusal %q does not name the damage", refusal)
	}
	h.restart(payInOther, findPermit(t, refusal)...)
	h.wantPayment("/pay", 2, "")
}

func TestRun_ServesOnlyTheAcceptedFileWhileNoCopyCanBeSaved(t *testing.T) {
	h := newGatewayHost(t)
	h.restart(payInShop)
	h.wantPayment("/pay", 1, "")
	permit := findPermit(t, h.reload(payInOther).Hint)
	blocker := filepath.Join(h.stateDir, acceptedFileDraft)
	if err := os.MkdirAll(filepath.Join(blocker, "content"), 0o700); err != nil {
		t.Fatal(err)
	}

	h.restart(payInOther, permit...)
	h.wantPayment("/pay", 1, "could not be saved")
	if result := h.reload(payAndTip); !strings.Contains(result.Refusal, "could not be saved") {
		t.Fatalf("reload = %+v, want a refusal, because a later start would not know the new route", result)
	}
	h.restart(payInShop)
	h.wantPayment("/pay", 1, "")

	os.RemoveAll(blocker)
	h.reload(payAndTip)
	h.wantPayment("/tip", 2, "")
	h.restart(payInShop)
	h.wantPayment("/tip", 2, "takes requests from /tip")
}

func TestRun_EndsIfItCanServeNeitherFile(t *testing.T) {
	h := newGatewayHost(t)
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	h.restart(fmt.Sprintf("probe-token-file = %q\n%s", token, payInShop))
	if refusal := h.failToStart(h.source); !strings.Contains(refusal, "another gateway uses") {
		t.Errorf("a second gateway with the same state directory: %s", refusal)
	}

	h.prepareStart(payInOther)
	os.Remove(token)
	if refusal := h.failToStart(h.source); !strings.Contains(refusal, "namespace changes") || !strings.Contains(refusal, token) {
		t.Errorf("the refusal %q does not give both causes", refusal)
	}
}

// The file in testdata was written by the first release with a state directory. Never write it again.
func TestReadAcceptedFile_OpensTheStoredFormat(t *testing.T) {
	t.Parallel()
	f, err := readAcceptedFile("testdata/state")
	if err != nil || f == nil || f.damage != nil {
		t.Fatalf("readAcceptedFile = %+v, %v", f, err)
	}
	c, err := Load(f.source(writeConfigSource(t, ""), f.path))
	if err != nil || c.rules[0].Path != "/pay" || c.rules[0].Namespace != "shop" || c.listen != "127.0.0.1:4780" {
		t.Errorf("Load = %+v, %v; want /pay in the namespace of the stored flag", c, err)
	}
}
