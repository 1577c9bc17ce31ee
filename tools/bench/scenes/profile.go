package scenes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/onced/onced/internal/lab/surge"
	"github.com/onced/onced/internal/localcluster"
)

// profile takes CPU profiles of the nodes and a gateway of this tree. 100 clients and the gateway
// together offer two thirds of the capacity.
func (r *runner) profile(ctx context.Context) error {
	if r.Profiles == "" {
		return errors.New("name a folder for the profiles with --profiles")
	}
	if err := os.MkdirAll(r.Profiles, 0o755); err != nil {
		return err
	}
	b := &build{name: "profile", onced: filepath.Join(r.Dir, "onced"), tree: r.root}
	if err := goBuild(ctx, r.root, "-tags", "profile", "-o", b.onced, "./cmd/onced"); err != nil {
		return err
	}
	return r.onStage(ctx, b, func(s *stage) error {
		through, err := s.connectedLoad(ctx, gateways, 1, 0)
		if err != nil {
			return err
		}
		direct, err := s.connectedLoad(ctx, goClients, sized(r, 100, 2), r.Cores)
		if err != nil {
			return err
		}
		reached, err := r.capacityOf(ctx, direct)
		if err != nil {
			return err
		}
		leader, followers, err := s.nodes.Leader(ctx)
		if err != nil {
			return err
		}
		named := map[string]*localcluster.Process{"leader": leader.Process, "gateway": s.gateways[0]}
		for i, m := range followers {
			named[fmt.Sprintf("follower%d", i+1)] = m.Process
		}
		direct.SetRate(reached / 2)
		through.SetRate(reached / 6)
		if err := s.takeProfiles(ctx, named, cmp.Or(r.For, sized(r, 20*time.Second, 2*time.Second))); err != nil {
			return err
		}
		return s.drain(ctx)
	})
}

// takeProfiles writes NAME.pprof for each process, as cmd/onced/profile_build.go lets it.
func (s *stage) takeProfiles(ctx context.Context, named map[string]*localcluster.Process, length time.Duration) error {
	signalAll := func() (err error) {
		for _, p := range named {
			err = errors.Join(err, p.Signal(syscall.SIGUSR1))
		}
		return err
	}
	if err := signalAll(); err != nil {
		return err
	}
	if err := errors.Join(surge.Pause(ctx, length), signalAll()); err != nil {
		return err
	}
	for name, p := range named {
		var profile []byte
		read := func() (err error) {
			profile, err = os.ReadFile(filepath.Join(filepath.Dir(s.build.onced), fmt.Sprintf("%d.pprof", p.Pid())))
			return err
		}
		if err := localcluster.Await(ctx, time.Minute, read, p); err != nil {
			return fmt.Errorf("the profile of the %s: %w", name, err)
		}
		file := filepath.Join(s.Profiles, name+".pprof")
		if err := os.WriteFile(file, profile, 0o644); err != nil {
			return err
		}
		fmt.Println(file)
	}
	return nil
}
