package scale

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/localcluster"
)

// seedFrom is the size from which a cluster is not filled by calls but begins with a
// backup: 20 million records take half an hour of calls.
const seedFrom = 2_000_000

const seedCluster = "5eed" // id of the cluster that the backup is of

// newSeeded starts three nodes that hold n committed records: the first from a backup,
// the others join it with empty data.
func (r *runner) newSeeded(ctx context.Context, n int) (*cluster, error) {
	backup := filepath.Join(r.Dir, "seed.onced")
	began := time.Now()
	size, err := writeSeed(ctx, filepath.Join(r.Dir, "seed"), backup, n)
	if err != nil {
		return nil, err
	}
	r.say("made a backup with %s records in %.0f s: %s", sized(n), time.Since(began).Seconds(), number(float64(size)/1e6, megabytes))

	c, err := r.layOut(3)
	if err != nil {
		return nil, err
	}
	first := c.Members[0]
	began = time.Now()
	if err := c.restore(ctx, backup, "--no-hold", seedCluster); err != nil {
		return nil, err
	}
	r.table.add("restore of a backup of "+sized(n), time.Since(began).Seconds(), seconds, "onced backup restore; the file has "+number(float64(size)/1e6, megabytes))
	if err := c.Start(ctx, first); err != nil {
		return nil, err
	}
	for _, other := range c.Members[1:] {
		began = time.Now()
		if err := c.join(ctx, other); err != nil {
			return nil, err
		}
		r.say("growth: %s joined in %.0f s", other.ID, time.Since(began).Seconds())
	}
	r.table.add("a new node joins "+sized(n), time.Since(began).Seconds(), seconds, "from its start to its vote; the others idle")
	return c, nil
}

// restore makes the first node a cluster of its own, and removes the backup, because the
// disk is needed.
func (c *cluster) restore(ctx context.Context, backup string, flags ...string) error {
	first := c.Members[0]
	first.Arguments = first.Args("--cluster", first.ID+"="+first.Peer)
	args := []string{"backup", "restore", backup, "--data-dir", first.Data, "--node-id", first.ID, "--peer-advertise", first.Peer}
	err := c.run(ctx, append(args, flags...)...)
	return errors.Join(err, os.Remove(backup))
}

// join adds a node with empty data, and returns when it has its vote.
func (c *cluster) join(ctx context.Context, n *node, flags ...string) error {
	at := strings.TrimPrefix(n.URL, "http://") + n.Peer[strings.LastIndexByte(n.Peer, ':'):]
	folders := filepath.Join(c.Dir, "folders")
	if err := c.run(ctx, "node", "add", "--endpoints", c.Members[0].URL, "--dir", folders, n.ID+"="+at); err != nil {
		return err
	}
	n.Arguments = []string{"server", "--config", filepath.Join(folders, n.ID, "onced.toml"), "--data-dir", n.Data}
	n.Arguments = append(n.Arguments, flags...)
	if err := c.Start(ctx, n); err != nil {
		return err
	}
	return localcluster.Await(ctx, startTime, func() error {
		b, err := ask(ctx, "GET", n.URL+"/v1/cluster", "")
		if err == nil && (strings.Contains(string(b), `"learner"`) || strings.Contains(string(b), `"invited"`)) {
			err = errors.New("it has no vote yet")
		}
		return err
	}, n)
}

// run calls onced as a person does.
func (c *cluster) run(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, c.onced, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("onced %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}

// writeSeed writes a backup of a cluster in which n keys of 40 bytes were committed
// with responses of 64, and gives its size. dir is for its state meanwhile.
func writeSeed(ctx context.Context, dir, file string, n int) (size int64, err error) {
	defer os.RemoveAll(dir)
	damage := make(chan error, 1)
	s, err := openOffline(dir, func(err error) { damage <- err; select {} })
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	m, err := s.OpenState()
	if err != nil {
		return 0, err
	}
	apply := func(commands ...*fsm.Command) []fsm.Result {
		return m.Apply(m.Index()+1, &fsm.Entry{TimeUs: int64(fsm.TimeOf(time.Now())), Commands: commands})
	}
	apply(&fsm.Command{Op: fsmpb.Op_OP_INIT, ClusterId: seedCluster})
	const batch = 256
	for done := 0; done < n; done += batch {
		select {
		case err := <-damage:
			return 0, err
		case <-ctx.Done():
			return 0, ctx.Err()
		default:
		}
		reserves, commits := make([]*fsm.Command, min(batch, n-done)), make([]*fsm.Command, min(batch, n-done))
		for i := range reserves {
			reserves[i] = seedReserve(done + i)
		}
		for i, r := range apply(reserves...) {
			commits[i] = seedCommit(reserves[i], r.Record.Token)
		}
		apply(commits...)
	}
	f, err := os.Create(file)
	if err != nil {
		return 0, err
	}
	w := bufio.NewWriterSize(f, 1<<20)
	view := m.View()
	size, err = view.WriteTo(w)
	view.Release()
	return size, errors.Join(err, w.Flush(), f.Close())
}

// openOffline opens a data directory that no node uses.
func openOffline(dir string, onDamage func(error)) (*storage.Store, error) {
	return openScaled(dir, 0, onDamage)
}

// openScaled is openOffline for a model whose levels are so many times smaller.
func openScaled(dir string, scale int, onDamage func(error)) (*storage.Store, error) {
	return storage.Open(storage.Options{
		Dir: dir, Logger: slog.New(slog.DiscardHandler), RaftLogger: hclog.NewNullLogger(), StallAfter: time.Hour, OnDamage: onDamage,
		StateScale: scale,
	})
}

func seedReserve(n int) *fsm.Command {
	digest := fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, n)))
	return &fsm.Command{
		Op: fsmpb.Op_OP_RESERVE, Namespace: fsm.DefaultNamespace, Key: digest[:40], AttemptId: digest[32:], RequestDigest: "sha256-" + digest,
	}
}

func seedCommit(reserved *fsm.Command, token uint64) *fsm.Command {
	return &fsm.Command{
		Op: fsmpb.Op_OP_COMMIT, Namespace: reserved.Namespace, Key: reserved.Key, Token: token,
		HasResponse: true, Response: []byte(reserved.RequestDigest[7:]),
	}
}
