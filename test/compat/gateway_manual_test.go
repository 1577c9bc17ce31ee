package compat

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

var (
	tomlBlock   = regexp.MustCompile("(?s)```toml\n(.*?)```")
	gatewayLine = regexp.MustCompile(`(?m)^(\[\[routes|upstream)`)
	// siteLine matches the settings that name a machine or its files, and the one under which nothing has a key.
	siteLine  = regexp.MustCompile(`(?m)^([a-z-]*(listen|-file|-cert|-dir)|endpoints|upstreams?|upstream-ready|mode) = .*`)
	routeLine = regexp.MustCompile(`(?m)^path = "(.*?)".*\n(?:query = "(.*)")?`)
)

// gatewayFilesInManual returns the gateway files that a source tree prints or has as examples.
func gatewayFilesInManual(t *testing.T, source string) (files []string) {
	err := filepath.WalkDir(filepath.Join(source, "docs"), func(name string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(name, ".md") {
			for _, block := range tomlBlock.FindAllStringSubmatch(string(must(os.ReadFile(name))(t)), -1) {
				if gatewayLine.MatchString(block[1]) {
					files = append(files, block[1])
				}
			}
		}
		return err
	})
	if err != nil || len(files) < 10 {
		t.Fatalf("the manual has %d gateway files (error %v), want at least 10", len(files), err)
	}
	for _, name := range must(filepath.Glob(filepath.Join(source, "examples", "*.toml")))(t) {
		files = append(files, string(must(os.ReadFile(name))(t)))
	}
	return files
}

// postWithEveryKey sends a request that has a key in each place that the manuals name.
func postWithEveryKey(t *testing.T, url, id string) (status int) {
	body := strings.ReplaceAll(`{"id":"event-ID","order":"order-ID","csrfmiddlewaretoken":"form-ID","notificationItems":`+
		`[{"NotificationRequestItem":{"eventCode":"A:B","pspReference":"ID","success":"true"}}]}`, "ID", id)
	now, mac := time.Now().Unix(), hmac.New(sha256.New, []byte(adminToken))
	fmt.Fprintf(mac, "%d.%s", now, body)

	req := must(http.NewRequest("POST", url, strings.NewReader(body)))(t)
	req.Header = http.Header{
		"Content-Type": {"application/json"}, "Idempotency-Key": {"header-" + id}, "Authorization": {"Bearer customer-1"},
		"Stripe-Signature": {fmt.Sprintf("t=%d,v1=%x", now, mac.Sum(nil))},
	}
	res := must(http.DefaultClient.Do(req))(t)
	res.Body.Close()
	return res.StatusCode
}

// The keys that a release's gateway has stored are data, so the soak also builds earlier releases.
func TestGatewayFilesOfReleasedManualsKeepTheirKeys(t *testing.T) {
	wanted := func(r release) bool { return nodetest.ShortOrLong(r == newestRelease(), r.isAtLeast("0.6.0")) }
	forEachRelease(t, wanted, func(t *testing.T, r release) {
		released := r.buildOnced(t)
		for i, text := range gatewayFilesInManual(t, filepath.Join(filepath.Dir(released), "source")) {
			t.Run(fmt.Sprint(i), func(t *testing.T) {
				assertLoadsWithTheAdvisedLines(t, text)
				retryEachRouteInThisVersion(t, released, text)
			})
		}
	})
}

// assertLoadsWithTheAdvisedLines checks that a file with its own upstreams loads, or needs only the lines
// that its refusal gives for keeping its behaviour.
func assertLoadsWithTheAdvisedLines(t *testing.T, text string) {
	if !regexp.MustCompile(`(?m)^upstreams? =`).MatchString(strings.Split(text, "[[routes]]")[0]) {
		text = "upstream = 'http://127.0.0.1:1'\n" + text
	}
	validate := func(text string) (refusal string) {
		name := filepath.Join(t.TempDir(), "gateway.toml")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		check := nodetest.Start(t, "config", "validate", "--config", name, "--against", name) // so its secrets need not exist
		if check.WaitForExit() == 0 {
			return ""
		}
		return check.Stderr.String()
	}

	refusal, added := validate(text), ""
	if refusal == "" {
		return
	}
	for _, line := range []string{`namespace = "default"`, "preserve-host = false"} {
		if strings.Contains(refusal, line) {
			added += line + "\n"
		}
	}
	if again := validate(added + text); again != "" {
		t.Errorf("the file is refused with %s\nand after adding %q with %s\n%s", refusal, added, again, text)
	}
}

// retryEachRouteInThisVersion checks that a retry fares in this version as it does in the release.
func retryEachRouteInThisVersion(t *testing.T, released, text string) {
	var effects atomic.Int64
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			effects.Add(1)
		}
		fmt.Fprint(w, `{"id":7,"state":"paid","type":"order","data":{"addPaymentToOrder":{"state":"PaymentSettled"}}}`)
	}))
	t.Cleanup(service.Close)
	cluster := oncedtest.New(t)
	for _, namespace := range []string{"stripe", "stripe-new", "adyen"} {
		cluster.KeepForever(namespace)
	}
	node := httptest.NewServer(cluster)
	t.Cleanup(node.Close)

	flags := []string{"gateway", "--upstream", service.URL, "--endpoints", node.URL}
	addFile := func(flag, text string) {
		name := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		flags = append(flags, flag, name)
	}
	settings := siteLine.ReplaceAllString(text, "")
	addFile("--config", settings)
	if strings.Contains(text, "secret-file") {
		addFile("--secret-file", adminToken)
	}
	start := func(program string) string {
		port := nodetest.FreePorts(t, 2)
		p := nodetest.StartProgram(t, program, append(flags, "--listen", nodetest.Address(port), "--admin-listen", nodetest.Address(port+1))...)
		awaitStatusOK(t, p, "http://"+nodetest.Address(port+1)+"/readyz")
		return "http://" + nodetest.Address(port)
	}
	old := start(released)

	// A file without a namespace is refused now, and needs the line that the refusal and the changelog give.
	const keepsKeys = `namespace = "default"`
	config := slices.Index(flags, "--config") + 1
	check := nodetest.Start(t, append([]string{"config", "validate"}, flags[1:]...)...)
	if check.WaitForExit() != 0 && strings.Contains(check.Stderr.String(), keepsKeys) {
		if err := os.WriteFile(flags[config], []byte(keepsKeys+"\n"+settings), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	current := start(nodetest.BuildOnced(t))

	guarded := false
	for i, route := range routeLine.FindAllStringSubmatch(text+"path = \"/*\"\n", -1) {
		id := fmt.Sprintf("%08d", i)
		target := strings.NewReplacer("*", id, "{id}", id).Replace(route[1]) + "?" + route[2]
		send := func(gateway string) [2]int64 {
			return [2]int64{int64(postWithEveryKey(t, gateway+target, id)), effects.Swap(0)}
		}
		first, want, got := send(old), send(old), send(current)
		if got != want {
			t.Errorf("retry of %s: status and effects = %d, and in the release %d, with:\n%s", target, got, want, text)
		}
		guarded = guarded || first[1] == 1 && want[1] == 0
	}
	if !guarded {
		t.Errorf("no request was guarded by:\n%s", text)
	}
}
