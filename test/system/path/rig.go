package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

// lease is that of every system. It is short, so that pauses and cuts outlast it.
const lease = 2 * time.Second

// system is what keeps the keys, and the guards that ask it.
type system interface {
	// start starts the tier "node", and then the guards.
	start(ctx context.Context) error
	// isLeader reports whether a node says that it takes the writes.
	isLeader(ctx context.Context, node *program) bool
	// handOver prepares a node for a planned stop.
	handOver(ctx context.Context, node *program) error
	// replace brings a killed node back with an empty disk.
	replace(ctx context.Context, node *program) error
	// readKeyStates sets the State of each order.
	readKeyStates(ctx context.Context, orders []*order) error
}

// rig is all that runs in one run.
type rig struct {
	options
	dir       string
	nextPort  int
	network   network
	programs  []*program
	ledgerURL string
	guardURLs map[string]string // nginx's URL for each tier of guards
	system    system
	callers   *callers
	queue     *kafkaQueue // nil without consumers
}

func (r *rig) nextAddress() string {
	r.nextPort++
	return localcluster.Address(r.nextPort - 1)
}

// addProgram adds an instance to a tier, with a link for each of its ports.
func (r *rig) addProgram(tier string, ports int) *program {
	p := &program{name: tier + strconv.Itoa(len(r.programsIn(tier))+1), tier: tier, dir: r.dir, stopSignal: syscall.SIGTERM}
	for range ports {
		p.links = append(p.links, &proxyLink{network: &r.network, to: p, front: r.nextAddress(), back: r.nextAddress()})
	}
	r.programs = append(r.programs, p)
	return p
}

// addServerPair adds two instances of an HTTP server that listens on $PORT.
func (r *rig) addServerPair(tier string, env []string, args ...string) {
	for range 2 {
		r.addServer(tier, env, args...)
	}
}

func (r *rig) addServer(tier string, env []string, args ...string) *program {
	p := r.addProgram(tier, 1)
	own := []string{"PORT=" + portOf(p.links[0].back), "LEDGER=" + r.ledgerURL, "PGAPPNAME=" + p.name}
	p.args, p.env = args, append(own, env...)
	p.ready = httpReadyCheck(plainHTTP, "http://"+p.links[0].front+"/ready")
	return p
}

func (r *rig) programsIn(names ...string) []*program {
	return slices.DeleteFunc(slices.Clone(r.programs), func(p *program) bool { return !slices.Contains(names, p.tier) })
}

// urls returns where the instances of a tier are called.
func (r *rig) urls(scheme, tier string) (urls []string) {
	for _, p := range r.programsIn(tier) {
		urls = append(urls, scheme+p.links[0].front)
	}
	return urls
}

func (r *rig) writeFile(name, text string) error {
	return os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600)
}

func (r *rig) start(ctx context.Context) (err error) {
	if r.nextPort, err = localcluster.FreePorts(60); err != nil {
		return err
	}
	if err := os.Chmod(r.dir, 0o711); err != nil { // PostgreSQL and nginx may run as another user
		return err
	}
	if err := r.startLedger(ctx); err != nil {
		return err
	}
	r.addServerPair("service", nil, r.self, "service")
	if err := startAndAwaitReady(ctx, r.programsIn("service")...); err != nil {
		return err
	}
	if err := r.system.start(ctx); err != nil {
		return err
	}
	return r.startNginx(ctx)
}

// startNginx puts the settings that users are given before each pair of guards.
func (r *rig) startNginx(ctx context.Context) error {
	example, err := os.ReadFile(filepath.Join(r.source, "examples/proxies/nginx.conf"))
	if err != nil {
		return err
	}

	called := slices.DeleteFunc(slices.Clone(r.guards), func(tier string) bool { return tier == consumerTier })
	p := r.addProgram("nginx", len(called))
	conf := "daemon off; pid nginx.pid; error_log stderr crit; events { worker_connections 4096; }\nhttp {\naccess_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		conf += kind + "_temp_path nginx-temp;\n"
	}

	r.guardURLs = map[string]string{}
	for i, tier := range called {
		text, pair := string(example), r.urls("", tier)
		for old, ours := range map[string]string{
			"onced_gateways": tier, "127.0.0.1:8000": p.links[i].back,
			// By default nginx avoids an instance for 10 s, and the next fault comes sooner.
			"127.0.0.1:4780": pair[0] + " max_fails=0", "127.0.0.1:4790": pair[1] + " max_fails=0",
		} {
			if !strings.Contains(text, old) {
				return fmt.Errorf("examples/proxies/nginx.conf no longer has %s", old)
			}
			text = strings.ReplaceAll(text, old, ours)
		}
		conf += text
		r.guardURLs[tier] = "http://" + p.links[i].front
	}

	status := r.nextAddress()
	if err := r.writeFile("nginx.conf", conf+"server { listen "+status+"; return 200; }\n}\n"); err != nil {
		return err
	}
	p.args = []string{"nginx", "-p", r.dir, "-c", "nginx.conf", "-e", "stderr"}
	p.ready = httpReadyCheck(plainHTTP, "http://"+status)
	return startAndAwaitReady(ctx, p)
}

func (r *rig) close() {
	if r.queue != nil {
		r.queue.close()
	}
	for _, p := range slices.Backward(r.programs) {
		switch {
		case p.Process == nil:
		case p.tier == "ledger": // a kill would leave its shared memory behind
			localcluster.Stop(p.stopSignal, p.Process)
		default:
			_ = p.kill()
		}
	}
}
