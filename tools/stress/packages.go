package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// listPackages returns those folders that have tests. A folder may end in /..., and may belong to
// any module.
func listPackages(ctx context.Context, folders []string) ([]string, error) {
	var packages []string
	for _, folder := range folders {
		pattern := "."
		if top, ok := strings.CutSuffix(strings.TrimSuffix(folder, "/"), "/..."); ok {
			folder, pattern = top, "./..."
		}
		absolute, err := filepath.Abs(folder)
		if err == nil {
			_, err = os.Stat(folder)
		}
		if err != nil {
			return nil, fmt.Errorf("PACKAGES must name folders, such as ./gateway: %w", err)
		}

		listed, err := runGo(ctx, folder, "list", "-f", "{{if or .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}", pattern)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", folder, err)
		}
		for line := range strings.Lines(listed) {
			relative, err := filepath.Rel(absolute, strings.TrimSuffix(line, "\n"))
			if err != nil {
				return nil, err
			}
			packages = append(packages, filepath.Join(folder, relative))
		}
	}
	return packages, nil
}

// runGo runs the go command in a folder, and returns its standard output.
func runGo(ctx context.Context, folder string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.Stderr = folder, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, &stderr)
	}
	return string(out), nil
}
