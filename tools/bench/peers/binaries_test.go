package peers

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOutdatedOrMissingPeerBinaryIsRefused(t *testing.T) {
	for etcdRelease, accepted := range map[string]bool{
		"3.4.23": false, "3.6.16": false, "unknown": false, "3.7.2": false, "3.7.3": true, "3.10.0": true, "4.0.0-rc.1": true,
	} {
		b := binaries{etcd: filepath.Join(t.TempDir(), "etcd")}
		if err := os.WriteFile(b.etcd, []byte("#!/bin/sh\necho etcd Version: "+etcdRelease+"\necho Git SHA: 1\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := b.findPeers([]string{nameOnced, nameEtcdTLS}); accepted != (err == nil) ||
			err != nil && !strings.Contains(err.Error(), etcdRelease) {
			t.Errorf("etcd %s: error = %v, want accepted = %t; a refusal must name the version", etcdRelease, err, accepted)
		}
	}
	if err := new(binaries).findPeers([]string{nameReplicas}); err == nil || !strings.Contains(err.Error(), "--valkey") {
		t.Errorf("finding peers without Valkey: error = %v, want one that mentions --valkey", err)
	}
}
