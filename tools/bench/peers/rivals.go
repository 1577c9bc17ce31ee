package peers

import (
	"context"
	"encoding/json"
	"net/http"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

// What guards the work of a clientProgram.
const (
	byOnced      = "onced"
	byPowertools = "powertools" // the idempotency utility of Powertools for AWS Lambda, on Valkey
	byRedis      = "redis"      // a few lines around a Redis client
)

// toolchain is what runs a clientProgram.
type toolchain struct {
	name         string
	suffix       string        // of its scripts
	warmupFactor time.Duration // how many times the usual warm-up it gets, for its compiler
}

var (
	golang = toolchain{"go", "", 1}
	python = toolchain{"python", ".py", 1}
	node   = toolchain{"node", ".mjs", 4}
)

// clientProgram is a program that runs as a process of its own, and the servers that it can use.
type clientProgram struct {
	name, settings string
	kind           toolchain
	guard          string
	root           string // of the repository
	clients        string // the tree with the clients of onced
	cluster        *onced
	store          *valkey
	packages       string // the folder with the packages of rivals/, if it needs them
	built          string // its binary
}

// install gets the packages that are pinned in rivals/.
func (p *clientProgram) install(ctx context.Context) (err error) {
	p.packages, err = runIn(ctx, p.root, "scripts/install/tools.sh", p.kind.name, "rivals")
	return err
}

func (p *clientProgram) interpreter() string {
	switch {
	case p.kind != python:
		return p.kind.name
	case p.packages != "":
		return filepath.Join(p.packages, "bin", "python")
	}
	return "python3"
}

// path returns the absolute path of a file in the repository.
func (p *clientProgram) path(name string) string { return filepath.Join(p.root, name) }

// invocation returns the command line and the additional environment that run the named script
// with job, as JSON.
func (p *clientProgram) invocation(ctx context.Context, name string, job any) (line, env []string, err error) {
	env = []string{
		"CLIENT_TREE=" + p.clients, "PYTHONPATH=" + filepath.Join(p.clients, "clients/python"),
		"NODE_PATH=" + filepath.Join(p.packages, "node_modules"),
	}
	if p.guard == byOnced {
		urls, err := p.cluster.endpoints(ctx)
		if err != nil {
			return nil, nil, err
		}
		env = append(env, "ONCED_ENDPOINTS="+strings.Join(urls, ","))
		if p.cluster.secure {
			env = append(env, "ONCED_CA_FILE="+p.cluster.cluster.CAFile, "ONCED_TOKEN="+p.cluster.token)
		}
	}
	line = []string{p.interpreter(), p.path("tools/bench/peers/" + name + p.kind.suffix)}
	if p.kind == golang {
		line = []string{p.built}
	}
	arg, err := json.Marshal(job)
	return append(line, string(arg)), env, err
}

func (p *clientProgram) nextWarmupFactor() time.Duration { return p.kind.warmupFactor }

var versionNumber = regexp.MustCompile(`\d+(\.\d+)*`)

func (p *clientProgram) info() systemInfo {
	if p.kind == golang {
		return systemInfo{p.name, strings.TrimPrefix(runtime.Version(), "go"), p.settings}
	}
	said, _ := commandOutput(p.interpreter(), "--version")
	return systemInfo{p.name, versionNumber.FindString(said), p.settings}
}

// webService is a service that echoes POST /orders behind a middleware. Its program gets a
// serviceJob as its argument. Its processor time does not include that of the store.
type webService struct {
	clientProgram
	proxy
}

type serviceJob struct {
	Guard string `json:"guard"`
	Redis string `json:"redis"`
	Port  int    `json:"port"`
}

func (w *webService) start(ctx context.Context, dir string) error {
	if err := w.install(ctx); err != nil {
		return err
	}
	port, err := localcluster.FreePorts(1)
	if err != nil {
		return err
	}
	w.address = localcluster.Address(port)
	line, env, err := w.invocation(ctx, "service", serviceJob{w.guard, w.store.address, port})
	if err != nil {
		return err
	}
	return w.launch(ctx, dir, "env", slices.Concat(env, line)...)
}

func (w *webService) connect(ctx context.Context, j callerJob) (callers, error) {
	return connectGoroutines(ctx, j, true, func() (systemClient, error) {
		c := &http.Client{Transport: &http.Transport{}}
		return systemClient{
			guard:  func(ctx context.Context, key string) error { return w.post(ctx, c, key, j.work.document(), false) },
			replay: func(ctx context.Context, key string) error { return w.post(ctx, c, key, j.work.document(), true) },
			close:  c.CloseIdleConnections,
		}, nil
	})
}
