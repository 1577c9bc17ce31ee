package peers

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestVerifyFailsIfAProxyRunsTheServiceTwice(t *testing.T) {
	var p proxy
	if err := p.startService(); err != nil {
		t.Fatal(err)
	}
	defer p.stop()
	twice := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.service.Config.Handler.ServeHTTP(w, r)
		p.service.Config.Handler.ServeHTTP(httptest.NewRecorder(), r)
	}))
	defer twice.Close()
	p.address = twice.Listener.Addr().String()

	connected, err := p.connect(t.Context(), callerJob{guard, 2})
	if err != nil {
		t.Fatal(err)
	}
	defer connected.disconnect()

	if _, err := connected.callFor(t.Context(), shortestTurn); err != nil {
		t.Fatal(err)
	}
	if err := connected.verify(t.Context()); err == nil || !strings.Contains(err.Error(), "the service ran") {
		t.Errorf("verify after each request ran twice: error = %v, want one that counts the runs of the service", err)
	}
}
