package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

// fullPipe returns the writing end of a pipe that is full, and that nobody reads.
func fullPipe(t *testing.T) *os.File {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	raw, err := w.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var refused error
	err = raw.Control(func(fd uintptr) { // a pipe of os.Pipe does not block until it is passed on
		for refused == nil || errors.Is(refused, syscall.EINTR) {
			_, refused = syscall.Write(int(fd), []byte{'\n'})
		}
	})
	if err != nil || !errors.Is(refused, syscall.EAGAIN) {
		t.Fatalf("filling the pipe: Control returned %v, and the last write %v; want nil and EAGAIN", err, refused)
	}
	return w
}

func TestNodeAndGatewayServeAndStopWhileLogOutputIsBlocked(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()

	port := nodetest.FreePorts(t, 4)
	api, admin := nodetest.Address(port), nodetest.Address(port+3)
	serve := func(address, metric string, args ...string) *localcluster.Process {
		cmd := exec.Command("onced", append(args, "--drain-delay", "0s")...) // TestMain has put it on the PATH
		cmd.Env, cmd.Stdout, cmd.Stderr = localcluster.CleanEnvironment(), fullPipe(t), fullPipe(t)
		p, err := localcluster.Start(cmd)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		for path, want := range map[string]string{"/readyz": "", "/metrics": metric + " 0"} {
			clitest.WaitUntilNoError(t, args[0]+" serves "+path, func() error { return checkURLServesText("http://"+address+path, want) })
		}
		return p
	}

	node := serve(api, "onced_dropped_log_lines_total",
		"server", "--data-dir", t.TempDir(), "--http-addr", api, "--peer-addr", nodetest.Address(port+1))
	gateway := serve(admin, "onced_gateway_dropped_log_lines_total",
		"gateway", "--namespace", "default", "--endpoints", "http://"+api, "--upstream", "http://"+api, "--listen", nodetest.Address(port+2), "--admin-listen", admin)

	for _, p := range []*localcluster.Process{gateway, node} {
		if err := p.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		if code, ended := p.Wait(time.Minute); !ended || code != cli.ExitOK {
			t.Errorf("%s with a blocked log after SIGTERM: ended = %v, exit code %d; want it to end with 0",
				p.Cmd.Args[1], ended, code)
		}
	}
}

func checkURLServesText(url, want string) error {
	client := http.Client{Timeout: nodetest.WaitLimit, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && (resp.StatusCode != http.StatusOK || !strings.Contains(string(body), want)) {
		return fmt.Errorf("status %d, and the body should have %q", resp.StatusCode, want)
	}
	return err
}
