package client_test

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

func TestWithEnvironmentReadsEndpointsAPITokenAndCA(t *testing.T) {
	cluster, shown := oncedtest.New(t), make(chan string, 1)
	node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		shown <- r.Header.Get("Authorization")
		r.Header.Del("Authorization")
		cluster.ServeHTTP(w, r)
	}))
	defer node.Close()

	ca := filepath.Join(t.TempDir(), "ca.crt")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: node.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, v := range map[string]string{
		"ENDPOINTS": " " + node.URL + ", ", "TOKEN": "of-the-variable\r\n",
		"CA_FILE": ca, "TOKEN_FILE": "", "CLIENT_CERT": "",
	} {
		t.Setenv("ONCED_"+name, v)
	}

	for want, opts := range map[string][]client.Option{"of-the-variable": nil, "own": {client.WithToken("own")}} {
		c, err := client.New(append(opts, client.WithEnvironment(), client.WithoutDiscovery())...)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.GetNamespace(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := nodetest.Receive(t, shown); got != "Bearer "+want {
			t.Errorf("the node got the Authorization %q, want the API token %q", got, want)
		}
	}

	t.Setenv("ONCED_TOKEN", " \n")
	t.Setenv("ONCED_TOKEN_FILE", ca+".missing")
	if _, err := client.New(client.WithEnvironment()); err == nil || !strings.Contains(err.Error(), "ONCED_TOKEN_FILE") {
		t.Errorf("New with a blank ONCED_TOKEN and a missing file: error = %v, want it to name ONCED_TOKEN_FILE", err)
	}

	t.Setenv("ONCED_TOKEN", "two\nlines")
	if _, err := client.New(client.WithEnvironment()); err == nil || !strings.Contains(err.Error(), "ONCED_TOKEN") {
		t.Errorf("New with an API token of two lines: error = %v, want it to name ONCED_TOKEN", err)
	}
}

func TestNewFailsIfItWouldIgnoreTheNamespaceVariable(t *testing.T) {
	for _, c := range []struct {
		variable  string
		options   []client.Option
		namespace string // "": New fails
	}{
		{"shop", []client.Option{client.WithEnvironment()}, ""},
		{"shop", nil, ""},
		{"shop", []client.Option{client.WithEnvironment(), client.WithNamespace("default")}, "default"},
		{"shop", []client.Option{client.WithNamespace("billing")}, "billing"},
		{"default", []client.Option{client.WithEnvironment()}, "default"},
		{" ", []client.Option{client.WithEnvironment()}, "default"},
	} {
		t.Setenv("ONCED_NAMESPACE", c.variable)
		made, err := client.New(append(c.options, client.WithTransport(oncedtest.New(t)))...)
		if c.namespace == "" {
			if err == nil || !strings.Contains(err.Error(), `add client.WithNamespace("default")`) {
				t.Errorf("ONCED_NAMESPACE=%s with %d options: error %v, want the advice to name default", c.variable, len(c.options), err)
			}
			continue
		}
		if err != nil || made.Namespace() != c.namespace {
			t.Fatalf("ONCED_NAMESPACE=%s with %d options: error %v, want the namespace %s", c.variable, len(c.options), err, c.namespace)
		}
		made.Close()
		oncedtest.New(t).Client() // a unit test has no keys that could move
	}
}
