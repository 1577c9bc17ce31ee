package apicall

import (
	"crypto/tls"
	"errors"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/pki"
)

func TestOperatorCallsOfferTheOperatorALPNProtocol(t *testing.T) {
	offered := make(chan []string, 1)
	node := httptest.NewUnstartedServer(nil)
	node.Config.ErrorLog = log.New(io.Discard, "", 0)
	node.TLS = &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		offered <- hello.SupportedProtos
		return nil, errors.New("the hello is enough")
	}}
	node.StartTLS()
	defer node.Close()
	certificates, err := pki.Open(pki.Files{}, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	caller := SinglePassCaller{Certificates: certificates, Timeout: time.Minute, Observed: new(ObservedCluster)}
	for path, want := range map[string]bool{"/v1/cluster": true, "/v1/namespaces/default/reserve": false} {
		_, _ = caller.SendTo(t.Context(), node.URL, &Request{Method: http.MethodPost, Path: path})
		if got := nodetest.Receive(t, offered); got[0] != "http/1.1" || slices.Contains(got, pki.OperatorProtocol) != want {
			t.Errorf("the handshake for %s offers %v, want http/1.1 first, and the operator protocol: %t",
				path, got, want)
		}
	}
}

func TestOnlyReadsReuseAKeptConnection(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.RemoteAddr) }))
	defer node.Close()
	certificates, err := pki.Open(pki.Files{}, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	caller := SinglePassCaller{Certificates: certificates, Timeout: time.Minute, Observed: new(ObservedCluster)}
	defer caller.KeepConnectionsForReads(1)()

	connectionOf := func(method string) string {
		resp, err := caller.SendTo(t.Context(), node.URL, &Request{Method: method, Path: "/v1/cluster"})
		if err != nil {
			t.Fatal(err)
		}
		return string(resp.Body)
	}
	if first, write, second := connectionOf("GET"), connectionOf("POST"), connectionOf("GET"); first != second || write == first {
		t.Errorf("a read, a write and a read came from %s, %s and %s, want only the reads on one connection", first, write, second)
	}
}
