package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

func (r *rig) binaryOf(old bool) string {
	if old {
		return filepath.Join(r.release, "onced")
	}
	return r.binary
}

// programsToUpgrade returns the names of the programs that run the release.
func (r *rig) programsToUpgrade() (names []string) {
	for _, p := range r.programs {
		if p.runsRelease {
			names = append(names, p.name)
		}
	}
	return names
}

// selectVersion sets the binary or the package of a program for its next start.
func (r *rig) selectVersion(p *program, old bool) {
	tree := r.source
	if p.runsRelease = old; old {
		tree = filepath.Join(r.release, "source")
	}
	switch p.tier {
	case "python":
		p.usePackage("PYTHONPATH="+filepath.Join(tree, "clients/python"), filepath.Join(tree, "clients/python/onced/__init__.py"))
	case "typescript":
		p.usePackage("PACKAGE_TREE="+tree, filepath.Join(tree, "clients/typescript/dist/cjs/index.js"))
	default:
		p.args[0] = r.binaryOf(old)
	}
}

// usePackage sets a variable. From then on the service is ready only if it has loaded that file.
func (p *program) usePackage(variable, file string) {
	p.env = append(p.env, variable)
	p.ready = func(ctx context.Context) error {
		header, err := getHeaders(ctx, plainHTTP, "http://"+p.links[0].front+"/ready")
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

func (f faultInjection) upgrade(ctx context.Context) (string, error) {
	f.selectVersion(f.victims[0], false)
	proof, err := f.restartGracefully(ctx)
	return proof + " with this version", err
}

func (f faultInjection) finishUpgrade(ctx context.Context) (string, error) {
	before, err := f.awaitFeatureLevel(ctx, "status", 1)
	if err != nil {
		return "", err
	}
	after, err := f.awaitFeatureLevel(ctx, "finish", fsm.Level)
	return fmt.Sprintf("the feature level was %d, and is %d", before, after), err
}

// awaitFeatureLevel repeats a command of `onced upgrade` until it reports at least that level as active, and returns the active one.
func (f faultInjection) awaitFeatureLevel(ctx context.Context, command string, level uint32) (uint32, error) {
	var upgrade idem.Upgrade
	err := awaitSuccess(ctx, fmt.Sprint("feature level ", level), func(ctx context.Context) error {
		out, err := f.system.(*oncedSystem).runAsAdmin(ctx, "upgrade", command, "-o", "json")
		if err != nil {
			return err
		}
		if json.Unmarshal(out, &upgrade) != nil || upgrade.Active < level {
			return fmt.Errorf("onced upgrade %s says %s", command, out)
		}
		return nil
	})
	return upgrade.Active, err
}
