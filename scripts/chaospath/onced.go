package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/internal/sentkey"
)

// onced is three nodes with TLS and tokens, two gateways, and the middlewares.
type onced struct {
	*rig
	plan *localcluster.Plan
}

func (o *onced) environment(token string) []string {
	return []string{"ONCED_ENDPOINTS=" + strings.Join(o.urls("https://", "node"), ","), "ONCED_CA_FILE=" + o.plan.CAFile, "ONCED_TOKEN=" + token}
}

func (o *onced) admin(ctx context.Context, args ...string) ([]byte, error) {
	admin := program{dir: o.dir, env: o.environment(o.plan.Token)}
	return admin.output(ctx, slices.Concat([]string{o.binary}, args, []string{"--timeout", "20s"})...)
}

// operate repeats an admin's command until it succeeds. A try that failed may have taken
// effect, so undo comes before each, unless it is nil.
func (o *onced) operate(ctx context.Context, undo func(context.Context) error, args ...string) (out []byte, err error) {
	err = await(ctx, "onced "+args[0], func(ctx context.Context) (undone error) {
		if undo != nil {
			undone = undo(ctx)
		}
		if out, err = o.admin(ctx, args...); err != nil {
			return errors.Join(undone, err)
		}
		return nil
	})
	return out, err
}

func memberAddress(node *program) string {
	return node.links[0].front + ":" + portOf(node.links[1].front)
}

func (o *onced) start(ctx context.Context) error {
	first := cmp.Or(o.release, o.binary)
	o.plan = localcluster.NewPlan(filepath.Join(o.dir, "cluster"), 0, 0)
	for range 3 {
		p := o.add("node", 2)
		o.plan.Nodes = append(o.plan.Nodes, localcluster.Node{ID: p.name, HTTP: memberAddress(p)})
	}
	if err := o.plan.Secure(first); err != nil {
		return err
	}
	for i, p := range o.tier("node") {
		p.args = append([]string{first}, o.plan.Args(i, "--http-addr", p.links[0].back, "--peer-addr", p.links[1].back,
			"--peer-advertise", p.links[1].front, "--snapshot-threshold", "3000")...)
		p.ready = answers(o.plan.Client, "https://"+p.links[0].front+"/readyz")
	}
	if err := start(ctx, o.tier("node")...); err != nil {
		return err
	}
	for _, tier := range o.guards() {
		if err := o.addGuards(ctx, tier); err != nil {
			return err
		}
	}
	return start(ctx, o.tier(o.guards()...)...)
}

// addGuards adds a pair of guards, with a namespace and a token of their own.
func (o *onced) addGuards(ctx context.Context, tier string) error {
	caller := "function"
	if tier == "gateway" {
		caller = "header:X-Customer"
	}
	if _, err := o.operate(ctx, nil, "ns", "set", tier, "--lease", lease.String(), "--max-lease", lease.String(), "--caller", caller); err != nil {
		return err
	}
	revoke := func(ctx context.Context) error {
		_, err := o.admin(ctx, "token", "rm", tier)
		return err
	}
	out, err := o.operate(ctx, revoke, "token", "add", tier, "--role", "write", "-n", tier, "-o", "json")
	if err != nil {
		return err
	}
	var token struct{ Secret string }
	if err := json.Unmarshal(out, &token); err != nil {
		return err
	}
	env, services := o.environment(token.Secret), filepath.Join(o.source, "scripts/chaospath/services")
	switch tier {
	case "python":
		o.addPair(tier, env, "python3", filepath.Join(services, "service.py"))
	case "typescript":
		o.addPair(tier, append(env, "NODE_PATH="+o.dir+":"+os.Getenv("NODE_PATH")), "node", filepath.Join(services, "service.cjs"))
		return os.Symlink(filepath.Join(o.source, "clients/typescript"), filepath.Join(o.dir, "onced"))
	default:
		for range 2 {
			p, admin := o.add(tier, 1), o.address()
			p.env, p.ready = env, answers(plainHTTP, "http://"+admin+"/readyz")
			p.args = []string{
				"", "gateway", "--config", p.name + ".toml", "--listen", p.links[0].back, "--admin-listen", admin,
				"--endpoints", strings.Join(o.urls("https://", "node"), ","), "--ca-file", o.plan.CAFile,
			}
			err = errors.Join(err, o.install(p, cmp.Or(o.release, o.binary)))
		}
	}
	return err
}

