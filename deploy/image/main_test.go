package main

import (
	"archive/tar"
	"crypto/x509"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// buildEmptyProgram builds an empty program in a new folder, with a licence beside it.
func buildEmptyProgram(t *testing.T, env ...string) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range map[string]string{"main.go": "package main\nfunc main() {}\n", "LICENSE": "free"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("go", "build", "-trimpath", "-o", "onced", "main.go")
	cmd.Dir, cmd.Env = dir, append(append(os.Environ(), "GOOS=linux", "CGO_ENABLED=0"), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("building an empty program: %v: %s", err, out)
	}
	return filepath.Join(dir, "onced")
}

func readImageFiles(img v1.Image) map[string][]byte {
	files := map[string][]byte{}
	for r := tar.NewReader(mutate.Extract(img)); ; {
		h, err := r.Next()
		if err != nil {
			return files
		}
		files[h.Name] = must(io.ReadAll(r))
	}
}

func TestThePushedImageAndTheArchiveAreTheSame(t *testing.T) {
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer server.Close()
	binaries := map[string]string{"amd64": buildEmptyProgram(t, "GOARCH=amd64"), "arm64": buildEmptyProgram(t, "GOARCH=arm64")}
	to, dir := server.Listener.Addr().String()+"/team/onced:1", t.TempDir()
	digest := must(publishImage([]string{binaries["amd64"], binaries["arm64"]}, to, dir+"/first.tar", "onced:1"))

	for arch, binary := range binaries {
		img := must(remote.Image(must(name.ParseReference(to)), remote.WithPlatform(v1.Platform{OS: "linux", Architecture: arch})))
		files, config := readImageFiles(img), must(img.ConfigFile())
		if string(files["bin/onced"]) != string(must(os.ReadFile(binary))) ||
			string(files["usr/share/doc/onced/LICENSE"]) != "free" ||
			config.Architecture != arch || config.Config.User != "65532:65532" {
			t.Errorf("pushed image for %s: want its binary, licence, architecture and user 65532; configuration = %+v",
				arch, config)
		}
		roots := files["etc/ssl/certs/ca-certificates.crt"]
		if n := strings.Count(string(roots), "BEGIN CERTIFICATE"); n < 50 || !x509.NewCertPool().AppendCertsFromPEM(roots) {
			t.Errorf("pushed image for %s: %d root certificates, want at least 50 in valid PEM", arch, n)
		}
	}

	if out, err := exec.Command("tar", "-xf", dir+"/first.tar", "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("unpacking the archive: %v: %s", err, out)
	}
	archived := must(must(layout.ImageIndexFromPath(dir)).ImageIndex(must(v1.NewHash(digest))))
	if err := validate.Index(archived); err != nil {
		t.Error(err)
	}
	if pushed := must(remote.Head(must(name.ParseReference(to)))).Digest.String(); pushed != digest {
		t.Errorf("digest in the registry = %s, want the returned digest %s", pushed, digest)
	}

	// Another folder, time, mode and order.
	again := buildEmptyProgram(t, "GOARCH=amd64")
	if err := os.Chtimes(again, time.Time{}, time.Unix(1e9, 0)); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(again, 0o500); err != nil {
		t.Fatal(err)
	}
	second := must(publishImage([]string{binaries["arm64"], again}, "", dir+"/second.tar", "onced:1"))
	if second != digest || string(must(os.ReadFile(dir+"/first.tar"))) != string(must(os.ReadFile(dir+"/second.tar"))) {
		t.Errorf("second build of the same files: digest = %s, want %s and an identical archive", second, digest)
	}
}

func TestPublishRefusesUnusableBinaries(t *testing.T) {
	static, archive := buildEmptyProgram(t), filepath.Join(t.TempDir(), "image.tar")
	for says, binaries := range map[string][]string{
		"CGO_ENABLED=0": {buildEmptyProgram(t, "CGO_ENABLED=1")},
		"second binary": {static, static},
		"LICENSE":       {filepath.Join(filepath.Dir(static), "LICENSE")},
	} {
		if _, err := publishImage(binaries, "", archive, "onced:1"); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("publishing unusable binaries: error = %v, want one with %q", err, says)
		}
	}
}
