// Package shops tests the recipes of docs/gateway/checkout.md and examples/shops/README.md as they
// are printed, and counts the charges at a mock provider. The tests with real applications have the
// tag long, and scripts/check/shops.sh runs them.
package shops

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

const (
	documentedGatewayURL = "http://127.0.0.1:4780"

	checkoutPage    = "../../../docs/gateway/checkout.md"
	singleShopsPage = "../../../examples/shops/README.md"
)

var (
	upstreamLinePattern = regexp.MustCompile(`(?m)^upstream = ".*"`)
	parkedCallsPattern  = regexp.MustCompile(`(?m)^onced_parked_calls [1-9]`)
)

// printedSection returns the section with this heading, from whichever of the two pages has it.
func printedSection(t *testing.T, heading string) manual.Page {
	t.Helper()
	if page := manual.Read(t, singleShopsPage); slices.Contains(page.Headings(), heading) {
		return page.Section(heading)
	}
	return manual.Read(t, checkoutPage).Section(heading)
}

// recipeGateway is a gateway with one of the page's recipes, and its cluster.
type recipeGateway struct {
	url       string
	endpoints []string
	env       []string // for the page's commands
}

// startGateway runs the page's commands with the recipe under a heading. Only the addresses
// differ from the page, and the texts that edits replaces, as pairs of old and new.
func startGateway(t *testing.T, heading, upstream string, edits ...string) *recipeGateway {
	t.Helper()
	nodetest.NeedPrograms(t, "curl", "awk")
	g := &recipeGateway{endpoints: nodetest.Endpoints(nodetest.StartDevCluster(t))}
	endpoints := strings.Join(g.endpoints, ",")
	g.env = []string{"PATH=" + filepath.Dir(nodetest.BuildOnced(t)) + ":" + os.Getenv("PATH"), "ONCED_ENDPOINTS=" + endpoints}

	recipe := replaceEach(t, printedSection(t, heading).Blocks()[0].Text, edits...)
	recipe = upstreamLinePattern.ReplaceAllLiteralString(recipe, `upstream = "`+upstream+`"`)
	config := filepath.Join(t.TempDir(), "gateway.toml")
	if err := os.WriteFile(config, []byte(recipe), 0o600); err != nil {
		t.Fatal(err)
	}

	setup, flags, found := strings.Cut(printedSection(t, "Start the gateway").ShellBlocks()[0], "onced gateway ")
	if !found {
		t.Fatal("the page starts no gateway")
	}
	if out, err := g.shellCommand(t, setup).CombinedOutput(); err != nil {
		t.Fatalf("the page's set-up commands %s failed: %v\n%s", setup, err, out)
	}
	port := nodetest.FreePorts(t, 2)
	listen, admin := nodetest.Address(port), nodetest.Address(port+1)
	nodetest.Start(t, slices.Concat(
		[]string{"gateway", "--listen", listen, "--admin-listen", admin, "--endpoints", endpoints},
		strings.Fields(replaceEach(t, flags, "gateway.toml", config)))...)
	nodetest.Eventually(t, "the gateway is ready", func() bool {
		status, _ := httpGet("http://" + admin + "/readyz")
		return status == http.StatusOK
	})
	g.url = "http://" + listen
	return g
}

// replaceEach replaces pairs of old and new texts. The test fails if an old one is missing.
func replaceEach(t *testing.T, text string, pairs ...string) string {
	t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		if !strings.Contains(text, pair[0]) {
			t.Fatalf("the page has no %s in:\n%s", pair[0], text)
		}
		text = strings.ReplaceAll(text, pair[0], pair[1])
	}
	return text
}

