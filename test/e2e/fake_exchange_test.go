package e2e

import (
	"bufio"
	"encoding/binary"
	"encoding/json/v2"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// The fake exchange is another process of this test binary, which these variables configure.
const (
	exchangeLedgerEnv = "E2E_EXCHANGE_LEDGER"
	exchangeListenEnv = "E2E_EXCHANGE_LISTEN"
)

// orderWebhook is an order as the exchange reads it.
type orderWebhook struct {
	Key      string `json:"idempotencyKey"`
	Exchange string `json:"exchange"`
	Plan     string `json:"plan"` // what goes wrong
}

// TestGatewayFakeExchangeHelperProcess is no test: it is the exchange's own process, which
// fills orders into an append-only ledger, each synced before its response.
func TestGatewayFakeExchangeHelperProcess(t *testing.T) {
	path := os.Getenv(exchangeLedgerEnv)
	if path == "" {
		return // not started as the exchange
	}
	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", os.Getenv(exchangeListenEnv))
	if err != nil {
		t.Fatal(err)
	}
	x := &fakeExchange{file: file, softFailures: map[string]int{}}
	fmt.Println("exchange ready")
	_ = http.Serve(l, x)
}

type fakeExchange struct {
	mu           sync.Mutex // guards all below
	file         *os.File
	softFailures map[string]int
}

func (e *fakeExchange) fillOrder(key string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if _, err := fmt.Fprintln(e.file, key); err != nil {
		panic(err)
	}
	if err := e.file.Sync(); err != nil {
		panic(err)
	}
}

func (e *fakeExchange) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var order orderWebhook
	b, err := io.ReadAll(r.Body)
	if err == nil {
		err = json.Unmarshal(b, &order)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	hang := func() {
		select {
		case <-r.Context().Done():
		case <-time.After(time.Minute):
		}
		panic(http.ErrAbortHandler)
	}

	w.Header().Set("Content-Type", "application/json")
	switch order.Plan {
	case "soft": // fails softly twice, then fills
		e.mu.Lock()
		e.softFailures[order.Key]++
		n := e.softFailures[order.Key]
		e.mu.Unlock()
		if n <= 2 {
			fmt.Fprintf(w, `{"success":false,"try":%d}`, n)
			return
		}
	case "cut": // fills, and the connection breaks before a byte of the response
		e.fillOrder(order.Key)
		panic(http.ErrAbortHandler)
	case "half": // fills, and breaks inside the response
		e.fillOrder(order.Key)
		w.Header().Set("Content-Length", "1000")
		_, _ = w.Write([]byte("{"))
		panic(http.ErrAbortHandler)
	case "slow": // fills, and never responds
		e.fillOrder(order.Key)
		hang()
	case "lost": // does not fill, and never responds
		hang()
	case "chunked":
		e.fillOrder(order.Key)
		fmt.Fprintf(w, `{"success":true,`)
		_ = http.NewResponseController(w).Flush()
		fmt.Fprintf(w, `"fill":%q}`, order.Key)
		return
	}

	e.fillOrder(order.Key)
	raw := binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano())) // no two responses are the same by chance
	fmt.Fprintf(w, `{"success":true,"fill":%q,"id":"%x"}`, order.Key, raw)
}

// startFakeExchange starts the exchange's process on a port.
func startFakeExchange(t testing.TB, ledger, listen string) {
	t.Helper()
	nodetest.StartProgram(t, "env", exchangeLedgerEnv+"="+ledger, exchangeListenEnv+"="+listen,
		os.Args[0], "-test.run=^TestGatewayFakeExchangeHelperProcess$", "-test.timeout=0").WaitForLine("exchange ready")
}

// countFillsByKey counts the lines of the ledger by key.
func countFillsByKey(t testing.TB, ledger string) map[string]int {
	t.Helper()
	f, err := os.Open(ledger)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	n := map[string]int{}
	for s := bufio.NewScanner(f); s.Scan(); {
		n[s.Text()]++
	}
	return n
}
