package main

import (
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

func TestExecNamesAClaimThatItCouldNotAbandon(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	cluster := oncedtest.New(t)
	var reserved atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) == "reserve" {
			cluster.ServeHTTP(httptest.NewRecorder(), r)
			reserved.Store(true)
		}
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer proxy.Close()
	var got commandResult
	for timeout := range nodetest.GrowingTimeouts(time.Second) {
		got = runCommand(t, []string{"ONCED_ENDPOINTS=" + proxy.URL}, "", "exec", "--key", "lost-0001", "--timeout", timeout.String(), "--", "true")
		if reserved.Load() {
			break
		}
	}
	if !strings.Contains(got.stderr, "an unused claim was not given back") || !strings.Contains(got.stderr, "lost-0001") {
		t.Errorf("exec whose grant a proxy lost: %+v, want a warning about the unused claim of lost-0001", got)
	}
}
