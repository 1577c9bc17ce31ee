package scripts_test

import (
	"fmt"
	"io"
	"net/http"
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
func TestB34_DrainingNodeKeepsServing(t *testing.T) {
	t.Parallel()
	s := startServer(t, nodetest.FreePortBlock(t), "--data-dir", t.TempDir(), "--drain-delay", "60s")
	s.WaitForLine("cluster n1 ready")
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
	if code := s.WaitForExit(); code != 130 {
		t.Errorf("exit code after a second SIGTERM = %d, want 130", code)
	}
}
