package scripts_test

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// serverProcess is a onced server process.
type serverProcess struct {
	*nodetest.Process
	port int
}

func startServer(t *testing.T, port int, args ...string) *serverProcess {
	t.Helper()
	return &serverProcess{port: port, Process: nodetest.Start(t, append([]string{
		"server", "--http-addr", nodetest.Address(port), "--peer-addr", nodetest.Address(port + 1), "--drain-delay", "10ms",
	}, args...)...)}
}

// reserve reserves a key, and returns the status and the body.
func (s *serverProcess) reserve(key, more string) (int, string, error) {
	url := fmt.Sprintf("http://127.0.0.1:%d/v1/namespaces/default/reserve", s.port)
	res, err := http.Post(url, "application/json", strings.NewReader(fmt.Sprintf(`{"key":%q%s}`, key, more)))
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	return res.StatusCode, string(b), err
}

// One node from its first start to its second: first output, its own data directory, a
// graceful shutdown, and its state afterwards.
func TestServerStartsStopsAndKeepsItsData(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	port := nodetest.FreePortBlock(t)
	s := startServer(t, port, "--data-dir", data)
	s.WaitForLine(fmt.Sprintf("node n1, API http://127.0.0.1:%d, other nodes at 127.0.0.1:%d, data in %s\n", port, port+1, data))
	s.WaitForLine("cluster n1 ready, leader n1, can lose 0 nodes\n")
	if status, body, err := s.reserve("order-0001", ""); status != 201 {
		t.Fatalf("first reserve = %d %s, %v, want 201", status, body, err)
	}
	s.AssertCoarseTimers()

	second := startServer(t, nodetest.FreePortBlock(t), "--data-dir", data)
	if code := second.WaitForExit(); code != 78 || !strings.Contains(second.Stderr.String(), "in use by another process") {
		t.Errorf("second process on the same data: exit code %d, want 78 and \"in use by another process\"", code)
	}

	s.Signal(syscall.SIGTERM)
	if code := s.WaitForExit(); code != 0 {
		t.Errorf("exit code after SIGTERM = %d, want 0", code)
	}
	again := startServer(t, port, "--data-dir", data, "--log-format", "json")
	again.WaitForLine("cluster n1 ready")
	if status, body, err := again.reserve("order-0001", ""); status != 409 || !strings.Contains(body, "idempotency_in_flight") {
		t.Errorf("second reserve after a restart = %d %s, %v, want 409 idempotency_in_flight", status, body, err)
	}

	other := startServer(t, nodetest.FreePortBlock(t), "--data-dir", filepath.Join(data, "none"), "--node-id", "n/1")
	if code := other.WaitForExit(); code != 78 || !strings.Contains(other.Stderr.String(), "--node-id") {
		t.Errorf("malformed node id: exit code %d, want 78 and an error that names --node-id", code)
	}
}

// A node whose cluster is not complete logs which nodes it is waiting for. It is alive
// but not ready, and can be stopped.
func TestServerIsNotReadyUntilItsPeersStart(t *testing.T) {
	t.Parallel()
	port := nodetest.FreePortBlock(t)
	s := startServer(t, port, "--data-dir", t.TempDir(), "--cluster",
		fmt.Sprintf("n1=127.0.0.1:%d,n2=127.0.0.1:%d,n3=127.0.0.1:%d", port+1, port+11, port+21))
	s.WaitForLine("not ready yet: first start: waiting for all members")
	for path, want := range map[string]int{"/healthz": 200, "/readyz": 503} {
		res, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d%s", port, path))
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("%s while the other nodes are missing = %d, want %d", path, res.StatusCode, want)
		}
	}
	s.Signal(syscall.SIGTERM)
	if code := s.WaitForExit(); code != 0 {
		t.Errorf("exit code after SIGTERM = %d, want 0", code)
	}
}

// startWaitingDuplicate starts a duplicate that waits for the first attempt, and returns once the node
// has it.
func startWaitingDuplicate(t *testing.T, s *serverProcess) (response chan string) {
	t.Helper()
	if status, body, err := s.reserve("order-0001", ""); status != 201 {
		t.Fatalf("first reserve = %d %s, %v, want 201", status, body, err)
	}
	response = make(chan string, 1)
	started := make(chan struct{})
	go func() {
		close(started)
		status, body, err := s.reserve("order-0001", `,"wait":"60s"`)
		response <- fmt.Sprint(status, " ", body, err)
	}()
	<-started
	// Whether it waits cannot be seen from outside, only that it has no response yet.
	select {
	case got := <-response:
		t.Fatalf("the duplicate got %s at once, want it to wait for the first attempt", got)
	case <-time.After(300 * time.Millisecond):
	}
	return response
}

// A shutdown responds to waiting calls instead of closing their connections.
func TestServerShutdownRespondsToWaitingCalls(t *testing.T) {
	t.Parallel()
	s := startServer(t, nodetest.FreePortBlock(t), "--data-dir", t.TempDir())
	s.WaitForLine("cluster n1 ready")
	response := startWaitingDuplicate(t, s)
	s.Signal(syscall.SIGTERM)
	if got := <-response; !strings.HasPrefix(got, "409 ") && !strings.HasPrefix(got, "503 ") {
		t.Errorf("at shutdown the waiting duplicate got %s, want 409 or 503", got)
	}
	if code := s.WaitForExit(); code != 0 {
		t.Errorf("exit code after SIGTERM = %d, want 0", code)
	}
}

// After a second signal the node ends at once.
func TestServerExitsAtOnceOnASecondSignal(t *testing.T) {
	t.Parallel()
	s := startServer(t, nodetest.FreePortBlock(t), "--data-dir", t.TempDir(), "--drain-delay", "60s") // so that it is still there for the second
	s.WaitForLine("cluster n1 ready")
	startWaitingDuplicate(t, s)
	s.Signal(syscall.SIGTERM)
	s.WaitForLine("stopping")
	s.Signal(syscall.SIGTERM)
	if code := s.WaitForExit(); code != 130 {
		t.Errorf("exit code after a second SIGTERM = %d, want 130", code)
	}
}
