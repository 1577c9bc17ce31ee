package setup

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
)

func TestGatewayInitFinishesAfterTheResponseToItsTokenWasLost(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	endpoints, _ := program.StartDevCluster(t, "--nodes", "1", "--port", strconv.Itoa(clitest.FreePortBlock(t, 1)))
	node, err := url.Parse(endpoints[0])
	clitest.RequireNoError(t, err)
	proxy := httputil.NewSingleHostReverseProxy(node)
	lossy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	defer lossy.Close()

	dir := t.TempDir()
	args := []string{"gateway", "init", "shop-gateway", "-n", "shop", "--upstream", "http://127.0.0.1:9", "--caller", "none", "--dir", dir}
	program.Run(t, []string{"ONCED_ENDPOINTS=" + lossy.URL}, "", args...).AssertExitAndOutput(t, cli.ExitUnavailable)
	if _, err := os.Stat(filepath.Join(dir, "shop-gateway")); err == nil {
		t.Error("the gateway's folder exists after a failure, want none that could be installed")
	}
	env := []string{"ONCED_ENDPOINTS=" + endpoints[0]}
	program.Run(t, env, "", "token", "ls").AssertExitAndOutput(t, cli.ExitOK, "shop-gateway")

	// The cluster refuses the name with any other secret.
	program.Run(t, env, "", args...).AssertExitAndOutput(t, cli.ExitOK, "made ")
	if left, _ := filepath.Glob(dir + "/*"); len(left) != 1 || !strings.HasSuffix(left[0], "/shop-gateway") {
		t.Errorf("after the second run, the cluster's folder has %v, want only shop-gateway", left)
	}
}

func TestGatewayInitChangesNothingIfItCannotWriteItsFolder(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	endpoints, _ := program.StartDevCluster(t, "--nodes", "1", "--port", strconv.Itoa(clitest.FreePortBlock(t, 1)))
	env := []string{"ONCED_ENDPOINTS=" + endpoints[0]}

	program.Run(t, env, "", "gateway", "init", "shop-gateway", "-n", "shop", "--upstream", "http://127.0.0.1:9", "--dir", os.DevNull).
		AssertExitAndOutput(t, cli.ExitInternal, "not a directory")
	for _, kind := range []string{"token", "ns"} {
		if got := program.Run(t, env, "", kind, "ls"); got.Code != cli.ExitOK || strings.Contains(got.Stdout, "shop") {
			t.Errorf("%s ls after the failure: %+v, want a list without shop", kind, got)
		}
	}
}
