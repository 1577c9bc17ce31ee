package e2e

import (
	"bytes"
	"crypto/sha256"
	"encoding/json/v2"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// startClusterWithNamespaces starts three secure nodes with the namespaces payments and refunds.
func startClusterWithNamespaces(t testing.TB) *diskCluster {
	c := startSecureCluster(t)
	c.setPolicy("payments", "{}")
	c.setPolicy("refunds", "{}")
	return c
}

// doWithToken makes a call with a token other than the admin's.
func (n *nodesAPI) doWithToken(token string, i int, method, path, text string) *apiResponse {
	return n.do(i, method, path, text, "-", "Authorization", "Authorization", "Bearer "+token)
}

// createToken creates a credential through node i, and returns its API token once all nodes know it.
func (n *nodesAPI) createToken(i int, name, role string, namespaces ...string) string {
	n.t.Helper()
	a := n.requireResponseStatus(201, n.do(i, "POST", "/v1/tokens",
		toJSON(map[string]any{"name": name, "role": role, "namespaces": namespaces})))
	var made struct {
		Secret string `json:"secret"`
	}
	if err := json.Unmarshal(a.raw, &made); err != nil || made.Secret == "" {
		n.t.Fatalf("creating the credential %s: got %s (%v), want its secret", name, a, err)
	}
	nodetest.Eventually(n.t, "all nodes know the token "+name, func() bool {
		for i := range 3 {
			if n.doWithToken(made.Secret, i, "GET", "/v1/namespaces/payments", "").status == 401 {
				return false
			}
		}
		return true
	})
	return made.Secret
}

// A token that is removed while it is in use claims nothing afterwards, at any
// node. No file or response contains the token.
func TestTokenRevokedUnderLoadClaimsNothing(t *testing.T) {
	c := startClusterWithNamespaces(t)
	token := c.createToken(1, "gateway", "write", "payments")
	other := c.createToken(2, "other", "write", "payments")
	var removed atomic.Int64 // when the removal was answered
	var stop atomic.Bool
	var calls atomic.Int64
	var load sync.WaitGroup
	last := make([]time.Duration, 9) // after the removal, by caller
	for caller := range last {
		load.Go(func() {
			for n := 0; !stop.Load(); n++ {
				calls.Add(1)
				began := time.Now()
				key := "order-" + strconv.Itoa(caller) + "-" + strconv.Itoa(n%50)
				a := c.doWithToken(token, caller%3, "POST", "/v1/namespaces/payments/reserve", `{"key":"`+key+`","attemptId":"the-same-attempt-0001"}`)
				switch since := removed.Load(); {
				case a.status == 201 && since != 0:
					last[caller] = max(last[caller], began.Sub(time.Unix(0, since)))
				case a.status == 201, a.status == 401 && since == 0:
				case a.status == 503: // the node did not catch up in time
				case a.status != 401:
					t.Errorf("reserve by caller %d during the revocation: got %v, want 201, 401 or 503", caller, a)
				}
			}
		})
	}
	nodetest.Eventually(t, "the token is in use", func() bool { return calls.Load() > 200 })
	gone := c.requireResponseStatus(204, c.do(0, "DELETE", "/v1/tokens/gateway", ""))
	removed.Store(time.Now().UnixNano())
	for i := range 3 {
		c.requireResponseStatus(200, c.get(i, "/v1/namespaces/payments?consistency=local&minIndex="+strconv.FormatUint(gone.logIndex(), 10)))
		c.requireResponseStatus(401, c.doWithToken(token, i, "GET", "/v1/namespaces/payments", ""))
		c.requireResponseStatus(200, c.doWithToken(other, i, "GET", "/v1/namespaces/payments", ""))
	}
	stop.Store(true)
	load.Wait()
	longest := time.Duration(0)
	for _, d := range last {
		longest = max(longest, d)
	}
	if longest > 0 {
		t.Errorf("a reserve with the revoked token was granted, although it began %v after the revocation", longest)
	}

	var texts bytes.Buffer
	for i := range 3 {
		a := c.get(i, "/metrics")
		texts.Write(c.requireResponseStatus(http.StatusOK, a).raw)
		texts.Write(c.requireResponseStatus(http.StatusOK, c.get(i, "/v1/audit?limit=1000")).raw)
		texts.Write(c.requireResponseStatus(http.StatusOK, c.get(i, "/v1/tokens")).raw)
		texts.WriteString(c.proc[i].Stderr.String())
	}
	c.stopAll()
	files := 0
	err := filepath.WalkDir(c.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || filepath.Base(path) == "env.sh" {
			return err
		}
		b, err := os.ReadFile(path)
		files++
		texts.Write(b)
		return err
	})
	if err != nil || files < 10 {
		t.Fatalf("searching the cluster's folder: read %d files, %v, want at least 10", files, err)
	}
	for name, secret := range map[string]string{"the first admin's": c.token, "the removed": token, "the other": other} {
		if bytes.Contains(texts.Bytes(), []byte(secret)) {
			t.Errorf("%s token is in a file, a log, the metrics or a response", name)
		}
		sum := sha256.Sum256([]byte(secret))
		if !bytes.Contains(texts.Bytes(), sum[:]) {
			t.Errorf("the search does not find the digest of %s token, so it has missed the stored credentials", name)
		}
	}
}

