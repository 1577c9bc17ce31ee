package chaos

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestS3ProxyFailsHangsOrCutsRequests(t *testing.T) {
	t.Parallel()
	failure := respondS3Error(http.StatusInternalServerError, "InternalError")
	for name, c := range map[string]struct {
		handler s3Handler
		method  string
		arrives string // at the server; "": no request
		returns string
		hangs   bool
	}{
		"passed on":            {method: http.MethodPut, arrives: "uploaded, <nil>", returns: "200 response"},
		"refused":              {handler: failure, method: http.MethodPut, returns: "500 <Error><Code>InternalError"},
		"stored, but refused":  {handler: forwardThen(failure), method: http.MethodPut, arrives: "uploaded, <nil>", returns: "500 <Error>"},
		"stored, and no reply": {handler: forwardThen(neverRespond), method: http.MethodPut, arrives: "uploaded, <nil>", returns: "broken", hangs: true},
		"an upload cut":        {handler: cutTransferHalfway, method: http.MethodPut, arrives: "uplo, unexpected EOF", returns: "broken"},
		"a download cut":       {handler: cutTransferHalfway, method: http.MethodGet, arrives: "uploaded, <nil>", returns: "broken after resp"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, giveUp := context.WithCancel(t.Context())
			defer giveUp()
			arrived := make(chan string, 1)
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, err := io.ReadAll(r.Body)
				arrived <- fmt.Sprintf("%s, %v", body, err)
				if c.hangs {
					giveUp()
				}
				_, _ = io.WriteString(w, "response")
			}))
			defer server.Close()

			p, err := newS3Proxy(server.URL, 1)
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			p.setFault(func(*http.Request, *rand.Rand) s3Handler { return c.handler })

			if got := callProxy(ctx, c.method, p.endpoint+"/bucket/object"); !strings.HasPrefix(got, c.returns) {
				t.Errorf("the client got %q, want %q", got, c.returns)
			}
			if c.arrives == "" && len(arrived) > 0 {
				t.Errorf("the server got %q, want no request", nodetest.Receive(t, arrived))
			}
			if c.arrives != "" {
				if got := nodetest.Receive(t, arrived); got != c.arrives {
					t.Errorf("the server got %q, want %q", got, c.arrives)
				}
			}
			if p.hasFaultedRequest() != (c.handler != nil) {
				t.Errorf("%d requests count as faulted, want some exactly if a fault is set", p.setFault(nil))
			}
		})
	}
}

func callProxy(ctx context.Context, method, url string) string {
	req, _ := http.NewRequestWithContext(ctx, method, url, strings.NewReader("uploaded"))
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return "broken"
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return "broken after " + string(body)
	}
	return fmt.Sprint(res.StatusCode, " ", string(body))
}
