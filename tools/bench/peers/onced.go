package peers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/internal/pki"
	"github.com/onced/onced/tools/bench/delay"
)

// onced is a cluster of three nodes with the real binary, called by the Go client.
type onced struct {
	bin     string        // an absolute path
	args    []string      // additional arguments for each node
	secure  bool          // with TLS and tokens
	delays  *delay.Delays // may be nil
	cluster *localcluster.Cluster
	trust   *pki.Source
	token   string // of the callers
}

func (o *onced) start(ctx context.Context, dir string) error {
	plan, err := localcluster.FreePlan(filepath.Join(dir, "cluster"), 3)
	if err == nil && o.secure {
		err = plan.Secure(o.bin)
	}
	if err != nil {
		return err
	}
	o.cluster = localcluster.NewCluster(plan, o.bin, o.args...)
	if o.delays != nil {
		if err := o.addDelays(); err != nil {
			return err
		}
	}

	if err := o.cluster.Start(ctx, o.cluster.Members...); err != nil || !o.secure {
		return err
	}
	if o.trust, err = pki.Open(pki.Files{CA: plan.CAFile}, nil, nil); err != nil {
		return err
	}
	return awaitReady(ctx, "the token", nil, o.addToken)
}

// addDelays gives the nodes their slow links and syncs, before they start.
func (o *onced) addDelays() error {
	for _, m := range o.cluster.Members {
		hidden, err := o.delays.OpenLink(m.Peer)
		if err != nil {
			return err
		}
		m.Program = slices.Concat(o.delays.Wrapper, m.Program)
		m.Arguments = append(m.Arguments, "--peer-addr", hidden)
	}
	return nil
}

// addToken creates the kind of credential that a service has.
func (o *onced) addToken(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, o.bin, "token", "add", "bench", "--role", "write", "-n", "default", "-o", "json",
		"--endpoints", strings.Join(o.cluster.URLs(), ","), "--ca-file", o.cluster.CAFile)
	cmd.Env, cmd.Stderr = []string{"ONCED_TOKEN=" + o.cluster.Token}, os.Stderr
	said, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("onced token add: %w", err)
	}
	var added struct{ Secret string }
	err = json.Unmarshal(said, &added)
	o.token = added.Secret
	return err
}

func (o *onced) stop() {
	if o.cluster != nil {
		o.cluster.Kill()
	}
}

func (o *onced) pids() (pids []int) {
	for _, m := range o.cluster.Members {
		pids = append(pids, m.Pid())
	}
	return pids
}

func (o *onced) info() systemInfo {
	said, _ := commandOutput(o.bin, "version")
	f := systemInfo{nameOnced, parseVersion(said, "onced "), "three nodes, its defaults"}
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
	urls, err := bench.Leader(ctx, o.trust, o.cluster.Token, o.cluster.URLs())
	slices.Reverse(urls)
	return urls, err
}

// status needs a cluster without tokens.
func (o *onced) status(ctx context.Context) (RaftStatus, error) {
	leader, followers, err := o.cluster.Leader(ctx)
	if err != nil {
		return RaftStatus{}, err
	}
	res, err := o.cluster.Client.Get(leader.URL + "/v1/cluster")
	if err != nil {
		return RaftStatus{}, err
	}
	defer res.Body.Close()

	var reported idem.ClusterStatus
	err = json.NewDecoder(res.Body).Decode(&reported)
	at := slices.IndexFunc(reported.Nodes, func(n idem.NodeStatus) bool { return n.ID == leader.ID })
	if err != nil || at < 0 {
		return RaftStatus{}, errors.Join(fmt.Errorf("%s reports no status of its own: %s", leader.ID, res.Status), err)
	}

	status := RaftStatus{Leader: leader.URL, Term: reported.Term, AppliedIndex: reported.Nodes[at].AppliedIndex}
	for _, m := range followers {
		status.Followers = append(status.Followers, m.URL)
	}
	return status, nil
}

func (o *onced) connect(ctx context.Context, j callerJob) (callers, error) {
	urls, err := o.endpoints(ctx)
	if err != nil {
		return nil, err
	}
	opts := []client.Option{client.WithEndpoints(urls...), client.WithNamespace(client.DefaultNamespace)}
	if o.secure {
		opts = append(opts, client.WithCAFile(o.cluster.CAFile), client.WithToken(o.token))
	}
	if j.work == guardUnbatched {
		opts = append(opts, client.WithoutBatching())
	}
	return connectGoroutines(ctx, j, j.work == guardSeparateClients, func() (systemClient, error) {
		c, err := client.New(opts...)
		return systemClient{
			guard:  func(ctx context.Context, key string) error { return oncedDo(ctx, c, key, 1, noWork) },
			replay: func(ctx context.Context, key string) error { return oncedDo(ctx, c, key, 0, noWork) },
			close:  func() { c.Close() },
		}, err
	})
}

// oncedDo calls client.Do, which must run the work wantRuns times.
func oncedDo(ctx context.Context, c *client.Client, key string, wantRuns int, work func()) error {
	runs, want := 0, responseTo(key)
	got, err := client.Do(ctx, c, client.Call{Key: key}, func(context.Context, client.Attempt) (string, error) {
		runs++
		work()
		return want, nil
	})
	return checkResponse(err, runs == wantRuns && got.Replayed == (runs == 0) && got.Value == want)
}

func pidsOf(all []*localcluster.Process) []int {
	var pids []int
	for _, p := range all {
		pids = append(pids, p.Pid())
	}
	return pids
}
