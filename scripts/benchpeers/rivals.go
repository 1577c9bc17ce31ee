package main

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/localcluster"
)

// What guards the work of a script.
const (
	byOnced      = "onced"
	byPowertools = "powertools" // the idempotency utility of Powertools for AWS Lambda, on Redis
	byRedis      = "redis"      // a few lines around a Redis client
)

// script is a program in Python or JavaScript, and the servers that it can use.
type script struct {
	name, settings string
	python         bool
	guard          string
	root           string // of the repository
	cluster        *onced
	redis          *redis
	packages       string // the folder with the packages of rivals/, if it needs them
}

// install gets the packages that are pinned in rivals/.
func (s *script) install(ctx context.Context) error {
	kind := "node"
	if s.python {
		kind = "python"
	}
	cmd := exec.CommandContext(ctx, "scripts/tools.sh", kind, "rivals")
	cmd.Dir, cmd.Stderr = s.root, os.Stderr
	folder, err := cmd.Output()
	s.packages = strings.TrimSpace(string(folder))
	return err
}

func (s *script) interpreter() string {
	switch {
	case !s.python:
		return "node"
	case s.packages != "":
		return filepath.Join(s.packages, "bin", "python")
	}
	return "python3"
}

// invocation returns the arguments and the additional environment that run the named script
// with job, as JSON.
func (s *script) invocation(ctx context.Context, name string, job any) (args, env []string, err error) {
	root, err := filepath.Abs(s.root)
	if err != nil {
		return nil, nil, err
	}
	env = []string{"PYTHONPATH=" + filepath.Join(root, "clients", "python"), "NODE_PATH=" + filepath.Join(s.packages, "node_modules")}
	if s.guard == byOnced {
		urls, err := s.cluster.endpoints(ctx)
		if err != nil {
			return nil, nil, err
		}
		env = append(env, "ONCED_ENDPOINTS="+strings.Join(urls, ","))
	}
	file := name + ".mjs"
	if s.python {
		file = name + ".py"
	}
	arg, err := json.Marshal(job)
	return []string{filepath.Join(root, "scripts", "benchpeers", file), string(arg)}, env, err
}

func (s *script) facts() facts {
	said, _ := output(s.interpreter(), "--version")
	return facts{s.name, strings.TrimPrefix(version(said, "Python"), "v"), s.settings}
}

// webService is a service that echoes POST /orders behind a middleware. Its program gets a
// serviceJob as its argument. Its processor time does not include that of the store.
type webService struct {
	script
	proxy
}

type serviceJob struct {
	Guard string `json:"guard"`
	Redis string `json:"redis"`
	Port  int    `json:"port"`
}

func (w *webService) begin(ctx context.Context, dir string) error {
	if err := w.install(ctx); err != nil {
		return err
	}
	port, err := localcluster.FreePorts(1)
	if err != nil {
		return err
	}
	w.address = localcluster.Address(port)
	args, env, err := w.invocation(ctx, "service", serviceJob{w.guard, w.redis.address, port})
	if err != nil {
		return err
	}
	return w.launch(ctx, dir, "env", slices.Concat(env, []string{w.interpreter()}, args)...)
}

func (w *webService) run(ctx context.Context, j job) (*bench.Result, error) {
	if !w.python {
		j.warmup *= nodeWarmups
	}
	return runCallers(ctx, j, true, func() (calls, error) {
		c := &http.Client{Transport: &http.Transport{}}
		return calls{
			guard:  func(ctx context.Context, key string) error { return w.post(ctx, c, key, false) },
			replay: func(ctx context.Context, key string) error { return w.post(ctx, c, key, true) },
			close:  c.CloseIdleConnections,
		}, nil
	})
}
