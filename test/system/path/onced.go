package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/localcluster"
)

// oncedSystem is three nodes with TLS and tokens, and a pair of guards of each tier.
type oncedSystem struct {
	*rig
	plan *localcluster.Plan
}

func (o *oncedSystem) environment(token string) []string {
	return []string{
		"ONCED_ENDPOINTS=" + strings.Join(o.urls("https://", "node"), ","),
		"ONCED_CA_FILE=" + o.plan.CAFile,
		"ONCED_TOKEN=" + token,
	}
}

func (o *oncedSystem) runAsAdmin(ctx context.Context, args ...string) ([]byte, error) {
	admin := program{dir: o.dir, env: o.environment(o.plan.Token)}
	return admin.output(ctx, slices.Concat([]string{o.binary}, args, []string{"--timeout", "20s"})...)
}

// retryAsAdmin repeats an admin's command until it succeeds. A try that failed may have taken
// effect, so undo comes before each, unless it is nil.
func (o *oncedSystem) retryAsAdmin(
	ctx context.Context, undo func(context.Context) error, args ...string,
) (out []byte, err error) {
	err = awaitSuccess(ctx, "onced "+args[0], func(ctx context.Context) (undone error) {
		if undo != nil {
			undone = undo(ctx)
		}
		if out, err = o.runAsAdmin(ctx, args...); err != nil {
			return errors.Join(undone, err)
		}
		return nil
	})
	return out, err
}

func memberAddress(node *program) string {
	return node.links[0].front + ":" + portOf(node.links[1].front)
}

func (o *oncedSystem) start(ctx context.Context) error {
	first := o.binaryOf(o.release != "")
	o.plan = localcluster.NewPlan(filepath.Join(o.dir, "cluster"), 0, 0)
	for range 3 {
		p := o.addProgram("node", 2)
		o.plan.Nodes = append(o.plan.Nodes, localcluster.Node{ID: p.name, HTTP: memberAddress(p)})
	}
	if err := o.plan.Secure(first); err != nil {
		return err
	}

	for i, p := range o.programsIn("node") {
		p.args = append([]string{first}, o.plan.Args(i, "--http-addr", p.links[0].back, "--peer-addr", p.links[1].back,
			"--peer-advertise", p.links[1].front, "--snapshot-threshold", "3000")...)
		p.runsRelease = o.release != ""
		p.ready = httpReadyCheck(o.plan.Client, "https://"+p.links[0].front+"/readyz")
	}
	if err := startAndAwaitReady(ctx, o.programsIn("node")...); err != nil {
		return err
	}

	for _, tier := range o.guards {
		if err := o.addGuards(ctx, tier); err != nil {
			return err
		}
	}
	return startAndAwaitReady(ctx, o.programsIn(o.guards...)...)
}

// addGuards adds a pair of guards, with a namespace and a token of their own.
func (o *oncedSystem) addGuards(ctx context.Context, tier string) error {
	policy := []string{
		"ns", "set", tier, "--retention", "168h", "--lease", lease.String(), "--max-lease", lease.String(),
		"--max-response-bytes", fmt.Sprint(maxResponseBytes), // the release would give it less
	}
	switch tier {
	case "gateway":
		policy = append(policy, "--caller", "header:X-Customer")
	case "python", "typescript":
		policy = append(policy, "--caller", "function")
	}
	if _, err := o.retryAsAdmin(ctx, nil, policy...); err != nil {
		return err
	}

	revoke := func(ctx context.Context) error {
		_, err := o.runAsAdmin(ctx, "token", "rm", tier)
		return err
	}
	out, err := o.retryAsAdmin(ctx, revoke, "token", "add", tier, "--role", "write", "-n", tier, "-o", "json")
	if err != nil {
		return err
	}
	var token struct{ Secret string }
	if err := json.Unmarshal(out, &token); err != nil {
		return err
	}

	env, services := o.environment(token.Secret), filepath.Join(o.source, "test/system/path/services")
	switch tier {
	case "python":
		o.addServerPair(tier, env, "python3", filepath.Join(services, "service.py"))
	case "typescript":
		o.addServerPair(tier, env, "node", filepath.Join(services, "service.cjs"))
	case "orm": // one in each language, so that each settles what the other has left
		o.addServer(tier, env, o.ormPython, filepath.Join(services, "orm.py"))
		o.addServer(tier, append(env, "NODE_PATH="+o.ormModules), "node", filepath.Join(services, "orm.cjs"))
		return nil
	case consumerTier:
		return o.addConsumers(ctx, env)
	default:
		if err := o.addGateways(env); err != nil {
			return err
		}
	}

	for _, p := range o.programsIn(tier) {
		o.selectVersion(p, o.release != "")
	}
	return nil
}

