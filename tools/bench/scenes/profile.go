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

// takeProfiles takes CPU profiles of the nodes, the callers and a gateway of this tree. 100 clients and
// the gateway together offer two thirds of the capacity.
func (r *runner) takeProfiles(ctx context.Context) error {
	if r.Profiles == "" {
		return errors.New("name a folder for the profiles with --profiles")
	}
	b, err := r.profilingBuild(ctx)
	if err != nil {
		return err
	}

	return r.withTestbed(ctx, b, func(tb *testbed) error {
		through, err := tb.connectedLoad(ctx, gateways, 1, 0)
		if err != nil {
			return err
		}
		direct, err := tb.connectedLoad(ctx, goClients, usualOrQuick(r, 100, 2), r.Cores)
		if err != nil {
			return err
		}

		reached, err := r.measureCapacity(ctx, direct)
		if err != nil {
			return err
		}
		if err := tb.chooseProfiled(ctx, direct); err != nil {
			return err
		}

		direct.SetRate(reached / 2)
		through.SetRate(reached / 6)
		tb.toggleProfiles()
		_ = surge.Sleep(ctx, cmp.Or(r.For, usualOrQuick(r, 20*time.Second, 2*time.Second)))
		tb.toggleProfiles()
		if err := tb.saveProfiles(ctx, ""); err != nil {
			return err
		}
		return tb.drain(ctx)
	})
}

// profilingBuild builds this tree so that it takes profiles, as cmd/onced/profile_build.go says.
func (r *runner) profilingBuild(ctx context.Context) (*oncedBuild, error) {
	if r.profiling != nil {
		return r.profiling, nil
	}
	if err := os.MkdirAll(r.Profiles, 0o755); err != nil {
		return nil, err
	}
	b := &oncedBuild{name: "profile", onced: filepath.Join(r.Dir, "onced"), tree: r.root, profiles: true}
	if err := goBuild(ctx, r.root, "-tags", "profile", "-o", b.onced, "./cmd/onced"); err != nil {
		return nil, err
	}
	r.profiling = b
	return b, nil
}

// chooseProfiled chooses the nodes, the gateway and the callers of a load for profiles, if the
// build takes any.
func (tb *testbed) chooseProfiled(ctx context.Context, l *surge.Load) error {
	if !tb.build.profiles {
		return nil
	}
	leader, followers, err := tb.nodes.Leader(ctx)
	if err != nil {
		return err
	}
	tb.profiled = map[string]*localcluster.Process{"leader": leader.Process, "callers": l.Programs()[0]}
	for i, m := range followers {
		tb.profiled[fmt.Sprintf("follower%d", i+1)] = m.Process
	}
	if len(tb.gateways) > 0 {
		tb.profiled["gateway"] = tb.gateways[0]
	}
	return nil
}

// toggleProfiles begins or ends the profiles. saveProfiles notices a process that has ended.
func (tb *testbed) toggleProfiles() {
	for _, p := range tb.profiled {
		_ = p.Signal(syscall.SIGUSR1)
	}
}

// saveProfiles writes PREFIXNAME.pprof for each profile that has ended.
func (tb *testbed) saveProfiles(ctx context.Context, prefix string) error {
	for name, p := range tb.profiled {
		var profile []byte
		read := func() (err error) {
			profile, err = os.ReadFile(filepath.Join(tb.Dir, fmt.Sprintf("%d.pprof", p.Pid())))
			return err
		}
		if err := localcluster.Await(ctx, time.Minute, read, p); err != nil {
			return fmt.Errorf("the profile of the %s: %w", name, err)
		}
		file := filepath.Join(tb.Profiles, prefix+name+".pprof")
		if err := os.WriteFile(file, profile, 0o644); err != nil {
			return err
		}
		fmt.Println(file)
	}
	return nil
}
