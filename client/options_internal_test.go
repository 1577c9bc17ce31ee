package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/onced/onced/internal/pki"
)

// A crowded node has only the handshake to tell the clients of two namespaces apart.
func TestTLSHandshakeNamesTheNamespaceInALPN(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancelCause(t.Context())
	named := errors.New("the namespace is named")
	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(hello.SupportedProtos, pki.NamespaceProtocol("shop")) {
			cancel(named)
		}
		cancel(nil)
		return nil, nil
	}}
	server.StartTLS()
	defer server.Close()

	c, err := New(WithEndpoints(server.URL), WithNamespace("shop"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, _ = c.Get(ctx, GetRequest{Key: "order-7001"})
	if !errors.Is(context.Cause(ctx), named) {
		t.Error("the handshake does not name the namespace")
	}
}