// The nodes keep their credentials across a restart, and the first token does not come
// back once it was removed.
func TestCredentialsOutliveARestart(t *testing.T) {
	c := startClusterWithNamespaces(t)
	token := c.createToken(0, "reader", "read", "payments")
	root := c.createToken(0, "second", "admin", "*")
	c.requireResponseStatus(204, c.doWithToken(root, 1, "DELETE", "/v1/tokens/admin", ""))
	c.stopAll()
	c.startAll()
	c.awaitReady(0, 1, 2)
	for i := range 3 {
		c.requireResponseStatus(401, c.get(i, "/v1/tokens"))
		c.requireResponseStatus(200, c.doWithToken(token, i, "GET", "/v1/namespaces/payments", ""))
		c.requireResponseStatus(403, c.doWithToken(token, i, "GET", "/v1/namespaces/refunds", ""))
		c.requireResponseStatus(401, c.do(i, "GET", "/v1/namespaces/payments", "", "-", "Authorization"))
		c.requireResponseStatus(200, c.doWithToken(root, i, "GET", "/v1/tokens", ""))
	}
}

// A gateway and onced exec send the API token in a file, and switch to the new one
// when the file is replaced.
func TestGatewayAndExecPickUpARotatedTokenFile(t *testing.T) {
	c := startClusterWithNamespaces(t)
	file := filepath.Join(t.TempDir(), "token")
	write := func(token string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(token+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(c.createToken(0, "gateway", "write", "payments"))

	var ran atomic.Int64
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { ran.Add(1) }))
	defer upstream.Close()
	base, endpoint := nodetest.FreePortBlock(t), c.url(1)
	p := nodetest.Start(t, "gateway", "--listen", nodetest.Address(base), "--admin-listen", nodetest.Address(base+1), "--upstream", upstream.URL,
		"--endpoints", endpoint, "--ca-file", c.caFile(), "--namespace", "payments", "--token-file", file)
	p.WaitForLine("gateway on")

	pay := func(key string) int {
		t.Helper()
		req, _ := http.NewRequest("POST", "http://"+nodetest.Address(base), strings.NewReader("{}"))
		req.Header.Set("Idempotency-Key", key)
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		return res.StatusCode
	}
	exec := func(key string) int {
		return nodetest.Start(t, "exec", "--endpoints", endpoint, "--ca-file", c.caFile(), "-n", "payments",
			"--token-file", file, "--key", key, "--", "true").WaitForExit()
	}

	if got, code := pay("payment-0001"), exec("job-0001"); got != 200 || code != 0 {
		t.Fatalf("with the first token: gateway status %d, exec exit %d, want 200 and 0: %s", got, code, p.Stderr.Tail())
	}

	var next struct {
		Secret string `json:"secret"`
	}
	a := c.requireResponseStatus(200, c.do(0, "POST", "/v1/tokens/gateway/rotate", `{"overlap":"0s"}`))
	if err := json.Unmarshal(a.raw, &next); err != nil {
		t.Fatal(err)
	}
	c.requireResponseStatus(200, c.get(1, "/v1/namespaces/payments?minIndex="+strconv.FormatUint(a.logIndex(), 10)))
	if got, code := pay("payment-0002"), exec("job-0002"); got != 503 || code != 125 {
		t.Errorf("with the old token after its rotation: gateway status %d, exec exit %d, want 503 and 125", got, code)
	}

	write(next.Secret)
	if got, code := pay("payment-0002"), exec("job-0002"); got != 200 || code != 0 {
		t.Errorf("with the new token: gateway status %d, exec exit %d, want 200 and 0: %s", got, code, p.Stderr.Tail())
	}
	if n := ran.Load(); n != 2 {
		t.Errorf("the service ran %d times for two keys, want 2", n)
	}
}
