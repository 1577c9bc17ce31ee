package clusterdir

import (
	"crypto/tls"
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

func TestEachPodGetsASecretWithItsCertificate(t *testing.T) {
	t.Parallel()
	r, err := ParseRelease("123/keys")
	if err != nil {
		t.Fatal(err)
	}
	addresses, _ := r.NodeAddresses(3)
	f := Folder(filepath.Join(t.TempDir(), "cluster"))
	if _, err := f.Create(addresses, r.Hosts(), "the-admin-token", "hash", true, nil); err != nil {
		t.Fatal(err)
	}
	later, _ := ParseNodeAddress("keys-3=keys-3.keys-nodes.123.svc")
	if _, err := f.AddNode(later, Join{CA: filepath.Join(string(f), "ca"), Hosts: f.SharedHosts(nil)}, func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	text, err := f.Secrets()
	if err != nil {
		t.Fatal(err)
	}
	documents := yaml.NewDecoder(strings.NewReader(text))
	for _, pod := range []string{"keys-0", "keys-1", "keys-2", "keys-3"} {
		var secret struct {
			Metadata map[string]any
			Data     map[string]string
		}
		if err := documents.Decode(&secret); err != nil || secret.Metadata["name"] != pod || secret.Metadata["namespace"] != "123" || len(secret.Data) != 4 {
			t.Fatalf("Secret of %s: metadata %v, %d files, %v; want the pod's name, the namespace \"123\" and 4 files",
				pod, secret.Metadata, len(secret.Data), err)
		}
		cert, _ := base64.StdEncoding.DecodeString(secret.Data["node.crt"])
		key, _ := base64.StdEncoding.DecodeString(secret.Data["node.key"])
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			t.Fatal(err)
		}
		for _, host := range []string{pod + ".keys-nodes.123.svc", pod + ".keys-nodes.123.svc.cluster.local", "keys", "keys.123.svc", "127.0.0.1"} {
			if err := pair.Leaf.VerifyHostname(host); err != nil {
				t.Error(err)
			}
		}
	}
	if documents.Decode(new(any)) == nil {
		t.Error("there is a Secret for something that is no node")
	}

	if err := os.Remove(filepath.Join(string(f), "keys-2/tls/node.key")); err != nil {
		t.Fatal(err)
	}
	if text, err := f.Secrets(); text != "" || err == nil || !strings.Contains(err.Error(), "node.key") {
		t.Errorf("Secrets with a missing key: %d bytes, %v; want only an error that names node.key", len(text), err)
	}
}

func TestInvalidHelmReleaseNamesAndReplicaCountsAreRefused(t *testing.T) {
	t.Parallel()
	for _, arg := range []string{"", "Shop", "a.b", "shop/", "shop/1st", "shop/a/b", "/onced", "shop/" + strings.Repeat("a", 46)} {
		if r, err := ParseRelease(arg); err == nil {
			t.Errorf("ParseRelease(%q) = %v, want an error", arg, r)
		}
	}
	for _, replicas := range []int{-1, 0, 2, 9} {
		if _, err := (Release{"onced", "onced"}).NodeAddresses(replicas); err == nil {
			t.Errorf("%d replicas are accepted", replicas)
		}
	}
	if _, err := Folder(t.TempDir()).Secrets(); err == nil {
		t.Error("an empty folder has Secrets")
	}
}

func TestSecretOmitsAnExternallyIssuedCertificate(t *testing.T) {
	t.Parallel()
	f := Folder(filepath.Join(t.TempDir(), "c"))
	addresses, _ := Release{"keys", "pay"}.NodeAddresses(1)
	if _, err := f.AddNode(addresses[0], Join{Roots: []byte("root")}, func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	if text, err := f.Secrets(); err != nil || !strings.Contains(text, "onced.toml: ") || strings.Contains(text, ".crt") {
		t.Errorf("Secrets = %q, %v; want onced.toml and no certificate", text, err)
	}
}
