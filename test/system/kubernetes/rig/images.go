//go:build linux

package rig

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// Registry is the address of the only registry that pods pull from.
const Registry = "127.0.0.1:5000"

func (c *Cluster) serveRegistry() error {
	l, err := net.Listen("tcp", Registry)
	if err == nil {
		go http.Serve(l, registry.New(registry.Logger(c.log)))
	}
	return err
}

// unpackedImage is an unpacked image.
type unpackedImage struct {
	root   string
	config v1.Config
}

type imageCache struct {
	dir    string
	mu     sync.Mutex
	pulled map[string]unpackedImage
}

// pull unpacks the variant of an image for this machine, once for each name.
func (c *imageCache) pull(reference string) (unpackedImage, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known, ok := c.pulled[reference]; ok {
		return known, nil
	}

	if !strings.HasPrefix(reference, Registry+"/") {
		return unpackedImage{}, fmt.Errorf("the image %s is not in %s", reference, Registry)
	}
	ref, err := name.ParseReference(reference)
	if err != nil {
		return unpackedImage{}, err
	}
	img, err := remote.Image(ref, remote.WithPlatform(v1.Platform{OS: "linux", Architecture: runtime.GOARCH}))
	if err != nil {
		return unpackedImage{}, err
	}
	config, err := img.ConfigFile()
	if err != nil {
		return unpackedImage{}, err
	}

	unpacked := unpackedImage{filepath.Join(c.dir, fmt.Sprint(len(c.pulled))), config.Config}
	if err := os.MkdirAll(unpacked.root, 0o755); err != nil {
		return unpackedImage{}, err
	}
	untar := exec.Command("tar", "--extract", "--numeric-owner", "--directory", unpacked.root)
	untar.Stdin = mutate.Extract(img)
	if out, err := untar.CombinedOutput(); err != nil {
		return unpackedImage{}, fmt.Errorf("unpacking %s: %v: %s", reference, err, out)
	}

	if c.pulled == nil {
		c.pulled = map[string]unpackedImage{}
	}
	c.pulled[reference] = unpacked
	return unpacked, nil
}

// PushSelfAsImage pushes an image that holds this program, which must be static, as its
// entrypoint /program. That is how a test gets its own code into a pod.
func PushSelfAsImage(reference, program string) error {
	self, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return err
	}

	var packed bytes.Buffer
	w := tar.NewWriter(&packed)
	err = w.WriteHeader(&tar.Header{Name: program, Mode: 0o755, Size: int64(len(self))})
	_, writeErr := w.Write(self)
	if err := errors.Join(err, writeErr, w.Close()); err != nil {
		return err
	}

	openLayer := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(packed.Bytes())), nil }
	layer, err := tarball.LayerFromOpener(openLayer, tarball.WithCompressedCaching)
	if err != nil {
		return err
	}
	img, err := mutate.AppendLayers(empty.Image, layer)
	if err == nil {
		img, err = mutate.Config(img, v1.Config{Entrypoint: []string{"/" + program}})
	}
	if err != nil {
		return err
	}

	ref, err := name.ParseReference(reference)
	if err != nil {
		return err
	}
	return remote.Write(ref, img)
}
