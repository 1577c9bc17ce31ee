package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/internal/lab/nodetest"
)

// Days and byte order marks are read everywhere, and never reach a node.
func TestInputsAcceptDayDurationsAndByteOrderMarks(t *testing.T) {
	t.Parallel()
	save := func(text string) string {
		name := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(name, []byte("\ufeff"+text+"\r\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}

	config := save("backup-every = '7d'\r\nnode-id = '1d'\r\ndata-dir = 'data'\r\nbackup-dir = 'backups'")
	for want, args := range map[string][]string{
		`backup-every = "7d"`: {"config", "show", "--config", config},
		`node-id = "1d"`:      {"config", "show", "--config", config},
		`(line 2)`:            {"config", "show", "--config", save("# n1\r\nbackup-every = 7d")},
		`ok: node`:            {"config", "validate", "--config", config},
		`"ttl":"168h0m0s"`:    {"reserve", "order-0001", "--ttl", "7d"},
		`"ttl":"36h`:          {"exec", "--key", "order-0001", "--ttl", "1.5d", "--", "true"},
		`"retention":"30d"`:   {"ns", "set", "orders", "--expected-version", "1", "--retention", "30d"},
		`"maxLease":"1d"`:     {"ns", "set", "orders", "--expected-version", "1", "--policy", "@" + save(`{"maxLease":"1d"}`)},
	} {
		var seen nodetest.Output
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Authorization") == "Bearer secret" {
				_, _ = io.Copy(&seen, r.Body)
			}
			w.WriteHeader(http.StatusForbidden)
			_, _ = io.WriteString(w, `{"status":403,"code":"forbidden"}`)
		}))

		a := &cli.App{Stdout: &seen, Stderr: &seen, Environ: []string{"ONCED_ENDPOINTS=" + node.URL, "ONCED_TOKEN_FILE=" + save("secret")}}
		a.Run(t.Context(), program, args...)
		node.Close()
		if !strings.Contains(seen.String(), want) {
			t.Errorf("onced %v sent and printed %s, want %s in it", args, &seen, want)
		}
	}
}
