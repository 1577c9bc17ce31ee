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

// An unhealthy backup directory or archive. Each node reaches its own through a link, which stands for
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

// fileShare is where one node writes its backups or its archive.
type fileShare struct {
	link, dir string
	disk      *loopDisk // mounted at dir; only in the column slow
}

// pointLinkAt makes the link lead to dir.
func (s *fileShare) pointLinkAt(dir string) error {
	if err := os.Symlink(dir, s.link+".new"); err != nil {
		return err
	}
	return os.Rename(s.link+".new", s.link)
}

// useFileShares gives each node a backup directory or an archive.
func useFileShares(cr *cellRun, nodes []*Node) error {
	cr.shares = map[*Node]*fileShare{}
	base, err := filepath.Abs(cr.Dir)
	if err != nil {
		return err
	}

	for _, n := range nodes {
		s := &fileShare{link: filepath.Join(base, n.ID+"-mount"), dir: filepath.Join(base, n.ID+"-share")}
		cr.shares[n] = s
		if err := errors.Join(os.MkdirAll(s.dir, 0o700), s.pointLinkAt(s.dir)); err != nil {
			return err
		}

		if cr.result.column == modeSlow {
			if s.disk, err = newLoopDisk(s.dir+".img", s.dir); err != nil {
				return err
			}
			cr.closers = append(cr.closers, s.disk.remove)
		}

		if cr.result.row == "archive" {
			n.flags = append(n.flags, "--archive", filepath.Join(s.link, "archive"))
		} else {
			n.flags = append(n.flags, "--backup-dir", filepath.Join(s.link, "backups"), "--backup-every", "5s")
		}
	}
	return nil
}

// injectShareFault makes the share of the victim, or of every node, slow, hang or fail. Before the
// fault ends, the status must warn, and each such node must stop and start again.
func injectShareFault(ctx context.Context, cr *cellRun) (healFunc, error) {
	victims := []*Node{cr.victim}
	if cr.victim == nil {
		victims = cr.env.nodes.All
	}
	start := cr.mountDeadShares
	if cr.result.column == modeSlow {
		start = cr.slowDownShare
	}
	heal, err := start(ctx, victims)
	if err != nil {
		return nil, err
	}
	return func() (string, error) {
		restartErr := cr.awaitWarningsAndRestartVictims(ctx, victims)
		proof, err := heal()
		if err = errors.Join(restartErr, err); err != nil {
			return "", err
		}
		return proof, cr.awaitShareWarnings(ctx, victims, false)
	}, nil
}

// mountDeadShares gives each node a dead mount of its own, as on separate machines. In a shared one, the
// kernel lets a process wait for another's look-up of the same name, and no signal ends that wait.
func (cr *cellRun) mountDeadShares(_ context.Context, victims []*Node) (healFunc, error) {
	mounts := map[*fileShare]*deadMount{}
	for _, n := range victims {
		m, err := newDeadMount(filepath.Join(cr.Dir, "dead-mount"))
		if err != nil {
			return nil, err
		}
		cr.closers = append(cr.closers, m.release, m.fail)
		mounts[cr.shares[n]] = m
		if cr.result.column == modeFailing {
			err = m.fail()
		}
		if err := errors.Join(err, cr.shares[n].pointLinkAt(m.path)); err != nil {
			return nil, err
		}
	}
	return func() (proof string, err error) {
		for s, m := range mounts {
			err = errors.Join(err, s.pointLinkAt(s.dir), m.fail())
		}
		return "the status warned", err // awaitWarningsAndRestartVictims has seen that
	}, nil
}

// slowDownShare freezes the share of one node, and thaws it for a moment every few seconds.
func (cr *cellRun) slowDownShare(ctx context.Context, victims []*Node) (healFunc, error) {
	s := cr.shares[victims[0]]
	ctx, stop := context.WithCancel(ctx)
	began := time.Now()
	ended := make(chan error, 1)
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			if err = s.disk.freeze(); err == nil {
				_ = sleepCtx(ctx, slowShareStall)
				err = s.disk.thaw()
				_ = sleepCtx(ctx, 20*time.Millisecond)
			}
		}
		ended <- err
	}()
	return func() (string, error) {
		written := countFilesChangedSince(s.dir, began.Add(slowShareStall))
		stop()
		return proofIfNonzero(written, "files were written between freezes"), <-ended
	}, nil
}

func countFilesChangedSince(dir string, since time.Time) (files int) {
	_ = filepath.Walk(dir, func(_ string, info os.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() && info.ModTime().After(since) {
			files++
		}
		return nil
	})
	return files
}

// awaitWarningsAndRestartVictims restarts the nodes one by one while their shares are unhealthy.
func (cr *cellRun) awaitWarningsAndRestartVictims(ctx context.Context, victims []*Node) error {
	nodes := cr.env.nodes
	if err := nodes.startAll(ctx); err != nil { // checkToleranceByKillingNodes has killed one
		return err
	}
	if cr.result.column != modeSlow {
		if err := cr.awaitShareWarnings(ctx, victims, true); err != nil {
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
		cr.result.addNote("%s restarted in %.1f s", n.ID, time.Since(began).Seconds())
	}
	return nil
}

// awaitShareWarnings waits until the status warns of the share of each node, or of none.
func (cr *cellRun) awaitShareWarnings(ctx context.Context, victims []*Node, want bool) error {
	ctx, cancel := context.WithTimeout(ctx, warnWithin)
	defer cancel()
	var warnings []idem.Warning
	err := poll(ctx, func() (bool, error) {
		status, err := cr.status(ctx)
		warnings = status.Warnings
		wrong := func(n *Node) bool {
			return want != slices.ContainsFunc(warnings, func(w idem.Warning) bool {
				return w.Node == n.ID && strings.HasPrefix(w.Kind, cr.result.row+"_")
			})
		}
		if err != nil || slices.ContainsFunc(victims, wrong) {
			return false, sleepCtx(ctx, time.Second)
		}
		return true, nil
	})
	if err != nil {
		return fmt.Errorf("after %v the warnings are %v; want one of each sick node: %t", warnWithin, warnings, want)
	}
	return nil
}
