package server

import (
	"encoding/hex"
	"errors"
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
)

// serverDefaultsWithOverrides gives the defaults of all settings, changed by "name=value".
func serverDefaultsWithOverrides(changes ...string) map[string]string {
	values := map[string]string{}
	for _, s := range Settings {
		values[s.Name] = s.Default
	}
	values["data-dir"] = "d"
	for _, c := range changes {
		name, value, _ := strings.Cut(c, "=")
		values[name] = value
	}
	return values
}

func TestServerConfigRefusesInvalidSettings(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ name, changes, message string }{
		{"no data", "data-dir=", "--data-dir"},
		{"multiplier 0", "raft-multiplier=0", "--raft-multiplier"},
		{"multiplier 11", "raft-multiplier=11", "--raft-multiplier"},
		{"multiplier word", "raft-multiplier=x", "--raft-multiplier"},
		{"avoid leading", "avoid-leading=perhaps", "--avoid-leading"},
		{"threshold 0", "snapshot-threshold=0", "--snapshot-threshold"},
		{"threshold negative", "snapshot-threshold=-1", "--snapshot-threshold"},
		{"timeout", "request-timeout=5", "--request-timeout"},
		{"timeout 0", "request-timeout=0s", "--request-timeout"},
		{"level", "log-level=loud", "--log-level"},
		{"level with offset", "log-level=INFO+3", "--log-level"},
		{"format", "log-format=xml", "--log-format"},
		{"insecure", "insecure=maybe", "--insecure"},
		{"http address", "http-addr=4747", "--http-addr"},
		{"http port 0", "http-addr=127.0.0.1:0", "--http-addr"},
		{"peer port", "peer-addr=127.0.0.1:65536", "--peer-addr"},
		{"cluster word", "cluster=n1", "--cluster"},
		{"cluster port", "cluster=n1=127.0.0.1", "--cluster"},
		{"open http port", "http-addr=0.0.0.0:4747", "--http-addr 127.0.0.1:4747, or give --insecure"},
		{"open http port, all hosts", "http-addr=:4747", "--insecure"},
		{"open http port, a host", "http-addr=10.0.0.1:4747", "--insecure"},
		{"open peer port", "peer-addr=[::]:4748", "--peer-addr 127.0.0.1:4748, or give --insecure"},
		{"advertises all hosts", "http-addr=0.0.0.0:4747 insecure=true", "--http-advertise"},
		{"advertises all hosts by flag", "http-advertise=http://0.0.0.0:1", "--http-advertise"},
		{"peer advertises all hosts", "peer-addr=0.0.0.0:4748 insecure=true", "--peer-advertise"},
		{"peer advertises all hosts by flag", "peer-advertise=[::]:4748", "--peer-advertise"},
		{"peer advertise malformed", "peer-advertise=here", "--peer-advertise"},
		{"http advertise malformed", "http-advertise=ftp://a", "--http-advertise"},
		{"http advertise with path", "http-advertise=http://a/v1", "--http-advertise"},
		{"loopback told to another host", "cluster=n1=127.0.0.1:4748,n2=10.0.0.2:4748", "--peer-advertise"},
		{"loopback API told to another host", "insecure=true peer-addr=10.0.0.1:4748 cluster=n1=10.0.0.1:4748,n2=10.0.0.2:4748", "--http-advertise"},
		{"listens on loopback, listed elsewhere", "cluster=n1=10.0.0.1:4748,n2=10.0.0.2:4748", "--peer-addr 10.0.0.1:4748"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			_, err := ParseConfig(serverDefaultsWithOverrides(strings.Fields(tc.changes)...))
			if e, ok := errors.AsType[*ConfigError](err); !ok || !strings.Contains(e.Message+" "+e.Hint, tc.message) {
				t.Errorf("got %#v, want a ConfigError with %q", err, tc.message)
			}
		})
	}
}

func TestServerConfigDerivesAdvertisedAddresses(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ name, changes, http, peer string }{
		{"alone", "", "http://127.0.0.1:4747", "127.0.0.1:4748"},
		{
			"from the cluster list",
			"node-id=n2 insecure=true http-addr=0.0.0.0:4747 http-advertise=b.example:80 " +
				"peer-addr=0.0.0.0:4748 cluster=n1=a.example:4748,n2=b.example:4748",
			"http://b.example:80", "b.example:4748",
		},
		{"by flag", "peer-advertise=n1.example:1 http-advertise=https://n1.example/", "https://n1.example", "n1.example:1"},
		{"loopback by name", "peer-addr=localhost:4748 cluster=n1=localhost:4748,n2=localhost:4758", "http://127.0.0.1:4747", "localhost:4748"},
	} {
		c, err := ParseConfig(serverDefaultsWithOverrides(strings.Fields(tc.changes)...))
		if err != nil || c.HTTPAdvertise != tc.http || c.PeerAdvertise != tc.peer {
			t.Errorf("%s: %s and %s, %v; want %s and %s", tc.name, c.HTTPAdvertise, c.PeerAdvertise, err, tc.http, tc.peer)
		}
	}
}

// Callers need credentials over TLS, and wherever there is a first token.
func TestCredentialsAreRequiredWithTLSOrABootstrapToken(t *testing.T) {
	t.Parallel()
	hash := "bootstrap-token-hash=" + hex.EncodeToString(fsm.HashSecret("a token"))
	for _, tc := range []struct {
		changes []string
		want    bool
	}{
		{nil, false},
		{[]string{"insecure=true"}, false},
		{[]string{hash}, true},
		{[]string{"tls-dir=tls"}, true},
		{[]string{"tls-dir=tls", "peer-tls=optional"}, true},
		{[]string{"tls-dir=tls", "http-tls=optional"}, false}, // on the way to TLS
		{[]string{"tls-dir=tls", "http-tls=optional", hash}, true},
	} {
		c, err := ParseConfig(serverDefaultsWithOverrides(tc.changes...))
		if err != nil || c.RequiresCredentials() != tc.want {
			t.Errorf("RequiresCredentials with %v = %t, %v; want %t", tc.changes, c.RequiresCredentials(), err, tc.want)
		}
	}
}
