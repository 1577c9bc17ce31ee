package keys

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

func TestExecWarnsOnceOfAnUnreadableTokenFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = os.Remove(file)
		w.WriteHeader(http.StatusUnauthorized)
		_, _ = io.WriteString(w, `{"status":401,"code":"unauthorized"}`)
	}))
	defer node.Close()
	got := program.Run(t, []string{"ONCED_ENDPOINTS=" + node.URL}, "", "exec", "--token-file", file, "--key", "order-0001", "--", "true")
	if strings.Count(got.Stderr, "previous API token stays in use: "+file) != 1 || got.Code == cli.ExitOK {
		t.Errorf("exec whose API token file is removed: %+v, want a failure and one warning that names the file", got)
	}
}