// httpGet returns the status 0 if there is no response.
func httpGet(url string) (status int, body string) {
	response, err := http.Get(url)
	if err != nil {
		return 0, ""
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(text)
}

func (g *recipeGateway) shellCommand(t *testing.T, script string, env ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Env = slices.Concat(localcluster.CleanEnvironment(), g.env, env)
	return cmd
}

// runRunbook runs the operator's commands under a heading of the page, for one key.
func (g *recipeGateway) runRunbook(t *testing.T, heading, key string) (output string, err error) {
	t.Helper()
	out, err := g.shellCommand(t, printedSection(t, heading).ShellBlocks()[0], "KEY="+key).CombinedOutput()
	return string(out), err
}

func (g *recipeGateway) mustRunRunbook(t *testing.T, heading, key string) {
	t.Helper()
	if out, err := g.runRunbook(t, heading, key); err != nil {
		t.Fatalf("the operator's commands under %q failed: %v\n%s", heading, err, out)
	}
}

// resolveAsNotCharged gives the verdict that the page names for a payment that the provider does not have.
func (g *recipeGateway) resolveAsNotCharged(t *testing.T, key string) {
	t.Helper()
	const verdict = "--verdict not_applied --unbound"
	page := printedSection(t, "An uncertain payment")
	if !strings.Contains(page.Prose(), verdict) || !strings.Contains(page.Prose(), "--sure") {
		t.Fatal("the page does not have", verdict, "and --sure")
	}
	script := replaceEach(t, page.ShellBlocks()[0], "--verdict committed", verdict+" --sure")
	if out, err := g.shellCommand(t, script, "KEY="+key).CombinedOutput(); err != nil {
		t.Fatalf("the verdict is refused: %v\n%s", err, out)
	}
}

func (g *recipeGateway) wantListedAsUncertain(t *testing.T, key string) {
	t.Helper()
	nodetest.Eventually(t, "onced uncertain lists "+key, func() bool {
		out, _ := g.shellCommand(t, "onced uncertain").Output()
		return bytes.Contains(out, []byte(key))
	})
}

// hasWaitingDuplicate reports whether a request waits for the outcome of another.
func (g *recipeGateway) hasWaitingDuplicate() bool {
	return slices.ContainsFunc(g.endpoints, func(node string) bool {
		_, metrics := httpGet(node + "/metrics")
		return parkedCallsPattern.MatchString(metrics)
	})
}

// payingCustomer sends the request that the page prints for a recipe.
type payingCustomer struct {
	gateway *recipeGateway
	heading string
	url     string // of the gateway, or of the shop itself
	session string
	order   string
}

// inFlightPayment is a request under way.
type inFlightPayment struct {
	curl           *exec.Cmd
	stdout, stderr bytes.Buffer
}

// startPayment sends the request. edits are pairs of a printed text and its replacement.
func (p payingCustomer) startPayment(t *testing.T, edits ...string) *inFlightPayment {
	t.Helper()
	line := replaceEach(t, printedSection(t, p.heading).ShellBlocks()[0], append([]string{documentedGatewayURL, p.url}, edits...)...)
	sent := &inFlightPayment{curl: p.gateway.shellCommand(t, "exec "+line, "SESSION="+p.session, "ORDER="+p.order)}
	sent.curl.Stdout, sent.curl.Stderr = &sent.stdout, &sent.stderr
	if err := sent.curl.Start(); err != nil {
		t.Fatal(err)
	}
	return sent
}

// payAndExpect sends the request, and checks the response as payment.wantResponse does.
func (p payingCustomer) payAndExpect(t *testing.T, status, text string, edits ...string) {
	t.Helper()
	p.startPayment(t, edits...).wantResponse(t, status, text)
}

// wantResponse waits for the response, which must have the status, and the text in its headers or its body.
func (p *inFlightPayment) wantResponse(t *testing.T, status, text string) {
	t.Helper()
	if err := p.curl.Wait(); err != nil {
		t.Fatalf("curl: %v\n%s", err, &p.stderr)
	}
	if got := p.stdout.String(); !strings.HasPrefix(got, "HTTP/1.1 "+status) || !strings.Contains(got, text) {
		t.Fatalf("payment: want status %s with %s, got:\n%s", status, text, got)
	}
}

// disconnect ends the caller, so that the response is lost.
func (p *inFlightPayment) disconnect() {
	_ = p.curl.Process.Kill()
	_ = p.curl.Wait()
}
