package serve

import (
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/internal/memnode"
)

func TestDevCreatesNamespaces(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	flags := []string{"--nodes", "1", "--port", strconv.Itoa(clitest.FreePortBlock(t, 1)), "--data-dir", t.TempDir()}
	endpoints, stop := program.StartDevCluster(t, append(flags, "--namespace", "shop, mail", "-n", "gone")...)
	run := func(args ...string) string {
		t.Helper()
		got := program.Run(t, []string{"ONCED_ENDPOINTS=" + endpoints[0]}, "", args...)
		if got.Code != cli.ExitOK {
			t.Fatalf("onced %v: %+v, want exit code 0", args, got)
		}
		return got.Stdout
	}
	run("reserve", "order-7001", "-n", "mail", "--request", "1")
	run("ns", "set", "shop", "--ttl", "72h")
	run("ns", "rm", "gone")
	before := run("ns", "get", "shop", "-o", "json")
	stop()

	_, stop = program.StartDevCluster(t, append(flags, "-n", "shop,later")...)
	if after := run("ns", "get", "shop", "-o", "json"); after != before {
		t.Errorf("a second start has changed the namespace from\n%sto\n%s", before, after)
	}
	run("ns", "get", "later")
	stop()

	got := program.Run(t, nil, "", append([]string{"dev", "-n", "gone"}, flags...)...)
	if got.Code != cli.ExitRefused || !strings.Contains(got.Stderr, "gone was deleted") {
		t.Errorf("dev -n with a deleted namespace: %+v, want exit code 78 and the cause", got)
	}
	for _, name := range []string{"", "a b", "shop,", "../x"} {
		got := program.Run(t, nil, "", append([]string{"dev", "-n", name}, flags...)...)
		if got.Code != cli.ExitUsage || !strings.Contains(got.Stderr, "--namespace") || got.Stdout != "" {
			t.Errorf("dev -n %q: %+v, want only a usage error about --namespace", name, got)
		}
	}
}

func TestDevSaysThatANamespaceItCreatesForgets(t *testing.T) {
	t.Parallel()
	for level, want := range map[uint32]bool{8: true, 9: false} {
		machine := fsm.New(fsm.NewMemory())
		node := memnode.New(new(sync.Mutex), machine, func() fsm.Moment { return memnode.At(time.Now()) },
			func([]*fsm.Command) error { return nil })
		node.Apply(&fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: level})
		server := httptest.NewServer(httpapi.New(httpapi.Options{Node: node}))
		defer server.Close()

		var said strings.Builder
		err := (&devOptions{namespaces: []string{"shop"}}).createNamespaces(t.Context(), []string{server.URL}, &said)
		if err != nil || strings.Contains(said.String(), "onced ns set shop --keep-forever") != want {
			t.Errorf("at level %d: error %v, message %q; want a message: %t", level, err, &said, want)
		}
	}
}