func (o *oncedSystem) addGateways(env []string) error {
	for range 2 {
		p, admin := o.addProgram("gateway", 1), o.nextAddress()
		p.env, p.ready = env, httpReadyCheck(plainHTTP, "http://"+admin+"/readyz")
		p.respondsEarly = o.respondEarly
		p.args = []string{
			o.binary, "gateway", "--config", "gateway.toml", "--listen", p.links[0].back, "--admin-listen", admin,
			"--endpoints", strings.Join(o.urls("https://", "node"), ","), "--ca-file", o.plan.CAFile,
		}
	}
	services := o.urls("http://", "service")
	return o.writeFile("gateway.toml", fmt.Sprintf(`upstreams = [%q, %q]
upstream-ready = '/ready'
connect-wait = '5s'
namespace = 'gateway'
caller = 'header:X-Customer'
trusted-proxies = ['127.0.0.1']
[[routes]]
path = '/plain'
[[routes]]
path = '/redriven'
redrive-for = '18h'
effect-header = 'X-Effect-Id'
`, services[0], services[1]))
}

func (o *oncedSystem) isLeader(ctx context.Context, node *program) bool {
	header, err := getHeaders(ctx, o.plan.Client, "https://"+node.links[0].back+"/healthz")
	return err == nil && header.Get("Onced-Leader") == node.name
}

func (*oncedSystem) handOver(context.Context, *program) error { return nil } // it does so by itself

// awaitBatches shows that the load makes gateways and middlewares batch their calls.
func (o *oncedSystem) awaitBatches(ctx context.Context) error {
	missing := slices.DeleteFunc(slices.Clone(o.guards), func(tier string) bool { return routesOf[tier][0].callsClient() })
	return awaitSuccess(ctx, "batches", func(ctx context.Context) error {
		for _, url := range o.urls("https://", "node") {
			req, _ := http.NewRequestWithContext(ctx, http.MethodGet, url+"/metrics", nil)
			req.Header.Set("Authorization", "Bearer "+o.plan.Token)
			res, err := o.plan.Client.Do(req)
			if err != nil {
				return err
			}
			metrics, _ := io.ReadAll(res.Body)
			res.Body.Close()
			if missing = withoutBatches(missing, string(metrics)); len(missing) == 0 {
				return nil
			}
		}
		return fmt.Errorf("no node has counted one of %v", missing)
	})
}

// withoutBatches returns the namespaces for which a node has counted no batch.
func withoutBatches(namespaces []string, metrics string) []string {
	return slices.DeleteFunc(namespaces, func(namespace string) bool {
		series := `onced_requests_total{namespace="` + namespace + `",operation="batch",outcome="batch"} `
		_, count, found := strings.Cut(metrics, series)
		return found && !strings.HasPrefix(count, "0")
	})
}

func (o *oncedSystem) replace(ctx context.Context, node *program) error {
	remove := func(ctx context.Context) error {
		_, err := o.runAsAdmin(ctx, "node", "remove", node.name)
		return errors.Join(err, os.RemoveAll(filepath.Join(o.plan.Dir, node.name)))
	}
	if _, err := o.retryAsAdmin(ctx, remove, "node", "add", "--dir", o.plan.Dir, node.name+"="+memberAddress(node)); err != nil {
		return err
	}
	if err := startAndAwaitReady(ctx, node); err != nil {
		return err
	}
	return awaitSuccess(ctx, "the vote of "+node.name, func(ctx context.Context) error {
		out, err := o.runAsAdmin(ctx, "node", "ls")
		if err == nil && !strings.Contains(string(out), "3 of 3 votes") {
			return errors.New(string(out))
		}
		return err
	}, node)
}

func (o *oncedSystem) readKeyStates(ctx context.Context, orders []*order) error {
	for _, tier := range o.guards {
		states, err := o.statesIn(ctx, tier)
		if err != nil {
			return err
		}
		for _, each := range orders {
			if each.Route.Guard == tier {
				each.State = cmp.Or(states[each.storedKey()], keyFree)
			}
		}
	}
	return nil
}

func (o *oncedSystem) client(namespace string) (*client.Client, error) {
	return client.New(client.WithEndpoints(o.urls("https://", "node")...),
		client.WithCAFile(o.plan.CAFile), client.WithToken(o.plan.Token),
		client.WithNamespace(namespace), client.WithBudget(waitTimeout), client.WithTryTimeout(waitTimeout/6))
}

// statesIn reads a namespace. A key counts as listed only if `onced uncertain` would show it.
func (o *oncedSystem) statesIn(ctx context.Context, namespace string) (map[string]keyState, error) {
	c, err := o.client(namespace)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	states := map[string]keyState{}
	err = eachRecord(func(cursor string) ([]idem.Record, string, error) {
		page, err := c.List(ctx, client.ListRequest{Limit: 1000, Cursor: cursor})
		if err != nil {
			return nil, "", err
		}
		return page.Records, page.NextCursor, nil
	}, func(r idem.Record) {
		if r.Status != "released" {
			states[r.Key] = keyState(r.Status)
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
	}, func(r idem.Record) { states[r.Key] = keyListedUncertain })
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
