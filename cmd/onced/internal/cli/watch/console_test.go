package watch

import (
	"context"
	"encoding/json/v2"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
)

// requestRecordingNode responds to whoami, and records every other request with its credentials.
type requestRecordingNode struct {
	*httptest.Server
	mu       sync.Mutex
	requests []string
}

func newRequestRecordingNode(t *testing.T) *requestRecordingNode {
	n := &requestRecordingNode{}
	n.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/whoami" {
			_, _ = io.WriteString(w, `{"credentials":true,"name":"ops","role":"operator","namespaces":["*"]}`)
			return
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		n.requests = append(n.requests, strings.Join([]string{r.Method, r.RequestURI, r.Header.Get("Authorization"), r.Header.Get("Cookie")}, " "))
	}))
	t.Cleanup(n.Close)
	return n
}

func (n *requestRecordingNode) takeRequests() (asked []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	asked, n.requests = n.requests, nil
	return asked
}

// startConsole runs onced console until the test ends, and gives its address.
func startConsole(t *testing.T, endpoints string) string {
	t.Helper()
	ctx, interrupt := context.WithCancel(context.WithoutCancel(t.Context()))
	var stdout, stderr testio.Buffer
	a := &cli.App{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr, Environ: []string{"ONCED_TOKEN=secret-of-ops"}}
	code := make(chan int, 1)
	go func() { code <- a.Run(ctx, program, "console", "-o", "json", "--endpoints", endpoints) }()
	t.Cleanup(func() {
		interrupt()
		if got := nodetest.Receive(t, code); got != cli.ExitOK {
			t.Errorf("console after Ctrl-C: exit code %d, want 0: %s", got, stderr.String())
		}
	})
	var made struct {
		Address string `json:"address"`
	}
	clitest.WaitUntilNoError(t, "the console prints its address", func() error {
		return json.Unmarshal([]byte(stdout.String()), &made)
	})
	return made.Address
}

// The console's own pages reach the API with the API token of the user who started it. Nobody
// else who can send requests to this machine does.
func TestConsoleRequiresItsCookieAndOrigin(t *testing.T) {
	t.Parallel()
	node := newRequestRecordingNode(t)
	address := startConsole(t, node.URL)
	origin, secret, _ := strings.Cut(address, "/open/")

	ask := func(method, url string, headers ...string) *http.Response {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, url, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		for i := 0; i < len(headers); i += 2 {
			r.Header.Set(headers[i], headers[i+1])
			if headers[i] == "Host" {
				r.Host = headers[i+1]
			}
		}
		res, err := http.DefaultTransport.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		return res
	}

	entered := ask("GET", address, "Sec-Fetch-Site", "cross-site") // a link in a mail
	if entered.StatusCode != 200 || len(entered.Cookies()) != 1 {
		t.Fatalf("opening the console's address: status %d with %d cookies, want 200 with 1",
			entered.StatusCode, len(entered.Cookies()))
	}
	given := entered.Cookies()[0]
	if !given.HttpOnly || given.SameSite != http.SameSiteStrictMode || given.Path != "/" {
		t.Errorf("the console's cookie = %v, want HttpOnly, SameSite=Strict and Path=/", given)
	}
	cookie := given.Name + "=" + given.Value

	ask("GET", origin+"/", "Cookie", cookie, "Sec-Fetch-Site", "same-origin")
	ask("GET", origin+"/v1/find?key=a%2Fb", "Cookie", cookie, "Authorization", "Bearer of-the-page")
	ask("POST", origin+"/v1/namespaces/payments/batch", "Cookie", cookie, "Origin", origin, "Sec-Fetch-Site", "same-origin")
	want := []string{
		"GET / Bearer secret-of-ops ",
		"GET /v1/find?key=a%2Fb Bearer secret-of-ops ",
		"POST /v1/namespaces/payments/batch Bearer secret-of-ops ",
	}
	if got := node.takeRequests(); strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("the node was asked\n%q, want\n%q", got, want)
	}

	for why, headers := range map[string][]string{
		"no cookie":                         {},
		"a wrong cookie":                    {"Cookie", given.Name + "=" + strings.ToLower(secret)},
		"a name that leads here":            {"Cookie", cookie, "Host", "evil.example:80"},
		"a name that begins as this host":   {"Cookie", cookie, "Host", "127.0.0.1.evil.example"},
		"a form of another page":            {"Cookie", cookie, "Origin", "https://evil.example"},
		"a page without an origin":          {"Cookie", cookie, "Origin", "null"},
		"a page of another port":            {"Cookie", cookie, "Sec-Fetch-Site", "same-site"},
		"a frame or picture in other pages": {"Cookie", cookie, "Sec-Fetch-Site", "cross-site"},
	} {
		for _, method := range []string{"GET", "POST"} {
			if res := ask(method, origin+"/v1/uncertain", headers...); res.StatusCode != http.StatusForbidden {
				t.Errorf("console request with %s, %s: status = %s, want 403", why, method, res.Status)
			}
		}
	}
	if res := ask("GET", address, "Host", "evil.example"); res.StatusCode != http.StatusForbidden {
		t.Errorf("the console's address under another host name: status = %s, want 403", res.Status)
	}
	if res := ask("GET", origin+"/open/guess"); res.StatusCode != http.StatusForbidden || len(res.Cookies()) != 0 {
		t.Errorf("opening the console with a wrong secret: %s, cookies %v; want 403 and none",
			res.Status, res.Cookies())
	}
	if got := node.takeRequests(); len(got) != 0 {
		t.Errorf("the console passed on the forbidden requests %q, want none", got)
	}
}

