// Command image packs static onced binaries into a container image, without Docker.
// The digest depends only on the files that go in. deploy/image.sh builds the binaries
// and calls it.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

func main() {
	push := flag.String("push", "",
		"push the image to this `name`, with the credentials of docker login or podman login")
	archive := flag.String("archive", "", "write the image to this `file`, as an OCI archive")
	tag := flag.String("name", "onced:dev", "`name` of the image in the archive")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr,
			"usage: image [-push NAME] [-archive FILE] BINARY...   one Linux binary for each architecture")
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() == 0 || *push == "" && *archive == "" {
		flag.Usage()
		os.Exit(2)
	}
	digest, err := publishImage(flag.Args(), *push, *archive, *tag)
	if err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
	fmt.Println(digest)
}

// publishImage builds the image, pushes and archives it as asked, and returns its digest.
func publishImage(binaries []string, push, archive, tag string) (string, error) {
	index, err := buildIndex(binaries)
	if err != nil {
		return "", err
	}
	if archive != "" {
		if err := writeArchive(archive, tag, index); err != nil {
			return "", err
		}
	}
	if push != "" {
		// Strict, so that a name without a registry is not sent to Docker Hub.
		to, err := name.NewTag(push, name.StrictValidation)
		if err != nil {
			return "", errors.Join(fmt.Errorf("%q: use REGISTRY/NAME:TAG, as in registry.example.com/onced:1", push), err)
		}
		if err := remote.WriteIndex(to, index, remote.WithAuthFromKeychain(authn.DefaultKeychain)); err != nil {
			return "", fmt.Errorf("cannot push %s: %w", push, err)
		}
	}
	digest, err := index.Digest()
	return digest.String(), err
}
