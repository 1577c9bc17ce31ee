package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

const readdress = "onced node readdress --config /etc/onced/onced.toml --not-a-copy"

func TestRunbookNewAddresses(t *testing.T) {
	s := startRunbook(t)
	s.startGateway()
	s.charge(s.gatewayURL(), 1)
	for i := range 3 {
		host := fmt.Sprint("10.1.0.", i+1)
		s.proc[i].Kill()
		s.giveAddress(i, host)
		s.listenAt(i, host)
	}
	edit := strings.Split(blocks(t, nodesPage, "All nodes, or most")[1], "\n")
	s.says(s.asRoot(0, readdress), "edit the list first")
	s.says(s.asRoot(0, edit[2]+"\n"+readdress+" || echo exit $?"), "http-advertise still sends callers", "exit 78")
	s.says(s.asRoot(0, edit[3]+"\n"+edit[4]), "callers will refuse the certificate", "Nothing was changed")

	// The edit alone does not move the cluster, and the node says so.
	s.startUnit(0)
	s.proc[0].Says(s.real("looks for n2 at 10.0.0.2:4748, not at 10.1.0.2:4748"))

	s.follow(nodesPage, "All nodes, or most")
	s.restartGateway()
	s.finish()
}

// A machine is cloned, and its settings are edited as if all nodes had moved.
func TestACopyIsNotReaddressedBesideTheOriginal(t *testing.T) {
	s := startRunbook(t)
	s.proc[0].Kill()
	s.shell("cp -a 10.0.0.1 10.0.0.4; scp deploy/systemd/onced.service 10.0.0.4:")
	s.startUnit(0)
	s.awaitReady()
	s.asRoot(3, "install -m 644 onced.service /etc/systemd/system/\nsed -i s/10.0.0./10.1.0./g /etc/onced/onced.toml")
	s.says(s.asRoot(3, readdress+" || echo exit $?"), s.real("n1 of this cluster still runs at 10.0.0.1:4748"), "nothing was changed", "exit 78")
	s.startUnit(3)
	clone := s.on[s.host(3)]
	s.says(fmt.Sprintln("exit", clone.Exit(), clone.Stderr.String()), "exit 78", "a copy of the cluster")

	s.proc[0].Kill()
	s.says(s.asRoot(3, readdress+" || echo exit $?"), "n2 of this cluster still runs", "exit 78")
}

// The operator has forgotten the settings of n3, which has moved too.
func TestOneNodeKeepsItsOutdatedList(t *testing.T) {
	s := startRunbook(t)
	s.shell("onced init --renew --host 10.1.0.1,10.1.0.2; for i in 1 2; do scp onced-cluster/n$i/tls/* 10.0.0.$i:etc/onced/tls; done")
	for _, p := range s.proc {
		p.Kill()
	}
	const edit = "sed -i -E 's/10.0.0.([1-3]:)/10.1.0.\\1/g' /etc/onced/onced.toml\n"
	for i := range 2 {
		s.asRoot(i, edit+readdress+"\nsystemctl start onced")
	}
	const status = "onced status --endpoints https://10.1.0.1:4747 || true"
	s.proc[0].Says(" ready, leader ")
	s.listenAt(2, "10.1.0.3")
	s.startUnit(2)
	nodetest.Eventually(t, "the status names n3", func() bool { return strings.Contains(s.do(status), "advertises another address on n3") })

	s.asRoot(2, "systemctl stop onced\n"+edit+readdress+"\nsystemctl start onced")
	s.proc[2].Says("can lose 1 node")
	if out := s.do(status); strings.Contains(out, "another address") {
		t.Errorf("after n3 was readdressed, the status still warns of another address: %s", out)
	}
}

// The site is lost with the last charges, and returns after a restore elsewhere.
func TestRunbookTheFormerSiteReturns(t *testing.T) {
	s := startRunbook(t)
	s.startGateway()
	s.charge(s.gatewayURL(), 1)
	s.saveBackup()
	known := len(s.sent)
	s.charge(s.gatewayURL(), 2)
	s.do("onced key ls -n payments --consistency strong --endpoints https://10.0.0.1:4747") // the page goes on with n1
	for _, p := range s.proc {
		p.Kill()
	}
	elsewhere := strings.NewReplacer("10.0.0.1", "10.0.0.9", "10.0.0.2", "10.0.0.8", "10.0.0.3", "10.0.0.7")
	for _, block := range blocks(t, restorePage, newMachinesHeading) {
		s.do(elsewhere.Replace(block))
	}
	prepare, emptyData := blocksBeforeRestore(t)
	s.do(prepare[0], "scp payments.onced 10.0.0.9:")
	for _, block := range append(prepare[1:], emptyData, blocks(t, restorePage, "From a backup")[0]) {
		s.do(elsewhere.Replace(block))
	}
	s.on[s.host(8)].Says("cluster n1 ready")
	s.do("onced ns open payments --reason 'nothing was found'")

	// The import would shorten the life of the keys, so the page stops before it.
	s.do("onced ns set payments --retention 1h")
	s.followSteps(oldDataPage, 1, 2)
	s.says(s.do(strings.TrimSpace(step(t, oldDataPage, 3)[0])+" || echo stopped"), "stopped")
	s.do("onced ns set payments --retention 7d")
	s.followSteps(oldDataPage, 2, 3)
	s.imported = s.sent[known:]
	s.restartGateway()
	s.finish()
}
