package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/nodetest"
)

// The blocks of "Your own CA", and of "Replace the CA".
const (
	blockIssue = iota
	blockFoundCluster
	blockRenew
	blockReplaceDisk
)

const (
	blockMakeCA = iota
	blockTrustBoth
	blockSwapCerts
	blockDropOldCA
)

// ownCACluster is machines with a CA outside of onced, whose certificates last 72 hours.
type ownCACluster struct {
	*fakeMachines
	cluster string
	ca      string // that signs now
}

// newOwnCACluster runs onced init as reference/by-hand.md says.
func newOwnCACluster(t *testing.T) *ownCACluster {
	if _, err := exec.LookPath("openssl"); err != nil {
		nodetest.SkipForMissing(t, "openssl")
	}
	c := &ownCACluster{fakeMachines: newFakeMachines(t)}
	c.cluster = regexp.MustCompile(`for cluster (\S+),`).FindStringSubmatch(c.runOnAdminMachine(c.initAndCopyCommands()[0]))[1]
	return c
}

func (c *ownCACluster) initAndCopyCommands() []string {
	return strings.SplitN(commandBlocks(c.t, byHandPage, "Start a cluster")[0], "\n", 2)
}

// makeCA writes the root NAME.crt, and an intermediate that signs from now on.
func (c *ownCACluster) makeCA(name string) {
	c.ca = name
	c.runOnAdminMachine(fmt.Sprintf(`new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650'
$new -subj /CN=%s -keyout %[1]s.key -out %[1]s.crt
$new -subj /CN=issuing -CA %[1]s.crt -CAkey %[1]s.key -keyout %[1]s-issuing.key -out %[1]s-issuing.crt`, name))
}

// runOwnCABlock runs a block of "Your own CA".
func (c *ownCACluster) runOwnCABlock(block int) string {
	c.t.Helper()
	page := commandBlocks(c.t, certificatesPage, "Your own CA")
	sign := fmt.Sprintf("sign() { openssl x509 -req -copy_extensions copy -days 3 -CA %s.crt -CAkey %[1]s.key; cat %[1]s.crt; }\n", c.ca+"-issuing")
	return c.runOnAdminMachine(asAdmin + "CLUSTER=" + c.cluster + "\n" + sign + page[blockIssue] + page[block])
}

func (c *ownCACluster) runReplaceCABlock(block int) {
	c.runOnAdminMachine(commandBlocks(c.t, certificatesPage, "Replace the CA")[block])
}

func (c *ownCACluster) startNode(i int) { c.start(i, startCommandWithoutSystemd(c.t)) }

func (c *ownCACluster) copyFilesAndStartAll() {
	c.runOnAdminMachine(c.initAndCopyCommands()[1])
	for i := range 3 {
		c.startNode(i)
	}
	c.bootstrapAndAwaitReady()
}

func (c *ownCACluster) startCallers() (end func()) {
	return startClientLoad(c.t, "callers", client.WithEndpoints("https://"+c.host(0)+":4747", "https://"+c.host(1)+":4747", "https://"+c.host(2)+":4747"),
		client.WithCAFile(filepath.Join(c.dir, "onced-cluster/admin/ca.crt")), client.WithToken(c.adminToken()))
}

func (c *ownCACluster) awaitThreeVoters() {
	nodetest.Eventually(c.t, "all three vote", func() bool {
		return strings.Contains(c.runOnAdminMachine(asAdmin+"onced node ls"), "can lose 1")
	})
}

// swapCertificates runs what replaces the certificates, sends SIGHUP as a hook does, and waits for the new ones.
func (c *ownCACluster) swapCertificates(replace func()) {
	old := []string{c.presentedCert(0, "4747"), c.presentedCert(1, "4747"), c.presentedCert(2, "4747")}
	replace()
	for i, p := range c.proc {
		p.Signal(syscall.SIGHUP)
		nodetest.Eventually(c.t, "the node presents a new certificate", func() bool { return c.presentedCert(i, "4747") != old[i] })
	}
	c.awaitReady()
}

