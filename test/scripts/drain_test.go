package scripts_test

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// sendRequest sends one call, and returns the response and its body.
func (s *serverProcess) sendRequest(method, path, body string, header ...string) (*http.Response, string, error) {
	req, err := http.NewRequest(method, fmt.Sprintf("http://127.0.0.1:%d%s", s.port, path), strings.NewReader(body))
	if err != nil {
		return nil, "", err
	}
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, "", err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	return res, string(b), err
}

// After SIGTERM a node reports that it is not ready, and continues to serve. It closes the
// connections that were open, and keeps new ones for a while.
func TestB34_DrainServesOn(t *testing.T) {
	t.Parallel()
	s := startServer(t, nodetest.FreeBlock(t), "--data-dir", t.TempDir(), "--drain-delay", "60s")
	s.Says("cluster n1 ready")
	if res, body, err := s.sendRequest("GET", "/readyz", ""); err != nil || res.StatusCode != 200 || res.Close {
		t.Fatalf("/readyz before SIGTERM = %v %s, %v, want 200 on a connection that stays open", res, body, err)
	}

	s.Signal(syscall.SIGTERM)
	closed := false
	nodetest.Eventually(t, "after SIGTERM, /readyz responds with 503 and the old connection is closed", func() bool {
		res, body, err := s.sendRequest("GET", "/readyz", "")
		if err != nil {
			t.Fatal("/readyz got no response while draining:", err)
		}
		if res.StatusCode == 503 && !strings.Contains(body, "staying: the node is about to stop") {
			t.Errorf("/readyz while draining = %s, want it to say that the node is about to stop", body)
		}
		closed = closed || res.Close
		return res.StatusCode == 503 && closed
	})

	if res, body, err := s.sendRequest("GET", "/readyz", ""); err != nil || res.StatusCode != 503 || res.Close {
		t.Errorf("/readyz while draining = %v %s, %v, want 503 on a connection that stays open", res, body, err)
	}
	for n := range 3 {
		res, body, err := s.sendRequest("POST", "/v1/namespaces/default/reserve", fmt.Sprintf(`{"key":"order-000%d"}`, n))
		if err != nil || res.StatusCode != 201 || res.Close {
			t.Errorf("reserve while draining = %v %s, %v, want 201 on a connection that stays open", res, body, err)
		}
	}
	if res, body, err := s.sendRequest("GET", "/healthz", ""); err != nil || res.StatusCode != 200 {
		t.Errorf("/healthz while draining = %v %s, %v, want 200", res, body, err)
	}

	s.Signal(syscall.SIGTERM) // a second signal means that the caller does not want to wait
	if code := s.Exit(); code != 130 {
		t.Errorf("exit code after a second SIGTERM = %d, want 130", code)
	}
}

// With --log-level debug each request is logged with its correlation id and a hash of
// its key. The key itself is never logged, because keys may identify customers' orders.
func TestRequestLog(t *testing.T) {
	t.Parallel()
	const key = "customer-4711-invoice-0815"
	s := startServer(t, nodetest.FreeBlock(t), "--data-dir", t.TempDir(), "--drain-delay", "0s", "--log-level", "debug", "--log-format", "json")
	s.Says("cluster n1 ready")

	ns := "/v1/namespaces/default"
	_, response, err := s.sendRequest("POST", ns+"/reserve", `{"key":"`+key+`"}`, "X-Correlation-ID", "correlation-of-the-test")
	if err != nil {
		t.Fatal(err)
	}
	token := regexp.MustCompile(`"token":"(\d+)"`).FindStringSubmatch(response)
	if token == nil {
		t.Fatalf("reserve = %s, want a grant with a fencing token", response)
	}

	for _, call := range []struct{ method, path, body string }{
		{"GET", ns + "/records/" + key, ""},
		{"GET", ns + "/records/" + key + "/", ""},
		{"GET", ns + "/records/" + key + "?no=such", ""},
		{"GET", ns + "/records?prefix=" + key, ""},
		{"GET", ns + "/records?cursor=" + key, ""},
		{"POST", ns + "/commit", `{"key":"` + key + `","token":"` + token[1] + `","response":"` + key + `"}`},
		{"POST", ns + "/commit", `{"key":"` + key + `","token":"1"}`},
		{"POST", ns + "/cancel", `{"key":"` + key + `","reason":"r"}`},
		{"POST", ns + "/reserve", `{"key":"` + key + `","key":"` + key + `"}`},
		{"POST", ns + "/reserve", `{"key":"` + key + ` "}`},
		{"POST", ns + "/batch", `{"operations":[{"op":"reserve","key":"` + key + `"}]}`},
		{"POST", "/v1/nowhere/" + key, `{}`},
		{"PATCH", ns + "/records/" + key, `{}`},
	} {
		if _, _, err := s.sendRequest(call.method, call.path, call.body, "Idempotency-Key", key); err != nil {
			t.Fatalf("the request %v got no response: %v", call, err)
		}
	}

	s.Signal(syscall.SIGTERM)
	if code := s.Exit(); code != 0 {
		t.Errorf("exit code after SIGTERM = %d, want 0", code)
	}

	log := s.Stderr.String()
	sum := sha256.Sum256([]byte(key))
	var line string
	for _, l := range strings.Split(log, "\n") {
		if strings.Contains(l, "correlation-of-the-test") {
			line = l
		}
	}
	for _, part := range []string{
		`"msg":"request"`, `"operation":"reserve"`, `"status":201`, `"outcome":"reserved"`,
		`"key_hash":"` + hex.EncodeToString(sum[:8]) + `"`,
	} {
		if !strings.Contains(line, part) {
			t.Errorf("the log line of the reserve lacks %s: %s", part, line)
		}
	}

	for _, l := range strings.Split(log+s.Stdout.String(), "\n") {
		if strings.Contains(l, key) || strings.Contains(l, "customer-4711") {
			t.Errorf("the key is in the log: %s", l)
		}
	}
}