// The address with which a browser is started works only once, because it stays in the history.
func TestConsoleLoginTicketWorksOnlyOnce(t *testing.T) {
	t.Parallel()
	proxy, err := newConsoleProxy(&cli.App{}, &cli.APIClient{EndpointList: "http://127.0.0.1:1", Timeout: 1})
	if err != nil {
		t.Fatal(err)
	}
	path := proxy.NewOneTimePath()
	for _, want := range []int{http.StatusOK, http.StatusForbidden} {
		r := httptest.NewRequest("GET", path, nil)
		r.Host = "127.0.0.1:4800"
		w := httptest.NewRecorder()
		proxy.ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("visit of the one-time path: status = %d, want %d", w.Code, want)
		}
	}
}

// When a node goes away the console goes on with the next one. What may have changed
// something is not sent a second time.
func TestConsoleFailsOverWithoutRepeatingAPost(t *testing.T) {
	t.Parallel()
	breaks, good := clitest.NewFixedResponseNode(t, 0, ""), newRequestRecordingNode(t)
	proxy, err := newConsoleProxy(&cli.App{}, &cli.APIClient{EndpointList: breaks.URL + "," + good.URL, Timeout: nodetest.WaitLimit})
	if err != nil {
		t.Fatal(err)
	}

	login := httptest.NewRecorder()
	proxy.ServeHTTP(login, httptest.NewRequest("GET", "http://localhost:4800"+proxy.SecretPath(), nil))
	ask := func(method string) int {
		r := httptest.NewRequest(method, "/v1/cluster", nil)
		r.Host = "localhost:4800"
		r.AddCookie(login.Result().Cookies()[0])
		w := httptest.NewRecorder()
		proxy.ServeHTTP(w, r)
		return w.Code
	}

	if got := ask("POST"); got != http.StatusServiceUnavailable || len(good.takeRequests()) != 0 {
		t.Errorf("a POST whose connection was cut: status = %d, want 503 and no retry at the next node", got)
	}
	if got := ask("POST"); got != http.StatusOK || len(good.takeRequests()) != 1 {
		t.Errorf("the POST after a cut connection: status = %d, want 200 from one call to the next node", got)
	}

	good.Close()
	for range 2 {
		if got := ask("GET"); got != http.StatusServiceUnavailable {
			t.Errorf("a GET while no node responds: status = %d, want 503", got)
		}
	}
	breaks.Mu.Lock()
	defer breaks.Mu.Unlock()
	if again := len(breaks.Paths); again < 3 {
		t.Errorf("the GETs were not sent to the next node: it was asked %d times", again)
	}
}

// Every user of a machine can see a program's arguments. With the ticket among them, another
// user could use it before the browser starts, and would get the first user's role.
func TestConsoleKeepsItsSecretOutOfBrowserArguments(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("other systems call their browser by another name")
	}

	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("PATH", home+":"+os.Getenv("PATH"))
	called := filepath.Join(home, "called")
	if err := os.WriteFile(filepath.Join(home, "xdg-open"),
		[]byte("#!/bin/sh\necho \"$@\" >"+called+".new; mv "+called+".new "+called+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	a := &cli.App{Environ: []string{"DISPLAY=:0"}}
	const address = "http://127.0.0.1:4800/open/SECRET"
	end := openBrowser(a, address)
	var page string
	clitest.WaitUntilNoError(t, "the browser is started", func() error {
		b, err := os.ReadFile(called)
		page = strings.TrimSpace(string(b))
		return err
	})

	if strings.Contains(page, "SECRET") {
		t.Fatalf("the browser's argument = %s, want no secret in it", page)
	}
	if b, err := os.ReadFile(page); err != nil || !strings.Contains(string(b), "url="+address) {
		t.Errorf("the page %s has %q, %v; want a redirect to the console", page, b, err)
	}
	if info, err := os.Stat(page); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("stat of the page with the secret = %v, %v; want mode 0600", info, err)
	}

	end()
	if _, err := os.Stat(page); !os.IsNotExist(err) {
		t.Errorf("stat of the page with the secret after the end = %v, want the page removed", err)
	}
}