// replaceCAAndRestartNodes follows "Replace the CA". Until the restarts, calls that are tried once must succeed too.
func (c *ownCACluster) replaceCAAndRestartNodes(renew func()) {
	c.runReplaceCABlock(blockTrustBoth)
	endSingleTries := c.startLoadWithoutRetries()
	c.swapCertificates(renew)
	c.runReplaceCABlock(blockDropOldCA)
	endSingleTries()
	for i, p := range c.proc {
		p.Signal(syscall.SIGTERM)
		if code := p.WaitForExit(); code != 0 {
			c.t.Fatalf("n%d after SIGTERM: exit code = %d, want 0", i+1, code)
		}
		c.startNode(i)
		c.awaitReady()
		c.awaitThreeVoters()
	}
}

// wantContains checks that out contains each text, with the test's addresses in it.
func (c *ownCACluster) wantContains(out string, all ...string) {
	c.t.Helper()
	for _, want := range all {
		if !strings.Contains(out, c.withTestAddresses(want)) {
			c.t.Errorf("want %q in the commands' output:\n%s", c.withTestAddresses(want), out)
		}
	}
}

// A cluster of an outside CA is founded, loses a disk, and renews, as security/certificates.md says.
func TestClusterWithOwnCAStartsReplacesANodeAndRenews(t *testing.T) {
	t.Parallel()
	c := newOwnCACluster(t)
	c.makeCA("root")
	c.runOnAdminMachine("cp -r onced-cluster/ca unused-ca")
	c.runOwnCABlock(blockFoundCluster)
	c.copyFilesAndStartAll()
	end := c.startCallers()

	c.proc[2].Kill()
	c.runOnAdminMachine("rm -r 10.0.0.3/n3")
	c.wantContains(c.runOwnCABlock(blockReplaceDisk), "URI    onced://"+c.cluster+"/node/n3\n", "hosts  10.0.0.3\n", "onced-cluster/n3/tls")
	c.startNode(2)
	c.proc[2].WaitForLine(" ready, leader ")
	c.awaitThreeVoters()
	c.swapCertificates(func() { c.runOwnCABlock(blockRenew) })
	end()
	// tar removes each file before it writes it. A node that has read them just then warns for a moment.
	nodetest.Eventually(t, "the status does not warn of certificates that were just issued for 72 hours", func() bool {
		return !strings.Contains(c.runOnAdminMachine(asAdmin+"onced status"), "certificate")
	})

	// The authority of onced init has the right cluster, and nobody trusts it.
	c.wantContains(c.runOnAdminMachine(asAdmin+"onced node add n4=10.0.0.4 --ca unused-ca || test ! -e onced-cluster/n4"),
		"has not signed the certificate of n")
	c.wantContains(c.runOnAdminMachine(asAdmin+
		"mv unused-ca onced-cluster/ca; onced node add n4=10.0.0.4 --host lb.example; ls onced-cluster/n4/tls | xargs echo files"),
		"hosts  10.0.0.4, lb.example\n", "files ca.crt\n")
}

// A cluster goes from onced's CA to another of onced's, to a company's, and to the company's next.
func TestTheCAIsReplacedUnderLoad(t *testing.T) {
	t.Parallel()
	c := newOwnCACluster(t)
	c.copyFilesAndStartAll()
	end := c.startCallers()
	c.runOnAdminMachine("cp -r onced-cluster/n1/tls first")
	c.runReplaceCABlock(blockMakeCA)
	c.replaceCAAndRestartNodes(func() { c.runReplaceCABlock(blockSwapCerts) })
	c.wantContains(c.runOnAdminMachine(asAdmin+"unset ONCED_TOKEN; onced token ls --client-cert first/node.crt || echo refused"), "refused")
	for _, name := range []string{"company", "next"} {
		c.makeCA(name)
		c.runOnAdminMachine("cp " + name + ".crt new-root.crt")
		c.replaceCAAndRestartNodes(func() { c.runOwnCABlock(blockRenew) })
	}
	end()
	c.wantContains(c.runOnAdminMachine(asAdmin+"onced node add n4=10.0.0.4; cmp new-root.crt onced-cluster/n4/tls/ca.crt"),
		"have your CA issue this one")
}
