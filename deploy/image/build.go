package main

import (
	"archive/tar"
	"bytes"
	"debug/buildinfo"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// containerUser is the uid and gid of the container, the same as in distroless images.
const containerUser = 65532

// buildIndex returns an image with one variant for each binary.
func buildIndex(binaries []string) (v1.ImageIndex, error) {
	variants := map[string]v1.Image{}
	for _, binary := range binaries {
		arch, err := architectureOf(binary)
		if err != nil {
			return nil, err
		}
		if variants[arch] != nil {
			return nil, fmt.Errorf("%s is the second binary for %s", binary, arch)
		}
		if variants[arch], err = buildImage(binary, arch); err != nil {
			return nil, err
		}
	}
	var index v1.ImageIndex = empty.Index
	for _, arch := range slices.Sorted(maps.Keys(variants)) {
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: variants[arch], Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: arch}},
		})
	}
	return index, nil
}

// architectureOf refuses a binary that could not run in an image without libraries.
func architectureOf(binary string) (string, error) {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return "", err
	}
	built := map[string]string{}
	for _, s := range info.Settings {
		built[s.Key] = s.Value
	}
	if built["GOOS"] != "linux" || built["CGO_ENABLED"] != "0" {
		return "", fmt.Errorf("%s must be built with GOOS=linux and CGO_ENABLED=0", binary)
	}
	return built["GOARCH"], nil
}

func buildImage(binary, arch string) (v1.Image, error) {
	program, err := os.ReadFile(binary)
	if err != nil {
		return nil, err
	}

	files := []tarEntry{
		{name: "bin/onced", mode: 0o755, content: program},
		{name: "data/", mode: 0o700, owner: containerUser}, // for --data-dir: a new Docker volume inherits this owner
		{name: "etc/passwd", mode: 0o644, content: fmt.Appendf(nil, "onced:x:%d:%[1]d::/data:/sbin/nologin\n", containerUser)},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, content: systemRoots()},
	}
	for _, notice := range []string{"LICENSE", "THIRD-PARTY.txt"} { // if they lie beside the binary
		content, err := os.ReadFile(filepath.Join(filepath.Dir(binary), notice))
		if err == nil {
			files = append(files, tarEntry{name: "usr/share/doc/onced/" + notice, mode: 0o644, content: content})
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}

	var packed bytes.Buffer
	if err := writeTar(&packed, files); err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(packed.Bytes())), nil }
	layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}

	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	image, err := mutate.ConfigFile(base, &v1.ConfigFile{
		OS: "linux", Architecture: arch, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Entrypoint:   []string{"onced", "server"},
			Env:          []string{"PATH=/bin"},
			User:         fmt.Sprintf("%d:%[1]d", containerUser),
			ExposedPorts: map[string]struct{}{"4747/tcp": {}, "4748/tcp": {}},
			Labels: map[string]string{
				"org.opencontainers.image.title": "onced", "org.opencontainers.image.licenses": "Apache-2.0",
			},
		},
	})
	if err != nil {
		return nil, err
	}
	return mutate.AppendLayers(image, layer)
}

// systemRoots returns Mozilla's root certificates in PEM, for S3 and for a gateway with an
// https upstream. They come from a Go module, so they do not depend on the machine.
func systemRoots() (roots []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil { // PEM cannot express a partial distrust
			roots = append(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return roots
}

// tarEntry is an entry of a tar archive. A name that ends in / is a directory.
type tarEntry struct {
	name    string
	mode    int64
	owner   int
	content []byte
}

// writeTar writes files and their parent directories, all without a time.
func writeTar(to io.Writer, files []tarEntry) error {
	all := map[string]tarEntry{}
	for _, f := range files {
		for dir := path.Dir(path.Clean(f.name)); dir != "."; dir = path.Dir(dir) {
			all[dir+"/"] = tarEntry{name: dir + "/", mode: 0o755}
		}
		all[f.name] = f
	}
	w := tar.NewWriter(to)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		f := all[name]
		header := &tar.Header{Name: name, Mode: f.mode, Uid: f.owner, Gid: f.owner, Size: int64(len(f.content))}
		if err := w.WriteHeader(header); err != nil {
			return err
		}
		if _, err := w.Write(f.content); err != nil {
			return err
		}
	}
	return w.Close()
}
