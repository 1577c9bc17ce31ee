package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/onced/onced/idem"
)

// The feature levels of the release and of this version.
const firstLevel, lastLevel = 6, 7

func (r *rig) binaryOf(old bool) string {
	if old {
		return filepath.Join(r.release, "onced")
	}
	return r.binary
}

// outdated returns the names of the programs that run the release.
func (r *rig) outdated() (names []string) {
	for _, p := range r.programs {
		if p.old {
			names = append(names, p.name)
		}
	}
	return names
}

// install sets the binary or the package of a program for its next start.
func (r *rig) install(p *program, old bool) {
	tree := r.source
	if p.old = old; old {
		tree = filepath.Join(r.release, "source")
	}
	switch p.tier {
	case "python":
		p.use("PYTHONPATH="+filepath.Join(tree, "clients/python"), filepath.Join(tree, "clients/python/onced/__init__.py"))
	case "typescript":
		p.use("PACKAGE_TREE="+tree, filepath.Join(tree, "clients/typescript/dist/cjs/index.js"))
	default:
		p.args[0] = r.binaryOf(old)
	}
}

// use sets a variable. From then on the service is ready only if it has loaded that file.
func (p *program) use(variable, file string) {
	p.env = append(p.env, variable)
	p.ready = func(ctx context.Context) error {
		header, err := get(ctx, plainHTTP, "http://"+p.links[0].front+"/ready")
		if err != nil {
			return err
		}
		loaded, _ := os.Stat(header.Get("X-Package"))
		if wanted, _ := os.Stat(file); !os.SameFile(loaded, wanted) {
			return fmt.Errorf("it has loaded %q in place of %s", header.Get("X-Package"), file)
		}
		return nil
	}
}

func (s strike) upgrade(ctx context.Context) (string, error) {
	s.install(s.victims[0], false)
	proof, err := s.deploy(ctx)
	return proof + " with this version", err
}

func (s strike) finish(ctx context.Context) (string, error) {
	before := s.awaitLevel(ctx, "status", firstLevel)
	return fmt.Sprintf("the feature level rose from %d to %d", firstLevel, lastLevel),
		errors.Join(before, s.awaitLevel(ctx, "finish", lastLevel))
}

// awaitLevel repeats a command of `onced upgrade` until it reports that level as active.
func (s strike) awaitLevel(ctx context.Context, command string, level uint32) error {
	return await(ctx, fmt.Sprint("feature level ", level), func(ctx context.Context) error {
		out, err := s.system.(*onced).admin(ctx, "upgrade", command, "-o", "json")
		if err != nil {
			return err
		}
		var upgrade idem.Upgrade
		if json.Unmarshal(out, &upgrade) != nil || upgrade.Active != level {
			return fmt.Errorf("onced upgrade %s says %s", command, out)
		}
		return nil
	})
}
