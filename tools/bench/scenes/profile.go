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

// profile takes CPU profiles of the nodes, the callers and a gateway of this tree. 100 clients and
// the gateway together offer two thirds of the capacity.
func (r *runner) profile(ctx context.Context) error {
	if r.Profiles == "" {
		return errors.New("name a folder for the profiles with --profiles")
	}
	b, err := r.profilingBuild(ctx)
	if err != nil {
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
		if err := s.chooseProfiled(ctx, direct); err != nil {
			return err
		}

		direct.SetRate(reached / 2)
		through.SetRate(reached / 6)
		s.toggleProfiles()
		_ = surge.Pause(ctx, cmp.Or(r.For, sized(r, 20*time.Second, 2*time.Second)))
		s.toggleProfiles()
		if err := s.saveProfiles(ctx, ""); err != nil {
			return err
		}
		return s.drain(ctx)
	})
}

// profilingBuild builds this tree so that it takes profiles, as cmd/onced/profile_build.go says.
func (r *runner) profilingBuild(ctx context.Context) (*build, error) {
	if r.profiling != nil {
		return r.profiling, nil
	}
	if err := os.MkdirAll(r.Profiles, 0o755); err != nil {
		return nil, err
	}
	b := &build{name: "profile", onced: filepath.Join(r.Dir, "onced"), tree: r.root, profiles: true}
	if err := goBuild(ctx, r.root, "-tags", "profile", "-o", b.onced, "./cmd/onced"); err != nil {
		return nil, err
	}
	r.profiling = b
	return b, nil
}

// chooseProfiled chooses the nodes, the gateway and the callers of a load for profiles, if the
// build takes any.
func (s *stage) chooseProfiled(ctx context.Context, l *surge.Load) error {
	if !s.build.profiles {
		return nil
	}
	leader, followers, err := s.nodes.Leader(ctx)
	if err != nil {
		return err
	}
	s.profiled = map[string]*localcluster.Process{"leader": leader.Process, "callers": l.Programs()[0]}
	for i, m := range followers {
		s.profiled[fmt.Sprintf("follower%d", i+1)] = m.Process
	}
	if len(s.gateways) > 0 {
		s.profiled["gateway"] = s.gateways[0]
	}
	return nil
}

// toggleProfiles begins or ends the profiles. saveProfiles notices a process that has ended.
func (s *stage) toggleProfiles() {
	for _, p := range s.profiled {
		_ = p.Signal(syscall.SIGUSR1)
	}
}

// saveProfiles writes PREFIXNAME.pprof for each profile that has ended.
func (s *stage) saveProfiles(ctx context.Context, prefix string) error {
	for name, p := range s.profiled {
		var profile []byte
		read := func() (err error) {
			profile, err = os.ReadFile(filepath.Join(s.Dir, fmt.Sprintf("%d.pprof", p.Pid())))
			return err
		}
		if err := localcluster.Await(ctx, time.Minute, read, p); err != nil {
			return fmt.Errorf("the profile of the %s: %w", name, err)
		}
		file := filepath.Join(s.Profiles, prefix+name+".pprof")
		if err := os.WriteFile(file, profile, 0o644); err != nil {
			return err
		}
		fmt.Println(file)
	}
	return nil
}
