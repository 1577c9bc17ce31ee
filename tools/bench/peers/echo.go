package peers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/host"
)

// echoClients is the number of clients of the echo server.
const echoClients = 64

// EchoCommand is the argument with which this program calls ServeEcho.
const EchoCommand = "echo-server"

// ServeEcho runs a net/http server that returns each body, until the process is
// stopped.
func ServeEcho() error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println(l.Addr())
	return http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.Copy(w, r.Body)
	}))
}

// measureHTTPEcho measures ServeEcho, in a process of its own, with a net/http client.
func measureHTTPEcho(ctx context.Context, dir string, length time.Duration) (machineLimit, error) {
	self, err := os.Executable()
	if err != nil {
		return machineLimit{}, err
	}
	server, err := startProcess(dir, "echo", nil, self, EchoCommand)
	if err != nil {
		return machineLimit{}, err
	}
	defer localcluster.Stop(syscall.SIGTERM, server)

	url := ""
	err = awaitReady(ctx, "the echo", []*localcluster.Process{server}, func(context.Context) error {
		said, err := os.ReadFile(server.Log)
		if err == nil && !strings.HasSuffix(string(said), "\n") {
			err = errors.New("no address yet")
		}
		url = "http://" + strings.TrimSpace(string(said))
		return err
	})
	if err != nil {
		return machineLimit{}, err
	}

	body := `{"key":"` + freshKey() + `","response":"` + responseTo(freshKey()) + `"}`
	start := func(int) (bench.Op, error) {
		c := &http.Client{Transport: &http.Transport{}}
		return func(ctx context.Context) (int, error) {
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
			if err != nil {
				return 0, err
			}
			res, err := c.Do(req)
			if err != nil {
				return 0, err
			}
			defer res.Body.Close()
			got, err := io.ReadAll(res.Body)
			if err := checkResponse(err, string(got) == body); err != nil {
				return 0, err
			}
			return 1, nil
		}, nil
	}

	got, err := bench.Load{
		Clients: echoClients, For: length, Warmup: length / 4, Start: start,
		CPU: func() (time.Duration, error) { return host.TreeCPU([]int{server.Pid()}) },
	}.Run(ctx, nil)
	if err != nil {
		return machineLimit{}, err
	}
	return machineLimit{
		Name: fmt.Sprintf("net/http echo, %d clients", echoClients), P50: got.LatencyMs.P50, Rate: got.OpsPerSecond,
		CPU: got.ServerCpuUs, ClientCPU: got.ClientCpuUs,
	}, nil
}
