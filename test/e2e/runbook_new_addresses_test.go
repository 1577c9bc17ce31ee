package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

const readdressCommand = "onced node readdress --config /etc/onced/onced.toml --not-a-copy"

func TestRunbookMovesAllNodesToNewAddresses(t *testing.T) {
	s := startDeploymentInParallelTest(t)
	s.setCallerRuleAndStartGateway()
	s.chargeNewKeys(s.gatewayURL(), 1)
	for i := range 3 {
		host := fmt.Sprint("10.1.0.", i+1)
		s.proc[i].Kill()
		s.addHostAlias(i, host)
		s.setListenHostInConfig(i, host)
	}
	edit := strings.Split(commandBlocks(t, nodesPage, "All nodes, or most")[1], "\n")
	s.wantContains(s.asRoot(0, readdressCommand), "edit the list first")
	s.wantContains(s.asRoot(0, edit[2]+"\n"+readdressCommand+" || echo exit $?"), "http-advertise still sends callers", "exit 78")
	s.wantContains(s.asRoot(0, edit[3]+"\n"+edit[4]), "callers will refuse the certificate", "Nothing was changed")

	// The edit alone does not move the cluster, and the node says so.
	s.startUnit(0)
	s.proc[0].WaitForLine(s.withTestAddresses("looks for n2 at 10.0.0.2:4748, not at 10.1.0.2:4748"))

	s.runSectionAndCheckOutput(nodesPage, "All nodes, or most")
	s.restartGateway()
	s.wantEachKeyRunsOnce()
}

// A machine is cloned, and its settings are edited as if all nodes had moved.
func TestReaddressRefusesAClonedNodeWhileItsClusterRuns(t *testing.T) {
	s := startDeploymentInParallelTest(t)
	s.proc[0].Kill()
	s.runOnAdminMachine("cp -a 10.0.0.1 10.0.0.4; scp deploy/systemd/onced.service 10.0.0.4:")
	s.startUnit(0)
	s.awaitReady()
	s.asRoot(3, "install -m 644 onced.service /etc/systemd/system/\nsed -i s/10.0.0./10.1.0./g /etc/onced/onced.toml")
	s.wantContains(s.asRoot(3, readdressCommand+" || echo exit $?"),
		s.withTestAddresses("n1 of this cluster still runs at 10.0.0.1:4748"), "nothing was changed", "exit 78")
	s.startUnit(3)
	clone := s.procByHost[s.host(3)]
	s.wantContains(fmt.Sprintln("exit", clone.WaitForExit(), clone.Stderr.String()), "exit 78", "a copy of the cluster")

	s.proc[0].Kill()
	s.wantContains(s.asRoot(3, readdressCommand+" || echo exit $?"), "n2 of this cluster still runs", "exit 78")
}

// The operator has forgotten the settings of n3, which has moved too.
func TestStatusNamesANodeThatWasNotReaddressed(t *testing.T) {
	s := startDeploymentInParallelTest(t)
	s.runOnAdminMachine("onced init --renew --host 10.1.0.1,10.1.0.2; for i in 1 2; do scp onced-cluster/n$i/tls/* 10.0.0.$i:etc/onced/tls; done")
	for _, p := range s.proc {
		p.Kill()
	}
	const edit = "sed -i -E 's/10.0.0.([1-3]:)/10.1.0.\\1/g' /etc/onced/onced.toml\n"
	for i := range 2 {
		s.asRoot(i, edit+readdressCommand+"\nsystemctl start onced")
	}
	const status = "onced status --endpoints https://10.1.0.1:4747 || true"
	s.proc[0].WaitForLine(" ready, leader ")
	s.setListenHostInConfig(2, "10.1.0.3")
	s.startUnit(2)
	nodetest.Eventually(t, "the status names n3", func() bool {
		return strings.Contains(s.runCommandBlocks(status), "advertises another address on n3")
	})

	s.asRoot(2, "systemctl stop onced\n"+edit+readdressCommand+"\nsystemctl start onced")
	s.proc[2].WaitForLine("can lose 1 node")
	if out := s.runCommandBlocks(status); strings.Contains(out, "another address") {
		t.Errorf("after n3 was readdressed, the status still warns of another address: %s", out)
	}
}

// The site is lost with the last charges, and returns after a restore elsewhere.
func TestRunbookImportsKeysFromALostSiteThatReturns(t *testing.T) {
	s := startDeploymentInParallelTest(t)
	s.setCallerRuleAndStartGateway()
	s.chargeNewKeys(s.gatewayURL(), 1)
	s.saveBackupAndCopyToMachines()
	known := len(s.sent)
	s.chargeNewKeys(s.gatewayURL(), 2)
	s.awaitFirstNodeUpToDate()
	for _, p := range s.proc {
		p.Kill()
	}
	elsewhere := strings.NewReplacer("10.0.0.1", "10.0.0.9", "10.0.0.2", "10.0.0.8", "10.0.0.3", "10.0.0.7")
	for _, block := range commandBlocks(t, restorePage, newMachinesHeading) {
		s.runCommandBlocks(elsewhere.Replace(block))
	}
	prepare, emptyData := blocksBeforeRestore(t)
	s.runCommandBlocks(prepare[0], "scp payments.onced 10.0.0.9:")
	for _, block := range append(prepare[1:], emptyData, commandBlocks(t, restorePage, "From a backup")[0]) {
		s.runCommandBlocks(elsewhere.Replace(block))
	}
	s.procByHost[s.host(8)].WaitForLine("cluster n1 ready")
	s.runCommandBlocks("onced ns open payments --reason 'nothing was found'")

	// The import would shorten the life of the keys, so the page stops before it.
	s.runCommandBlocks("onced ns set payments --retention 1h --keep-forever=false")
	s.runPageSteps(oldDataPage, 1, 2)
	s.wantContains(s.runCommandBlocks(strings.TrimSpace(stepCommands(t, oldDataPage, 3)[0])+" || echo stopped"), "stopped")
	s.runCommandBlocks("onced ns set payments --keep-forever")
	s.runPageSteps(oldDataPage, 2, 3)
	s.imported = s.sent[known:]
	s.restartGateway()
	s.wantEachKeyRunsOnce()
}
