package server

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/onced/onced/cluster"
)

func TestParseMembers(t *testing.T) {
	t.Parallel()
	got, err := parseMembers(" n1=127.0.0.1:1, n2=host:2,,n3=[::1]:3 ", nil)
	want := []cluster.Member{{ID: "n1", Address: "127.0.0.1:1"}, {ID: "n2", Address: "host:2"}, {ID: "n3", Address: "[::1]:3"}}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("parseMembers: error = %v, want nil; members (-want +got):\n%s", err, diff)
	}
}

func TestOnlyAPlainNodeOnLoopbackFoundsAClusterByDefault(t *testing.T) {
	t.Parallel()
	const loopback, open = "127.0.0.1:4747", "0.0.0.0:4747"
	for _, tc := range []struct {
		http, peer, tlsDir, bootstrap string
		manual                        bool
	}{
		{loopback, "localhost:4748", "", "", false},
		{loopback, loopback, "", "manual", true},
		{loopback, loopback, "tls", "", true},
		{open, loopback, "", "", true},
		{loopback, ":4748", "", "", true},
		{open, open, "tls", "auto", false},
	} {
		c := Config{httpAddr: tc.http, peerAddr: tc.peer}
		err := c.parseStartupSettings(map[string]string{"tls-dir": tc.tlsDir, "bootstrap": tc.bootstrap})
		if err != nil || c.manualBootstrap != tc.manual {
			t.Errorf("%+v: manual = %t, %v", tc, c.manualBootstrap, err)
		}
	}
}
