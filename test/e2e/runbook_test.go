package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

// What an operator types on a machine.
const (
	taskRestore = iota
	taskRecover
	taskJoin
)

func (s *systemdDeployment) recoveryTaskCommands(task int) string {
	switch task {
	case taskRestore:
		return backupRestoreCommands(s.t)
	case taskRecover:
		return stepCommands(s.t, restorePage, 1)[0] + commandBlocks(s.t, restorePage, "Two disks are gone")[0]
	}
	return stepCommands(s.t, nodesPage, 3)[0]
}

// Sections of restorePage.
const (
	newMachinesHeading   = "Prepare new machines"
	mistakeHeading       = "A namespace was deleted by mistake"
	archiveImportHeading = "From the rest of the archive"
)

// blocksBeforeRestore returns the blocks that give n1 a new address and its settings, and the one that moves its data aside.
func blocksBeforeRestore(t *testing.T) (prepare []string, emptyData string) {
	all := manual.Read(t, restorePage).Section("All disks are gone").Introduction().ShellBlocks()
	return all[:len(all)-1], all[len(all)-1]
}

// backupRestoreCommands returns the commands for a machine that has its settings.
func backupRestoreCommands(t *testing.T) string {
	_, emptyData := blocksBeforeRestore(t)
	return emptyData + commandBlocks(t, restorePage, "From a backup")[0]
}

func startDeploymentInParallelTest(t *testing.T) *systemdDeployment {
	t.Parallel()
	return startDeployment(t)
}

// awaitFirstNodeUpToDate returns when n1 has every acknowledged decision. The pages take n1 for the
// newest node, but n2 and n3 are a majority without it.
func (s *systemdDeployment) awaitFirstNodeUpToDate() {
	s.runOnAdminMachine(asAdmin + "onced key ls -n payments --consistency strong --endpoints https://10.0.0.1:4747")
}

func (s *systemdDeployment) stopNodesAndDeleteData(nodes ...int) {
	for _, i := range nodes {
		s.asRoot(i, "systemctl stop onced\nrm -r /var/lib/onced")
	}
}

func (s *systemdDeployment) wantContains(out string, all ...string) {
	s.t.Helper()
	for _, want := range all {
		if !strings.Contains(out, want) {
			s.t.Fatalf("want %q in the output of this step:\n%s", want, out)
		}
	}
}

func (s *systemdDeployment) wantStartRefused(i int, why string) {
	s.t.Helper()
	s.startUnit(i)
	s.wantContains(fmt.Sprintln("exit", s.proc[i].WaitForExit(), s.proc[i].Stderr.String()), "exit 78", why)
}

// wantRecoveryTaskRefused runs a task's commands up to the start of the node, and checks that they are refused.
func (s *systemdDeployment) wantRecoveryTaskRefused(i, block int, why string) {
	s.t.Helper()
	s.wantContains(s.asRoot(i, strings.Replace(s.recoveryTaskCommands(block),
		" &&\n  systemctl start onced", " || echo exit $?", 1)),
		"exit 78", why)
}

func (s *systemdDeployment) saveBackupAndCopyToMachines() {
	s.runOnAdminMachine(commandBlocks(s.t, backupsPage, "Save a backup")[0] + "for i in 1 2 3; do scp payments.onced 10.0.0.$i:; done")
}

// rebuildClusterAndCheckKeys goes from a new cluster of one to three open nodes. The cluster knows so many charges.
func (s *systemdDeployment) rebuildClusterAndCheckKeys(known int) {
	s.proc[0].WaitForLine("cluster n1 ready")
	s.runPageSteps(restorePage, 3, 3)
	s.wantContains(s.runOnAdminMachine(asAdmin+"onced status | sed -n 1p"), "HELD: payments, default.")
	s.retryAllAndCheckLedger(true)
	s.exportLedger(known)
	s.runSectionAndCheckOutput(restorePage, "From your own records")
	s.wantEachKeyRunsOnce()
}

// wantEachKeyRunsOnce checks that new keys run, and that no key runs again.
func (s *systemdDeployment) wantEachKeyRunsOnce() {
	s.chargeNewKeys(s.gatewayURL(), 9)
	s.retryAllAndCheckLedger(false)
}

