package admission

import (
	"crypto/tls"
	"net"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/pki"
)

// captureClientHello returns what a TLS client with these settings sends first.
func captureClientHello(t testing.TB, config *tls.Config) []byte {
	t.Helper()
	config.InsecureSkipVerify = true
	client, server := net.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = tls.Client(client, config).Handshake()
	}()
	first := make([]byte, peekBytes)
	n, err := server.Read(first)
	if err != nil {
		t.Fatal(err)
	}
	server.Close()
	nodetest.Receive(t, ended)
	return first[:n]
}

func TestEachTLSClientConfigHasItsOwnCallerKind(t *testing.T) {
	seen := map[callerKind]string{}
	for name, config := range map[string]*tls.Config{
		"default":    {},
		"HTTP/2":     {NextProtos: []string{"h2", "http/1.1"}},
		"HTTP/1.1":   {NextProtos: []string{"http/1.1"}},
		"a shop":     {NextProtos: []string{"http/1.1", pki.NamespaceProtocol("shop")}},
		"a mailer":   {NextProtos: []string{"http/1.1", pki.NamespaceProtocol("mail")}},
		"one group":  {CurvePreferences: []tls.CurveID{tls.X25519}},
		"TLS 1.2":    {MaxVersion: tls.VersionTLS12},
		"only TLS 3": {MinVersion: tls.VersionTLS13},
	} {
		first := classifyCallerByFirstBytes(captureClientHello(t, config))
		config.ServerName = "n1.onced.payments.svc.cluster.local"
		if again := classifyCallerByFirstBytes(captureClientHello(t, config)); again != first ||
			first <= kindUnspecified {
			t.Errorf("%s: caller kind = %d, and %d with a server name, want one kind above kindUnspecified",
				name, first, again)
		}
		if other, ok := seen[first]; ok {
			t.Errorf("%s and %s have the same caller kind, want different ones", name, other)
		}
		seen[first] = name
	}

	if got := classifyCallerByFirstBytes(captureClientHello(t, &tls.Config{NextProtos: []string{"http/1.1", pki.OperatorProtocol}})); got != kindOperator {
		t.Errorf("caller kind of an operator's command = %d, want kindOperator", got)
	}
	if got := string(withoutTLSGrease([]byte("\x3a\x3a\x13\x01\xfa\xfa\x0a\x1a"))); got != "\x13\x01\x0a\x1a" {
		t.Errorf("withoutTLSGrease = %q, want %q", got, "\x13\x01\x0a\x1a")
	}
}

func TestPlaintextCallersAreClassifiedByRequestLine(t *testing.T) {
	for first, want := range map[string]callerKind{
		"POST /v1/namespaces/a/reserve HTTP/1.1\r\n":          kindClaim,
		"POST /v1/namespaces/a/batch?joined=all HTTP/1.1\r\n": kindClaim,
		"POST /v1/namespaces/a/res":                           kindClaim,
		"POST /v1/namespaces/reserve/commit HTTP/1.1\r\n":     kindOutcome,
		"POST /v1/namespaces/a/extend HTTP/1.1\r\n":           kindOutcome,
		"GET /readyz HTTP/1.1\r\n":                            kindMonitor,
		"\x16\x03\x01":                                        kindUnspecified,
	} {
		if got := classifyCallerByFirstBytes([]byte(first)); got != want {
			t.Errorf("%q is of kind %d, want %d", first, got, want)
		}
	}
}

func FuzzClassifyCaller(f *testing.F) {
	f.Add(captureClientHello(f, &tls.Config{NextProtos: []string{"h2"}}))
	f.Add([]byte("POST /v1/namespaces/a/reserve?x HTTP/1.1\r\n"))
	f.Fuzz(func(t *testing.T, first []byte) {
		if k := classifyCallerByFirstBytes(first); isTLS(first) && k < kindUnspecified && k != kindOperator {
			t.Errorf("caller kind of a TLS connection = %d, which is only for plaintext requests", k)
		}
	})
}