// install sets the binary of a node or gateway for its next start.
func (r *rig) install(p *program, binary string) error {
	p.args[0] = binary
	if p.tier != "gateway" {
		return nil
	}
	services := r.urls("http://", "service")
	upstream := fmt.Sprintf("upstreams = [%q, %q]\nupstream-ready = '/ready'\nconnect-wait = '5s'", services[0], services[1])
	redrive := "redrive-for = '18h'\neffect-header = 'X-Effect-Id'"
	if binary == r.release { // it neither balances nor redrives
		upstream, redrive = fmt.Sprintf("upstream = %q", services[slices.Index(r.tier("gateway"), p)]), ""
	}
	return r.write(p.name+".toml", upstream+`
namespace = 'gateway'
caller = 'header:X-Customer'
trusted-proxies = ['127.0.0.1']
[[routes]]
path = '/plain'
[[routes]]
path = '/redriven'
`+redrive)
}

func (o *onced) leads(ctx context.Context, node *program) bool {
	header, err := get(ctx, o.plan.Client, "https://"+node.links[0].back+"/healthz")
	return err == nil && header.Get("Onced-Leader") == node.name
}

func (*onced) handOver(context.Context, *program) error { return nil } // it does so by itself

// awaitBatches shows that the load makes the gateways join their calls.
func (o *onced) awaitBatches(ctx context.Context) error {
	counter := regexp.MustCompile(`onced_requests_total{namespace="gateway",operation="batch",outcome="batch"} [1-9]`)
	return await(ctx, "a batch of a gateway", func(ctx context.Context) error {
		for _, url := range o.urls("https://", "node") {
			req, _ := http.NewRequestWithContext(ctx, http.MethodGet, url+"/metrics", nil)
			req.Header.Set("Authorization", "Bearer "+o.plan.Token)
			res, err := o.plan.Client.Do(req)
			if err != nil {
				return err
			}
			found := counter.MatchReader(bufio.NewReader(res.Body))
			res.Body.Close()
			if found {
				return nil
			}
		}
		return errors.New("no node has counted one")
	})
}

func (o *onced) replace(ctx context.Context, node *program) error {
	remove := func(ctx context.Context) error {
		_, err := o.admin(ctx, "node", "remove", node.name)
		return errors.Join(err, os.RemoveAll(filepath.Join(o.plan.Dir, node.name)))
	}
	if _, err := o.operate(ctx, remove, "node", "add", "--dir", o.plan.Dir, node.name+"="+memberAddress(node)); err != nil {
		return err
	}
	if err := start(ctx, node); err != nil {
		return err
	}
	return await(ctx, "the vote of "+node.name, func(ctx context.Context) error {
		out, err := o.admin(ctx, "node", "ls")
		if err == nil && !strings.Contains(string(out), "3 of 3 votes") {
			return errors.New(string(out))
		}
		return err
	}, node)
}

func (o *onced) states(ctx context.Context, orders []*order) error {
	for _, tier := range o.guards() {
		states, err := o.statesIn(ctx, tier)
		if err != nil {
			return err
		}
		for _, each := range orders {
			if each.Route.Guard == tier {
				each.State = cmp.Or(states[sentkey.Key{Sent: each.Key, Caller: each.Customer}.Stored()], free)
			}
		}
	}
	return nil
}

// statesIn reads a namespace. A key counts as listed only if `onced uncertain` would show it.
func (o *onced) statesIn(ctx context.Context, namespace string) (map[string]state, error) {
	c, err := client.New(client.WithEndpoints(o.urls("https://", "node")...), client.WithCAFile(o.plan.CAFile), client.WithToken(o.plan.Token),
		client.WithNamespace(namespace), client.WithBudget(patience), client.WithTryTimeout(patience/6))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	states := map[string]state{}
	err = eachRecord(func(cursor string) ([]idem.Record, string, error) {
		page, err := c.List(ctx, client.ListRequest{Limit: 1000, Cursor: cursor})
		if err != nil {
			return nil, "", err
		}
		return page.Records, page.NextCursor, nil
	}, func(r idem.Record) {
		if r.Status != "released" {
			states[r.Key] = state(r.Status)
		}
	})
	if err != nil {
		return nil, err
	}
	return states, eachRecord(func(cursor string) ([]idem.Record, string, error) {
		page, err := c.Uncertain(ctx, client.UncertainRequest{Limit: 1000, Cursor: cursor})
		if err != nil {
			return nil, "", err
		}
		return page.Records, page.NextCursor, nil
	}, func(r idem.Record) { states[r.Key] = listed })
}

func eachRecord(page func(cursor string) ([]idem.Record, string, error), visit func(idem.Record)) error {
	for cursor := ""; ; {
		records, next, err := page(cursor)
		for _, r := range records {
			visit(r)
		}
		if cursor = next; cursor == "" {
			return err
		}
	}
}
