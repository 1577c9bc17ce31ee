package scenes

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Who the callers of a scenario are.
const (
	goClients = "Go"
	gateways  = "gateways"
)

// oncedBuild is a binary of onced, and the tree with the clients that belong to it.
type oncedBuild struct {
	name, onced, tree string

	goCallers string // the path of that program, once it is built
}

// buildGoCallers returns the command line of package gocallers with the client of a build. A release
// does not have that package, so an overlay puts it into its tree.
func (r *runner) buildGoCallers(ctx context.Context, b *oncedBuild) ([]string, error) {
	if b.goCallers != "" {
		return []string{b.goCallers}, nil
	}

	const library, command = "internal/lab/surge/gocallers", "internal/lab/surge/gocallers/command"
	sources, err := filepath.Glob(filepath.Join(r.root, library, "*.go"))
	if err != nil {
		return nil, err
	}
	files := map[string]string{filepath.Join(b.tree, command, "main.go"): r.sourcePath("callers/main.go")}
	for _, source := range sources {
		files[filepath.Join(b.tree, library, filepath.Base(source))] = source
	}

	overlay, err := json.Marshal(map[string]any{"Replace": files})
	if err != nil {
		return nil, err
	}
	program := filepath.Join(r.Dir, "callers-"+b.name)
	if err := os.WriteFile(program+".json", overlay, 0o600); err != nil {
		return nil, err
	}

	if err := goBuild(ctx, b.tree, "-overlay", program+".json", "-o", program, "./"+command); err != nil {
		return nil, err
	}
	b.goCallers = program
	return []string{program}, nil
}

func goBuild(ctx context.Context, dir string, args ...string) error {
	cmd := exec.CommandContext(ctx, "go", append([]string{"build", "-buildvcs=false"}, args...)...)
	cmd.Dir = dir
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd, err, said)
	}
	return nil
}

// sourcePath returns the path of a file of this package.
func (r *runner) sourcePath(name string) string {
	return filepath.Join(r.root, "tools/bench/scenes", name)
}
