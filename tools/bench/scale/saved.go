package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

// savedCluster is a cluster that was filled and stopped. Its files name ports and paths,
// so each copy runs in the place of the original.
type savedCluster struct {
	Place   string
	Nodes   []localcluster.Node
	Args    [][]string
	Expires time.Time // by when all records have expired

	dir string
}

// noBackups keeps a node that has joined from writing its first backup during a measurement.
const noBackups = "--backup-dir="

// saved returns the cluster that fill makes with the release, or has made in an earlier
// run with the same -keep.
func (r *runner) saved(ctx context.Context, name string, fill func(context.Context, *cluster) (expires time.Time, err error)) (*savedCluster, error) {
	dir, err := filepath.Abs(filepath.Join(cmp.Or(r.keep, r.dir), fmt.Sprint(name, "-", r.records[0])))
	if err != nil {
		return nil, err
	}
	s := &savedCluster{dir: dir, Place: dir + "-running"}
	if b, err := os.ReadFile(dir + ".json"); err == nil {
		return s, json.Unmarshal(b, s)
	}
	r.say("%s: filling in %s records", name, sized(r.records[0]))
	c, err := r.layOutIn(s.Place, 3, noBackups)
	if err != nil {
		return nil, err
	}
	c.onced = r.released
	if s.Expires, err = fill(ctx, c); err != nil {
		return nil, err
	}
	for _, n := range c.nodes {
		s.Nodes, s.Args = append(s.Nodes, n.Node), append(s.Args, n.args)
	}
	b, err := json.Marshal(s)
	if err = errors.Join(err, os.Rename(s.Place, dir)); err != nil {
		return nil, err
	}
	return s, os.WriteFile(dir+".json", b, 0o600)
}

func (r *runner) fillLasting(ctx context.Context, c *cluster) (time.Time, error) {
	return r.fillNodes(ctx, c, 1, 30*24*time.Hour)
}

// fillExpiring fills three nodes, and stops them before the first record expires.
func (r *runner) fillExpiring(ctx context.Context, c *cluster) (time.Time, error) {
	for ttl := 10*time.Second + r.scaled(2*time.Minute); ; ttl *= 3 {
		inTime, cancel := context.WithTimeout(ctx, ttl)
		expires, err := r.fillNodes(inTime, c, 3, ttl)
		late := errors.Is(inTime.Err(), context.DeadlineExceeded)
		cancel()
		if !late {
			return expires, err
		}
		r.say("sweep: filling takes longer than the ttl of %s: once more", ttl)
	}
}

// fillNodes gives the first nodes of c their records, and stops them when they are idle.
func (r *runner) fillNodes(ctx context.Context, c *cluster, nodes int, ttl time.Duration) (expires time.Time, err error) {
	defer c.stop()
	if err := errors.Join(os.RemoveAll(c.dir), os.MkdirAll(c.dir, 0o700)); err != nil {
		return expires, err
	}
	backup := filepath.Join(r.dir, "seed.onced")
	if _, err := writeSeed(ctx, filepath.Join(r.dir, "seed"), backup, r.records[0], ttl); err != nil {
		return expires, err
	}
	expires = time.Now().Add(ttl)
	if err := c.restore(ctx, backup); err != nil {
		return expires, err
	}
	err = c.start(ctx, c.nodes[0])
	for _, n := range c.nodes[1:nodes] {
		if err == nil {
			err = c.join(ctx, n)
		}
	}
	for _, n := range c.nodes[:nodes] {
		if err == nil {
			err = errors.Join(n.idle(ctx), n.holds(ctx, r.records[0]))
		}
	}
	return expires, err
}

// copyOf returns a copy of s that onced is to run. Files that never change are linked.
func (r *runner) copyOf(s *savedCluster, onced string) (*cluster, error) {
	c := &cluster{onced: onced, dir: s.Place, more: []string{noBackups}}
	r.clusters = append(r.clusters, c)
	for i, n := range s.Nodes {
		c.nodes = append(c.nodes, &node{Node: n, url: "http://" + n.HTTP, args: s.Args[i]})
	}
	if err := os.RemoveAll(s.Place); err != nil {
		return nil, err
	}
	return c, fs.WalkDir(os.DirFS(s.dir), ".", func(name string, d fs.DirEntry, err error) error {
		from, to := filepath.Join(s.dir, name), filepath.Join(s.Place, name)
		switch {
		case err != nil:
			return err
		case d.IsDir():
			return os.Mkdir(to, 0o700)
		case filepath.Ext(name) == ".sst", d.Name() == "state.bin":
			return os.Link(from, to)
		}
		b, err := os.ReadFile(from)
		return errors.Join(err, os.WriteFile(to, b, 0o600))
	})
}

// idle waits until the node takes less than a tenth of a core.
func (n *node) idle(ctx context.Context) error {
	const step = 400 * time.Millisecond
	for before := -1.0; ; {
		m, err := scrape(ctx, n.url)
		used := m["process_cpu_seconds_total"]
		if err != nil || used-before < step.Seconds()/10 {
			return err
		}
		before = used
		if err := pause(ctx, step); err != nil {
			return err
		}
	}
}

// holds returns an error unless the node reports so many records.
func (n *node) holds(ctx context.Context, records int) error {
	return localcluster.Await(ctx, time.Minute, func() error {
		m, err := scrape(ctx, n.url)
		if has := m.sum("onced_records"); err == nil && has != float64(records) {
			err = fmt.Errorf("%s has %.0f records of %d", n.ID, has, records)
		}
		return err
	}, n)
}
