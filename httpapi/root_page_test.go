package httpapi

import (
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

// A browser gets the console without a token, and learns nothing by that.
func TestBrowsersGetTheConsole(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	page := ts.request("GET", "/", "", "Accept", "text/html,application/xhtml+xml").wantStatus(200)
	if !strings.Contains(page.raw, "console/main.js") ||
		!strings.Contains(page.header.Get("Content-Security-Policy"), "default-src 'none'") {
		t.Errorf("GET / by a browser = %v\n%s\nwant the console with its content security policy",
			page.header, page.raw)
	}
	script := ts.request("GET", "/console/main.js", "").wantStatus(200)
	if len(script.raw) < 1000 || script.header.Get("Content-Type") != "text/javascript; charset=utf-8" {
		t.Errorf("GET /console/main.js = %v with %d bytes, want text/javascript of at least 1000",
			script.header, len(script.raw))
	}
	ts.request("GET", "/", "").wantProblem(401, idem.CodeUnauthorized)
	if text := ts.request("GET", "/", "", bearerHeader(root)...).wantStatus(200); !strings.HasPrefix(text.raw, "onced ") {
		t.Errorf("GET / without Accept: text/html = %s, want the text page", text.raw)
	}
	if resp := ts.request("GET", "/console/nothing.js", ""); resp.status != 404 {
		t.Errorf("GET of an unknown console file: status = %d, want 404", resp.status)
	}
}
