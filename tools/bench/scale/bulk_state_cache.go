package scale

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/localcluster"
)

// A bulkState takes long to make, so --keep keeps it. Each step works on hard links to the tables of
// the one before, and gets its name when it is complete. So a run may end at any moment, and the
// next one goes on. Nodes run on such copies too, and leave the kept state as it is.

// stepsFile is the bulkState as JSON, in its directory.
const stepsFile = "steps.json"

// errMakeOnly ends a part after its data is made.
var errMakeOnly = errors.New("the data is made, and nothing was to be measured")

// prepareBulkState returns a state with at least so many records, or with as many as --make-for allows.
func (r *runner) prepareBulkState(ctx context.Context, name string, thin bool, records int) (b *bulkState, err error) {
	folder := filepath.Join(cmp.Or(r.Keep, r.Dir), name)
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return nil, err
	}
	unlock, err := storage.Lock(folder)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, unlock()) }()

	if b, err = largestBulkState(folder, thin); err != nil {
		return nil, err
	}

	making, cancel := context.WithTimeout(ctx, cmp.Or(r.MakeFor, 1000*time.Hour))
	defer cancel()
	for b.records() < records {
		next, err := b.addStep(making, folder, min(b.recordsPerStep(), max(records-b.records(), minRecords)))
		if errors.Is(err, context.DeadlineExceeded) && b.records() > 0 {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("making records after the first %d: %w", b.records(), err)
		}
		b = next
		r.logf("%s: made %s of %s records", name, shortCount(b.records()), shortCount(records))
	}

	if r.MakeOnly {
		return nil, errMakeOnly
	}
	return b, nil
}

// largestBulkState returns the largest complete state in a folder, which may be one without records.
func largestBulkState(folder string, thin bool) (*bulkState, error) {
	entries, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	most := 0
	for _, e := range entries {
		if records, err := strconv.Atoi(e.Name()); err == nil {
			most = max(most, records)
		}
	}
	b := &bulkState{Thin: thin}
	if most == 0 {
		return b, nil
	}
	b.dir = filepath.Join(folder, strconv.Itoa(most))
	text, err := os.ReadFile(filepath.Join(b.dir, stepsFile))
	if err != nil {
		return nil, err
	}
	return b, json.Unmarshal(text, b)
}

// addStep returns a state with one more step, and removes b.
func (b *bulkState) addStep(ctx context.Context, folder string, records int) (*bulkState, error) {
	if len(b.Steps) == maxSteps {
		return nil, fmt.Errorf("%s has no room for more than %d steps", folder, maxSteps)
	}

	draft := filepath.Join(folder, "draft")
	if err := os.RemoveAll(draft); err != nil { // left by a run that was killed
		return nil, err
	}
	defer os.RemoveAll(draft)
	if err := b.copyToNode(&node{Node: localcluster.Node{ID: "n1", Peer: localcluster.Address(1), Data: draft}}); err != nil {
		return nil, err
	}

	next := &bulkState{Thin: b.Thin, Steps: append(b.Steps[:len(b.Steps):len(b.Steps)], records), dir: draft}
	if err := next.loadLastStep(ctx); err != nil {
		return nil, err
	}

	text, err := json.Marshal(next)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(draft, stepsFile), text, 0o600); err != nil {
		return nil, err
	}

	next.dir = filepath.Join(folder, strconv.Itoa(next.records()))
	if err := os.Rename(draft, next.dir); err != nil {
		return nil, err
	}
	return next, os.RemoveAll(b.dir)
}

// copyToNode makes a new node a cluster of its own with the state of b, and without a log.
func (b *bulkState) copyToNode(n *node) error {
	if err := errors.Join(createNodeData(n, time.Now()), storage.ForgetLog(n.Data)); err != nil || b.dir == "" {
		return err
	}
	if err := os.RemoveAll(filepath.Join(n.Data, storage.StateDir)); err != nil {
		return err
	}
	return storage.Copy(b.dir, n.Data)
}

// planClusterWithState lays out nodes of a binary. The first is a cluster of its own with the records of
// b, and gets more arguments.
func (r *runner) planClusterWithState(b *bulkState, onced string, nodes int, more ...string) (*cluster, error) {
	c, err := r.planCluster(nodes)
	if err != nil {
		return nil, err
	}
	c.useBinary(onced)
	first := c.Members[0]
	first.Arguments = append(first.Args("--cluster", first.ID+"="+first.Peer), more...)
	if err := b.copyToNode(first); err != nil {
		return nil, err
	}
	return c, changeNodeState(first, func(*stateWriter, *storage.States) error { return nil })
}

// useBinary makes all nodes run another binary.
func (c *cluster) useBinary(onced string) {
	c.onced = onced
	for _, n := range c.Members {
		n.Program = []string{onced}
	}
}
