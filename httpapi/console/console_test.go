package console

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

func getConsoleFile(path, etag string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodGet, path, nil)
	if etag != "" {
		r.Header.Set("If-None-Match", etag)
	}
	w := httptest.NewRecorder()
	Handler().ServeHTTP(w, r)
	return w
}

// TestConsoleServesEveryFileWithSecurityHeaders: every file that is referred to exists and has the security
// headers, and is not sent again to a browser that has it.
func TestConsoleServesEveryFileWithSecurityHeaders(t *testing.T) {
	t.Parallel()
	names := regexp.MustCompile(`(?:src|href)="(console/[^"]+)"|from '\./([^']+)'`)
	seen := map[string]bool{"/": true}
	size := 0
	for todo := []string{"/"}; len(todo) > 0; todo = todo[1:] {
		got := getConsoleFile(todo[0], "")
		if got.Code != http.StatusOK {
			t.Errorf("GET %s: status = %d, want 200", todo[0], got.Code)
			continue
		}
		size += got.Body.Len()

		h := got.Header()
		if h.Get("Content-Security-Policy") != contentSecurityPolicy || h.Get("X-Content-Type-Options") != "nosniff" ||
			h.Get("Referrer-Policy") != "no-referrer" {
			t.Errorf("GET %s: headers = %v, want the content security policy, nosniff and no-referrer", todo[0], h)
		}
		if again := getConsoleFile(todo[0], h.Get("ETag")); again.Code != http.StatusNotModified ||
			again.Body.Len() > 0 {
			t.Errorf("GET %s with its ETag: status = %d, want 304 without a body", todo[0], again.Code)
		}

		for _, m := range names.FindAllStringSubmatch(got.Body.String(), -1) {
			name := "/" + m[1]
			if m[2] != "" {
				name = "/console/" + m[2]
			}
			if !seen[name] {
				seen[name] = true
				todo = append(todo, name)
			}
		}
	}

	files, _ := static.ReadDir("static")
	if len(files) != len(seen) {
		t.Errorf("the console has %d files and refers to %d, want all of them used: %v", len(files), len(seen), seen)
	}
	if size > 150_000 {
		t.Errorf("the console has %d bytes: keep it under 150 kB", size)
	}
	if got := getConsoleFile("/console/index.html", ""); got.Code != http.StatusNotFound {
		t.Errorf("GET /console/index.html: status = %d, want 404, since the page is only at /", got.Code)
	}
}

// TestConsoleUsesNoInnerHTMLEvalOrExternalURL: no file turns text into HTML or code, or contains an address
// other than the node's.
func TestConsoleUsesNoInnerHTMLEvalOrExternalURL(t *testing.T) {
	t.Parallel()
	forbidden := regexp.MustCompile(`innerHTML|outerHTML|insertAdjacentHTML|document\.write|DOMParser|\beval\(|new Function|https?://[^']`)
	files, _ := static.ReadDir("static")
	for _, f := range files {
		text, err := static.ReadFile("static/" + f.Name())
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(strings.ReplaceAll(string(text), "http://www.w3.org/2000/svg", "")) {
			if m := forbidden.FindString(line); m != "" {
				t.Errorf("%s contains the forbidden %s: %s", f.Name(), m, line)
			}
		}
	}
}
