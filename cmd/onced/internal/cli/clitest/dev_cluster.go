package clitest

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/internal/netaddr"
)

// StartDevCluster runs dev in this process until the test ends, and gives the
// endpoints once it has printed them.
func (program Program) StartDevCluster(t testing.TB, args ...string) (endpoints []string, stop func() int) {
	t.Helper()
	var stdout, stderr testio.Buffer
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("dev wrote:\n%s", stderr.String())
		}
	})

	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	a := &cli.App{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr, Environ: []string{nodetest.LongRaftTimeoutsEnv}}
	done := make(chan int, 1)
	go func() { done <- a.Run(ctx, program, append([]string{"dev", "-o", "json"}, args...)...) }()

	ended := false
	stop = func() int {
		if ended {
			return 0
		}
		ended = true
		cancel()
		select {
		case code := <-done:
			waitUntilNodePortsAreFree(t, endpoints)
			return code
		case <-time.After(nodetest.WaitLimit):
			t.Error("dev does not end")
			return -1
		}
	}
	t.Cleanup(func() { stop() })

	var ready struct {
		Endpoints []string `json:"endpoints"`
	}
	WaitUntilNoError(t, "dev is ready", func() error {
		select {
		case code := <-done:
			ended = true
			t.Fatalf("dev ended with exit code %d before it was ready: %s", code, stderr.String())
		default:
		}
		line, _, complete := strings.Cut(stdout.String(), "\n")
		if !complete {
			return fmt.Errorf("printed %q", line)
		}
		return json.Unmarshal([]byte(line), &ready)
	})
	if strings.Count(stdout.String(), "\n") != 1 {
		t.Errorf("dev -o json printed\n%s\nwant one line", stdout.String())
	}
	return ready.Endpoints, stop
}

// waitUntilNodePortsAreFree waits until the ports of nodes that ran in this process are closed. A child
// that another test is starting has a copy of every socket until its exec.
func waitUntilNodePortsAreFree(t testing.TB, endpoints []string) {
	t.Helper()
	for _, e := range endpoints {
		port := int(netip.MustParseAddrPort(strings.TrimPrefix(e, "http://")).Port())
		ctx, cancel := nodetest.WithElasticTimeout(context.Background(), 20*time.Second) // also after the test's end
		for !localcluster.IsFree(port) || !localcluster.IsFree(port+1) {
			if apicall.Pause(ctx, time.Millisecond) != nil {
				t.Errorf("the ports of %s stay open", e)
				break
			}
		}
		cancel()
	}
}

// FreePortBlock returns a base port whose block of n nodes is free just now.
func FreePortBlock(t testing.TB, n int) int { return nodetest.FreePorts(t, n*netaddr.PortStep) }

// DeadEndpoint returns an endpoint that refuses connections. The port of a closed
// httptest server would not do: the kernel may give it to the next one.
func DeadEndpoint(t testing.TB) string { return "http://" + nodetest.Address(FreePortBlock(t, 1)) }
