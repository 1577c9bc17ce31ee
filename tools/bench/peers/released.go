package main

import (
	"context"
	"path/filepath"
)

// released is a cluster of the last release.
type released struct {
	onced
	root   string // of the repository
	source string // the release's tree
}

func (r *released) begin(ctx context.Context, dir string) error {
	folder, err := runIn(ctx, r.root, "scripts/released.sh", lastRelease)
	if err != nil {
		return err
	}
	r.bin, r.source = filepath.Join(folder, "onced"), filepath.Join(folder, "source")
	return r.onced.begin(ctx, dir)
}

func (r *released) facts() facts {
	f := r.onced.facts()
	f.Name = nameReleased
	return f
}
