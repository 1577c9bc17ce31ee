package e2e

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/pki"
)

// rootCAs returns the CA certificates that sign the nodes' certificates.
func (m *fakeMachines) rootCAs() *x509.CertPool {
	m.t.Helper()
	b, err := os.ReadFile(filepath.Join(m.dir, "onced-cluster/admin/ca.crt"))
	pool := x509.NewCertPool()
	if err != nil || !pool.AppendCertsFromPEM(b) {
		m.t.Fatal("admin/ca.crt has no readable certificate: ", err)
	}
	return pool
}

// presentedCert returns the bytes of the certificate that node i presents on a port.
func (m *fakeMachines) presentedCert(i int, port string) string {
	c, err := tls.Dial("tcp", m.host(i)+":"+port, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		return err.Error()
	}
	defer c.Close()
	return string(c.ConnectionState().PeerCertificates[0].Raw)
}

// startLoadWithoutRetries has callers reserve keys at all nodes, over connections that stay and new
// ones, each call tried once. end lets it go on for some more calls, and stops it.
func (m *fakeMachines) startLoadWithoutRetries() (end func()) {
	var calls atomic.Int64
	var callers sync.WaitGroup
	stop := make(chan struct{})
	token, round := m.adminToken(), rand.Text()

	for caller := range 6 {
		transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: m.rootCAs()}, DisableKeepAlives: caller%2 == 0}
		client := http.Client{Transport: transport, Timeout: 30 * time.Second}
		callers.Go(func() {
			defer transport.CloseIdleConnections()
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}

				req, err := http.NewRequest(http.MethodPost, "https://"+m.host(caller/2)+":4747/v1/namespaces/default/reserve",
					strings.NewReader(fmt.Sprintf(`{"key":"load-%s-%d-%06d"}`, round, caller, n)))
				if err != nil {
					m.t.Error(err)
					return
				}
				req.Header.Set("Content-Type", "application/json")
				req.Header.Set("Authorization", "Bearer "+token)

				res, err := client.Do(req)
				if err != nil {
					m.t.Errorf("call %d at n%d: %v", n, caller/2+1, err)
					return
				}
				_ = res.Body.Close()
				if calls.Add(1); res.StatusCode != http.StatusCreated {
					m.t.Errorf("reserve of new key %d at n%d: status = %s, want 201", n, caller/2+1, res.Status)
				}
			}
		})
	}

	return func() {
		enough := calls.Load() + 50
		nodetest.Eventually(m.t, "50 more reserves succeed", func() bool { return calls.Load() > enough || m.t.Failed() })
		close(stop)
		callers.Wait()
	}
}

// Certificates are replaced on all nodes under load, with the commands that
// run/nodes.md prints: no call fails, and both ports show the new ones. A key that
// does not fit changes nothing.
func TestCertificatesAreReplacedUnderLoad(t *testing.T) {
	t.Parallel()
	m, _ := deployWithoutSystemd(t)
	end := m.startLoadWithoutRetries()
	old := m.presentedCert(0, "4747")
	m.runOnAdminMachine(commandBlocks(t, nodesPage, "Renew the certificates")[0])
	var now [3]string
	for i := range 3 {
		b, err := os.ReadFile(filepath.Join(m.home(i), fmt.Sprintf("n%d/tls/node.crt", i+1)))
		if err != nil {
			t.Fatal(err)
		}
		loaded, err := tls.X509KeyPair(b, mustBytes(os.ReadFile(filepath.Join(m.home(i), fmt.Sprintf("n%d/tls/node.key", i+1)))))
		if err != nil {
			t.Fatal(err)
		}
		if now[i] = string(loaded.Certificate[0]); now[i] == old {
			t.Error("after the renewal, node.crt still has the old certificate")
		}
		for _, port := range []string{"4747", "4748"} {
			nodetest.Eventually(t, fmt.Sprintf("n%d shows its new certificate on %s", i+1, port), func() bool { return m.presentedCert(i, port) == now[i] })
		}
	}

	key := filepath.Join(m.home(1), "n2/tls/node.key")
	if err := os.WriteFile(key, mustBytes(os.ReadFile(filepath.Join(m.home(0), "n1/tls/node.key"))), 0o600); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, "n2 says that the key does not fit", func() bool {
		for _, port := range []string{"4747", "4748"} {
			if m.presentedCert(1, port) != now[1] {
				t.Fatalf("after it got a key that does not fit, n2 no longer presents its certificate on port %s", port)
			}
		}
		return strings.Contains(m.proc[1].Stderr.String(), "key belongs to another certificate")
	})
	end()
}

// Unauthenticated peers at the inter-node port are refused with one line in the log each, and
// the cluster does not notice.
func TestInterNodePortRefusesUnauthenticatedPeers(t *testing.T) {
	t.Parallel()
	openssl, err := exec.LookPath("openssl")
	if err != nil {
		nodetest.SkipForMissing(t, "openssl")
	}
	m, _ := deployWithoutSystemd(t)
	m.runOnAdminMachine("onced init --client gateway-eu; onced init --dir other n1=10.0.0.1")

	clusterDir := filepath.Join(m.dir, "onced-cluster")
	ca, err := pki.ReadAuthority(pki.Pair{Cert: mustBytes(os.ReadFile(clusterDir + "/ca/ca.crt")), Key: mustBytes(os.ReadFile(clusterDir + "/ca/ca.key"))})
	if err != nil {
		t.Fatal(err)
	}
	ended, err := ca.Issue(pki.Node, "n2", nil, time.Now().Add(-pki.LeafLife-time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	for name, b := range map[string][]byte{"ended.crt": ended.Cert, "ended.key": ended.Key} {
		if err := os.WriteFile(filepath.Join(m.dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	m.awaitBackups() // each costs a line
	before := m.runOnAdminMachine(". ./onced-cluster/admin/env.sh; onced node ls | grep ^leader")
	log := &m.proc[0].Stderr
	for _, x := range []struct{ cert, want string }{
		{"", "no certificate was presented"},
		{"onced-cluster/clients/gateway-eu/client", "gateway-eu is a client"},
		{"other/n1/tls/node", "not signed by a trusted authority"},
		{"ended", "the certificate of node n2 expired on"},
		{"plaintext", "the caller uses plaintext"},
	} {
		at := m.host(0) + ":4748"
		lines := strings.Count(log.String(), "\n")
		if x.cert == "plaintext" {
			m.runOnAdminMachine("exec 3<>/dev/tcp/10.0.0.1/4748; printf R >&3; cat <&3")
		} else {
			args := []string{"s_client", "-connect", at}
			if x.cert != "" {
				args = append(args, "-cert", x.cert+".crt", "-key", x.cert+".key")
			}
			cmd := exec.Command(openssl, args...)
			cmd.Dir = m.dir
			in, err := cmd.StdinPipe() // stays open, and is never written to
			if err != nil {
				t.Fatal(err)
			}
			if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), x.want) {
				t.Errorf("connecting with certificate %q: want the refusal %q in openssl's output:\n%s", x.cert, x.want, out)
			}
			_ = in.Close()
		}

		nodetest.Eventually(t, "the log says "+x.want, func() bool { return strings.Contains(log.String(), x.want) })
		if n := strings.Count(log.String(), "\n") - lines; n != 1 {
			t.Errorf("refusing the peer %q added %d lines to the log, want 1", x.cert, n)
		}
	}

	if after := m.runOnAdminMachine(". ./onced-cluster/admin/env.sh; onced node ls | grep ^leader"); after != before {
		t.Errorf("refused peers changed the leader or its term to %s, want %s", after, before)
	}
}
