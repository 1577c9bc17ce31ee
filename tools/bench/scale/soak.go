package scale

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
	"sync"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/localcluster"
)

const (
	soakLength  = time.Hour
	sampleEvery = 2 * time.Second

	shortNamespace, keptNamespace = "short", "kept"
	soakTTL, soakRetention        = 30 * time.Second, 30 * time.Second

	baseIntervalEnv = "ONCED_ARCHIVE_BASE_EVERY=1m"
)

// soakFlags shorten the cycles that take hours or days by default.
var soakFlags = []string{
	"--snapshot-threshold", "256", "--archive-keep", "2m", "--backup-every", "1m", "--backup-keep", "2",
	"--raft-multiplier", "5", // so that other work on the machine causes few elections
}

// measureSoak keeps three nodes under a light load for an hour. Only the kept keys may grow.
func (r *runner) measureSoak(ctx context.Context) error {
	c, archive, err := r.startSoakCluster(ctx)
	if err != nil {
		return err
	}
	defer r.keepLogs(c)
	l, err := connectSoakLoad(c)
	if err != nil {
		return err
	}
	defer l.short.Close()
	defer l.operator.Close()

	loading, endLoad := context.WithCancel(ctx)
	var load sync.WaitGroup
	load.Go(func() { l.run(loading) })
	samples, err := r.sampleSoak(ctx, l, archive)
	endLoad()
	load.Wait()
	if err != nil {
		return err
	}
	return r.reportSoak(samples, r.checkEffects(ctx, l))
}

// startSoakCluster starts three nodes as onced init sets them up, with an archive and the two namespaces.
func (r *runner) startSoakCluster(ctx context.Context) (c *cluster, archive string, err error) {
	dir, err := os.MkdirTemp(r.Dir, "life-")
	if err != nil {
		return nil, "", err
	}
	plan, err := localcluster.FreePlan(filepath.Join(dir, "cluster"), ageNodes)
	if err != nil {
		return nil, "", err
	}
	if err := plan.Secure(r.Onced); err != nil {
		return nil, "", err
	}
	archive = filepath.Join(dir, "archive")
	flags := slices.Concat(soakFlags, []string{"--archive", archive}, r.OncedArgs)
	c = &cluster{Cluster: localcluster.NewCluster(plan, r.Onced, flags...), onced: r.Onced}
	r.clusters = append(r.clusters, c)
	for _, n := range c.Members {
		n.Program = []string{"env", baseIntervalEnv, r.Onced}
	}
	if err := c.Start(ctx, c.Members...); err != nil {
		return nil, "", err
	}
	return c, archive, c.prepareSoak(ctx)
}

// prepareSoak creates the namespaces, and the token of the callers.
func (c *cluster) prepareSoak(ctx context.Context) error {
	url := c.Members[0].URL
	ask := func(method, path, body string) (string, error) {
		return sendRequestWith(ctx, c.Client, c.Token, method, url+path, body)
	}
	accepted := func() error { // the first admin is an entry of the log
		_, err := ask(http.MethodGet, "/v1/whoami", "")
		return err
	}
	if err := localcluster.Await(ctx, c.Patience, accepted, c.Members...); err != nil {
		return err
	}

	for _, name := range []string{shortNamespace, keptNamespace} {
		policy := fmt.Sprintf(`{"ttl":%q,"retention":%q,"maxResponseBytes":%d,"keepForever":%t}`,
			soakTTL, soakRetention, smallestResponse<<soakResponseSizes, name == keptNamespace)
		if _, err := ask(http.MethodPut, "/v1/namespaces/"+name, policy); err != nil {
			return err
		}
	}

	said, err := ask(http.MethodPost, "/v1/tokens",
		fmt.Sprintf(`{"name":"shop","role":"write","namespaces":[%q,%q]}`, shortNamespace, keptNamespace))
	if err != nil {
		return err
	}
	var added struct{ Secret string }
	err = json.Unmarshal([]byte(said), &added)
	c.token = added.Secret
	return err
}

func connectSoakLoad(c *cluster) (l *soakLoad, err error) {
	connect := func(token string) (*client.Client, error) {
		return client.New(client.WithEndpoints(c.urls()...), client.WithNamespace(shortNamespace),
			client.WithCAFile(c.CAFile), client.WithToken(token))
	}
	l = &soakLoad{cluster: c, effects: effectCounter{runs: map[string]int{}}}
	if l.short, err = connect(c.token); err != nil {
		return nil, err
	}
	if l.kept, err = l.short.In(keptNamespace); err != nil {
		return nil, err
	}
	l.operator, err = connect(c.Token)
	return l, err
}

// sampleSoak takes the samples. With -o, it writes each to that file at once, as a line of JSON.
func (r *runner) sampleSoak(ctx context.Context, l *soakLoad, archive string) (samples []soakSample, err error) {
	raw := io.Discard
	if r.JSON != "" {
		file, err := os.Create(r.JSON)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		raw = file
	}

	began, tick := time.Now(), time.Tick(sampleEvery)
	for time.Since(began) < cmp.Or(r.For, soakLength) {
		<-tick
		m := soakSample{Seconds: time.Since(began).Seconds(), Kept: float64(len(l.keptSoFar()))}
		err := l.cluster.sampleNodes(ctx, &m, archive)
		if errors.Is(err, errNoSample) {
			r.logf("life: %v", err)
			continue
		}
		if err != nil {
			return nil, err
		}

		if err := json.NewEncoder(raw).Encode(m); err != nil {
			return nil, err
		}
		samples = append(samples, m)
		if first := m.Nodes[0]; len(samples)%int(time.Minute/sampleEvery) == 0 {
			r.logf("life: n1 has %.0f MB of memory, %.0f goroutines, %.0f files, %.0f MB on its disk and %.0f MB in the archive",
				first.Resident, first.Goroutines, first.Files, first.Disk, first.Archive)
		}
	}
	return samples, nil
}

// checkEffects repeats the kept keys of the first minute at each node. It returns an error if
// any key has run twice, or any action has failed.
func (r *runner) checkEffects(ctx context.Context, l *soakLoad) (err error) {
	early := l.keptKeys[:min(len(l.keptKeys), keptKeysPerTick*int(time.Minute/tickInterval))]
	if len(early) == 0 {
		err = errNoOperations
	}
	for _, n := range l.cluster.Members {
		err = errors.Join(err, l.repeatKeysAt(ctx, n, early))
	}
	doubles := l.effects.keysRunTwice()
	r.table.add("keys that ran", float64(len(l.effects.runs)), whole,
		withUnit(float64(len(l.keptKeys)), whole)+" of them are kept")
	r.table.add("keys that ran twice", float64(len(doubles)), whole,
		fmt.Sprintf("each node got the %d kept keys of the first minute again at the end", len(early)))
	if len(doubles) > 0 {
		err = errors.Join(err, fmt.Errorf("%d keys ran twice, such as %s", len(doubles), doubles[0]))
	}
	if failed := len(l.failures); failed > 0 {
		err = errors.Join(err, fmt.Errorf("%d of %d callers failed, the first at %w, and the last at %w",
			failed, l.actions, l.failures[0], l.failures[failed-1]))
	}
	return err
}

// repeatKeysAt repeats kept keys at one node.
func (l *soakLoad) repeatKeysAt(ctx context.Context, n *node, keys []string) error {
	c, err := l.newNodeClient(n, keptNamespace)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, key := range keys {
		if err := l.repeatKept(ctx, c, key); err != nil {
			return fmt.Errorf("the kept key %s at %s: %w", key, n.ID, err)
		}
	}
	return nil
}
