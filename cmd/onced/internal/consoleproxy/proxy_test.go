package consoleproxy

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/iotest"
)

// bodyEchoTransport reads a request's body to its end, as http.Transport does, and responds with it.
type bodyEchoTransport struct{}

func (bodyEchoTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	echo := httptest.NewRecorder()
	if _, err := io.Copy(echo, r.Body); err != nil {
		return nil, err
	}
	return echo.Result(), nil
}

func TestProxyDoesNotReadBehindTheEndOfABody(t *testing.T) {
	proxy := New(Config{
		Transport: bodyEchoTransport{},
		Nodes:     []*url.URL{{Scheme: "http", Host: "node.invalid"}},
		RootCause: func(err error) error { return err },
	})
	req := httptest.NewRequest("POST", "/", io.MultiReader(strings.NewReader("{}"), iotest.ErrReader(http.ErrBodyReadAfterClose)))
	req.ContentLength = 2

	res := httptest.NewRecorder()
	proxy.nodes.ServeHTTP(res, req)
	if res.Code != 200 || res.Body.String() != "{}" {
		t.Errorf("response = %d %s, want 200 {}", res.Code, res.Body)
	}
}
