package main

import (
	"bytes"
	"io/fs"
	"os"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
)

// writeArchive writes index as an OCI layout in a tar file, with this name and tag.
func writeArchive(to, image string, index v1.ImageIndex) error {
	tag, err := name.NewTag(image)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "onced-image-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	folder, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	names := map[string]string{"org.opencontainers.image.ref.name": tag.TagStr(), "io.containerd.image.name": image}
	if err := folder.AppendIndex(index, layout.WithAnnotations(names)); err != nil {
		return err
	}

	var files []tarEntry
	err = fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := fs.ReadFile(os.DirFS(dir), path)
		files = append(files, tarEntry{name: path, mode: 0o644, content: content})
		return err
	})
	if err != nil {
		return err
	}

	var packed bytes.Buffer
	if err := writeTar(&packed, files); err != nil {
		return err
	}
	return os.WriteFile(to, packed.Bytes(), 0o644)
}
