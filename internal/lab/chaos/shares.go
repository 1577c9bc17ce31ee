package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/idem"
)

// A sick backup directory or archive. Each node reaches its own through a link, which stands for
// the mount of a file server.

const (
	slowShareStall = 3 * time.Second  // writes to a slow share wait up to this long
	warnWithin     = 90 * time.Second // the status begins or ends its warning
)

// deadMount is a file system on which every call hangs.
type deadMount struct {
	path    string
	fail    func() error // from then on every call fails, also those that hang
	release func() error
}

// share is where one node writes its backups or its archive.
type share struct {
	link, dir string
	disk      *disk // mounted at dir; only in the column slow
}

// leadTo makes the link lead to dir.
func (s *share) leadTo(dir string) error {
	if err := os.Symlink(dir, s.link+".new"); err != nil {
		return err
	}
	return os.Rename(s.link+".new", s.link)
}

// useShares gives each node a backup directory or an archive.
func useShares(t *trial, nodes []*Node) error {
	t.shares = map[*Node]*share{}
	base, err := filepath.Abs(t.Dir)
	if err != nil {
		return err
	}

	for _, n := range nodes {
		s := &share{link: filepath.Join(base, n.ID+"-mount"), dir: filepath.Join(base, n.ID+"-share")}
		t.shares[n] = s
		if err := errors.Join(os.MkdirAll(s.dir, 0o700), s.leadTo(s.dir)); err != nil {
			return err
		}

		if t.result.column == slow {
			if s.disk, err = newDisk(s.dir+".img", s.dir); err != nil {
				return err
			}
			t.closers = append(t.closers, s.disk.remove)
		}

		if t.result.row == "archive" {
			n.flags = append(n.flags, "--archive", filepath.Join(s.link, "archive"))
		} else {
			n.flags = append(n.flags, "--backup-dir", filepath.Join(s.link, "backups"), "--backup-every", "5s")
		}
	}
	return nil
}

// sickShares makes the share of the victim, or of every node, slow, hang or fail. Before the
// fault ends, the status must warn, and each such node must stop and start again.
func sickShares(ctx context.Context, t *trial) (cure, error) {
	victims := []*Node{t.sick}
	if t.sick == nil {
		victims = t.rig.nodes.All
	}
	start := t.killShares
	if t.result.column == slow {
		start = t.slowShare
	}
	heal, err := start(ctx, victims)
	if err != nil {
		return nil, err
	}
	return func() (string, error) {
		judged := t.restartBesideShares(ctx, victims)
		proof, err := heal()
		if err = errors.Join(judged, err); err != nil {
			return "", err
		}
		return proof, t.awaitShareWarnings(ctx, victims, false)
	}, nil
}

// killShares gives each node a dead mount of its own, as on separate machines. In a shared one, the
// kernel lets a process wait for another's look-up of the same name, and no signal ends that wait.
func (t *trial) killShares(_ context.Context, victims []*Node) (cure, error) {
	mounts := map[*share]*deadMount{}
	for _, n := range victims {
		m, err := newDeadMount(filepath.Join(t.Dir, "dead-mount"))
		if err != nil {
			return nil, err
		}
		t.closers = append(t.closers, m.release, m.fail)
		mounts[t.shares[n]] = m
		if t.result.column == failing {
			err = m.fail()
		}
		if err := errors.Join(err, t.shares[n].leadTo(m.path)); err != nil {
			return nil, err
		}
	}
	return func() (proof string, err error) {
		for s, m := range mounts {
			err = errors.Join(err, s.leadTo(s.dir), m.fail())
		}
		return "the status warned", err // restartBesideShares has seen that
	}, nil
}

// slowShare freezes the share of one node, and thaws it for a moment every few seconds.
func (t *trial) slowShare(ctx context.Context, victims []*Node) (cure, error) {
	s := t.shares[victims[0]]
	ctx, stop := context.WithCancel(ctx)
	began := time.Now()
	ended := make(chan error, 1)
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			if err = s.disk.freeze(); err == nil {
				_ = pause(ctx, slowShareStall)
				err = s.disk.thaw()
				_ = pause(ctx, 20*time.Millisecond)
			}
		}
		ended <- err
	}()
	return func() (string, error) {
		written := filesSince(s.dir, began.Add(slowShareStall))
		stop()
		return counted(written, "files were written between freezes"), <-ended
	}, nil
}

func filesSince(dir string, since time.Time) (files int) {
	_ = filepath.Walk(dir, func(_ string, info os.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() && info.ModTime().After(since) {
			files++
		}
		return nil
	})
	return files
}

// restartBesideShares restarts the nodes one by one while their shares are sick.
func (t *trial) restartBesideShares(ctx context.Context, victims []*Node) error {
	nodes := t.rig.nodes
	if err := nodes.startAll(ctx); err != nil { // judgeReserve has killed one
		return err
	}
	if t.result.column != slow {
		if err := t.awaitShareWarnings(ctx, victims, true); err != nil {
			return err
		}
	}
	for _, n := range victims {
		began := time.Now()
		if err := n.stop(ctx); err != nil {
			return err
		}
		if err := nodes.startAll(ctx); err != nil {
			return err
		}
		t.result.note("%s restarted in %.1f s", n.ID, time.Since(began).Seconds())
	}
	return nil
}

// awaitShareWarnings waits until the status warns of the share of each node, or of none.
func (t *trial) awaitShareWarnings(ctx context.Context, victims []*Node, want bool) error {
	ctx, cancel := context.WithTimeout(ctx, warnWithin)
	defer cancel()
	var warnings []idem.Warning
	err := poll(ctx, func() (bool, error) {
		status, err := t.status(ctx)
		warnings = status.Warnings
		wrong := func(n *Node) bool {
			return want != slices.ContainsFunc(warnings, func(w idem.Warning) bool {
				return w.Node == n.ID && strings.HasPrefix(w.Kind, t.result.row+"_")
			})
		}
		if err != nil || slices.ContainsFunc(victims, wrong) {
			return false, pause(ctx, time.Second)
		}
		return true, nil
	})
	if err != nil {
		return fmt.Errorf("after %v the warnings are %v; want one of each sick node: %t", warnWithin, warnings, want)
	}
	return nil
}