// The page's commands, with the service's ledger in place of its sample file.
func TestRunbookImportsKeysOfAnExistingService(t *testing.T) {
	s := startDeploymentInParallelTest(t)
	runFromPage := func(command string) {
		t.Helper()
		s.runOnAdminMachine(asAdmin + "ran() { cat ran.csv; }\n" + strings.ReplaceAll(findLineInPage(t, "../../docs/keys/import.md", command),
			"bin/onced", "onced"))
	}
	s.chargeNewKeys(s.service, 1)
	runFromPage("bin/onced ns set payments")
	runFromPage("bin/onced ns hold payments")
	s.setCallerRuleAndStartGateway()
	s.exportLedger(0)
	runFromPage("ran | bin/onced import -n payments --from -\n")
	s.chargeNewKeys(s.service, 2)
	s.retryAllAndCheckLedger(true)
	s.exportLedger(0)
	runFromPage("ran | bin/onced import -n payments --from -\n")
	runFromPage("bin/onced ns open payments")
	s.wantEachKeyRunsOnce()
}

func TestRunbookReplacesALostNode(t *testing.T) {
	s := startDeploymentInParallelTest(t)
	s.setCallerRuleAndStartGateway()
	s.chargeNewKeys(s.gatewayURL(), 1)
	s.saveBackupAndCopyToMachines()
	s.wantRecoveryTaskRefused(0, taskRecover, "with this node that is a majority")
	s.startUnit(0)
	s.awaitReady()
	s.stopNodesAndDeleteData(2)
	s.chargeNewKeys(s.gatewayURL(), 2)
	s.wantRecoveryTaskRefused(2, taskRestore, "still runs on n1, n2")
	s.wantStartRefused(2, "onced node remove n3")
	s.replaceThirdNode(sameMachine)
	s.wantEachKeyRunsOnce()
}

func TestRunbookRecoversFromALostMajority(t *testing.T) {
	s := startDeploymentInParallelTest(t)
	s.setCallerRuleAndStartGateway()
	s.chargeNewKeys(s.gatewayURL(), 1)
	s.awaitFirstNodeUpToDate()
	known := len(s.sent)
	s.proc[0].Kill()
	s.chargeNewKeys(s.gatewayURL(), 2) // only the lost disks have these
	s.stopNodesAndDeleteData(1)
	s.proc[2].Kill()
	s.wantContains(s.asRoot(0, s.recoveryTaskCommands(taskRecover)), "systemctl start onced")
	s.proc[0].WaitForLine("cluster n1 ready")

	// n3 was not wiped. Once it has met the new cluster, it stays out without it too.
	s.wantStartRefused(2, "n1 is in cluster ")
	s.proc[0].Kill()
	s.wantStartRefused(2, "was restored or recovered from that of this node")
	s.wantContains(s.asRoot(2, "onced recover --data-dir /var/lib/onced"), "has replaced this one", "--gone n1,n2")
	s.runSectionAndCheckOutput(restorePage, newMachinesHeading)
	s.startUnit(0)
	s.rebuildClusterAndCheckKeys(known)
	s.wantContains(s.asRoot(2, "onced recover --data-dir /var/lib/onced/lost+found/old.*"), "Its last decision has index")
}

func TestRunbookRestoresALostClusterFromABackup(t *testing.T) {
	s := startDeploymentInParallelTest(t)
	s.setCallerRuleAndStartGateway()
	s.chargeNewKeys(s.gatewayURL(), 1)
	s.saveBackupAndCopyToMachines()
	known := len(s.sent)
	s.chargeNewKeys(s.gatewayURL(), 2)
	nodetest.Eventually(t, "n1 has written a backup", func() bool { return s.asRoot(0, "ls /var/lib/onced-backups") != "" })
	s.stopNodesAndDeleteData(0, 1, 2)
	s.wantStartRefused(0, "there are backups of cluster")

	// Somebody restores n2 too, and at first to a directory that the unit does not read.
	s.asRoot(1, "onced backup restore payments.onced --config /etc/onced/onced.toml --data-dir /etc/onced/data")
	s.wantStartRefused(1, "which its settings name too")
	s.asRoot(1, "mv /etc/onced/data/* /var/lib/onced")

	s.wantContains(s.asRoot(0, s.recoveryTaskCommands(taskRestore)), "Tokens are as they were then: admin.")
	s.proc[0].WaitForLine("cluster n1 ready")
	s.wantStartRefused(1, "from the same cluster as this node")
	s.wantRecoveryTaskRefused(2, taskRestore, "has already replaced")
	s.rebuildClusterAndCheckKeys(known)
}
