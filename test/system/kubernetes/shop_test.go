//go:build linux

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/test/system/kubernetes/rig"
)

const ledgerAddress = rig.HostIP + ":9000"

// shopMain is this program inside a pod: the uploader of backups, or a service that
// books each request in the ledger. SIGTERM ends it at once, as it does many services.
func shopMain(args []string) int {
	var err error
	if len(args) > 0 {
		var backup []byte
		if backup, err = os.ReadFile(os.Getenv("BACKUP_FILE")); err == nil {
			err = postToLedger("/backup", backup)
		}
	} else {
		err = http.ListenAndServe(os.Getenv("LISTEN"), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			order, _ := io.ReadAll(r.Body)
			if err := postToLedger("/book", order); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
			w.WriteHeader(http.StatusCreated)
		}))
	}
	if err != nil {
		fmt.Println(err)
		return 1
	}
	return 0
}

func postToLedger(path string, body []byte) error {
	res, err := http.Post("http://"+ledgerAddress+path, "text/plain", bytes.NewReader(body))
	if err == nil {
		res.Body.Close()
	}
	return err
}

// effectLedger counts the effects, outside of Kubernetes. It also stores the uploaded backup.
type effectLedger struct {
	mu      sync.Mutex
	effects map[string]int
	backup  []byte
	hold    chan struct{} // orders that begin with "held" get their response when it is closed
}

func startLedger(o operatorShell) *effectLedger {
	o.Helper()
	l := &effectLedger{effects: map[string]int{}}
	listener, err := net.Listen("tcp", ledgerAddress)
	if err != nil {
		o.Fatal(err)
	}
	server := &http.Server{Handler: l}
	go server.Serve(listener)
	o.Cleanup(func() { server.Close() })
	return l
}

func (l *effectLedger) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	l.mu.Lock()
	hold := l.hold
	if r.URL.Path == "/backup" {
		l.backup = body
	} else {
		l.effects[string(body)]++
	}
	l.mu.Unlock()
	if strings.HasPrefix(string(body), "held") {
		<-hold
	}
	time.Sleep(100 * time.Millisecond) // the work: most of the time a request is under way
}

func (l *effectLedger) effectCount(order string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.effects[order]
}

// effectsAsCSV returns the table of all effects, for onced import.
func (l *effectLedger) effectsAsCSV() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	table := "key,verdict\n"
	for order := range l.effects {
		table += order + ",committed\n"
	}
	return table
}
