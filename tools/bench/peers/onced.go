package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/internal/pki"
)

// onced is a cluster of three nodes with the real binary, called by the Go client.
type onced struct {
	bin    string   // an absolute path
	args   []string // additional arguments for each node
	secure bool     // with TLS and tokens
	nodes  []*localcluster.Process
	plan   *localcluster.Plan
	trust  *pki.Source
	token  string // of the callers
}

func (o *onced) begin(ctx context.Context, dir string) (err error) {
	if o.plan, err = localcluster.FreePlan(filepath.Join(dir, "cluster"), 3); err != nil {
		return err
	}
	if o.secure {
		if err := o.plan.Secure(o.bin); err != nil {
			return err
		}
	}
	for i, n := range o.plan.Nodes {
		p, err := launch(dir, n.ID, nil, o.bin, o.plan.Args(i, o.args...)...)
		if err != nil {
			return err
		}
		o.nodes = append(o.nodes, p)
	}
	if err := localcluster.Await(ctx, 30*time.Second, o.plan.Ready, o.nodes...); err != nil || !o.secure {
		return err
	}
	if o.trust, err = pki.Open(pki.Files{CA: o.plan.CAFile}, nil, nil); err != nil {
		return err
	}
	return await(ctx, "the token", o.nodes, o.addToken)
}

// addToken creates the kind of credential that a service has.
func (o *onced) addToken(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, o.bin, "token", "add", "bench", "--role", "write", "-n", "default", "-o", "json",
		"--endpoints", strings.Join(o.plan.URLs(), ","), "--ca-file", o.plan.CAFile)
	cmd.Env, cmd.Stderr = []string{"ONCED_TOKEN=" + o.plan.Token}, os.Stderr
	said, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("onced token add: %w", err)
	}
	var added struct{ Secret string }
	err = json.Unmarshal(said, &added)
	o.token = added.Secret
	return err
}

func (o *onced) end() { localcluster.Stop(syscall.SIGTERM, o.nodes...) }

func (o *onced) pids() []int { return pidsOf(o.nodes) }

func (o *onced) facts() facts {
	said, _ := output(o.bin, "version")
	f := facts{nameOnced, version(said, "onced "), "three nodes, its defaults"}
	if o.secure {
		f.Name, f.Settings = nameOncedTLS, "three nodes as `onced init` sets them up; a token with the role `write`"
	}
	if len(o.args) > 0 {
		f.Settings += ", and `" + strings.Join(o.args, " ") + "`"
	}
	return f
}

// endpoints returns all nodes with the leader last, so that a client has to find it.
func (o *onced) endpoints(ctx context.Context) ([]string, error) {
	urls, err := bench.Leader(ctx, o.trust, o.plan.Token, o.plan.URLs())
	slices.Reverse(urls)
	return urls, err
}

func (o *onced) run(ctx context.Context, j job) (*bench.Result, error) {
	urls, err := o.endpoints(ctx)
	if err != nil {
		return nil, err
	}
	opts := []client.Option{client.WithEndpoints(urls...)}
	if o.secure {
		opts = append(opts, client.WithCAFile(o.plan.CAFile), client.WithToken(o.token))
	}
	return runCallers(ctx, j, j.work == guardApart, func() (calls, error) {
		c, err := client.New(opts...)
		return calls{
			guard:  func(ctx context.Context, key string) error { return oncedDo(ctx, c, key, 1) },
			replay: func(ctx context.Context, key string) error { return oncedDo(ctx, c, key, 0) },
			close:  func() { c.Close() },
		}, err
	})
}

// oncedDo calls client.Do, which must run the work wantRuns times.
func oncedDo(ctx context.Context, c *client.Client, key string, wantRuns int) error {
	runs, want := 0, responseTo(key)
	got, err := client.Do(ctx, c, client.Call{Key: key}, func(context.Context, client.Attempt) (string, error) {
		runs++
		return want, nil
	})
	return checked(err, runs == wantRuns && got.Replayed == (runs == 0) && got.Value == want)
}

func pidsOf(all []*localcluster.Process) []int {
	var pids []int
	for _, p := range all {
		pids = append(pids, p.Pid())
	}
	return pids
}
