package scripts_test

import (
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// With --log-level debug each request is logged with its correlation id and a hash of
// its key. The key itself is never logged, because keys may identify customers' orders.
func TestRequestLogHasTheKeyHashButNeverTheKey(t *testing.T) {
	t.Parallel()
	const key = "customer-4711-invoice-0815"
	s := startServer(t, nodetest.FreePortBlock(t), "--data-dir", t.TempDir(), "--drain-delay", "0s", "--log-level", "debug", "--log-format", "json")
	s.WaitForLine("cluster n1 ready")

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
	if code := s.WaitForExit(); code != 0 {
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
