//go:build long

package e2e

import (
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// The fault is a real one of 0.1.0: a node that was restarted sweeps differently.
func TestRunbookRecoversFromDivergedNodes(t *testing.T) {
	t.Parallel()
	s := startDeploymentWithBinary(t, nodetest.ReleasedOnced(t, "d58780a"))
	s.makeFollowersDiverge()

	s.binary = nodetest.BuildOnced(t)
	s.runCommandBlocks(commandBlocks(t, restorePage, "A majority has halted")...)
	s.runCommandBlocks(stepCommands(t, restorePage, 1)[0])
	s.runSectionAndCheckOutput(restorePage, newMachinesHeading)
	s.runSectionAndCheckOutput(restorePage, "Two disks are gone")
	s.rebuildClusterAndCheckKeys(0)
}

// makeFollowersDiverge charges until n2 and n3 have halted under the leader n1.
func (s *systemdDeployment) makeFollowersDiverge() {
	const ttl = 25 * time.Second
	reserve := "token=$(onced reserve retried-key -n payments -o json | grep -o '\"token\":\"[0-9]*' | head -1 | tr -dc 0-9)\n"
	began := time.Now()
	s.runOnAdminMachine(asAdmin + "onced ns set payments --ttl " + ttl.String() + "\n" +
		reserve + "onced release retried-key -n payments --token $token\n" +
		"onced ns set payments --ttl 24h --caller header:X-User-Id\n" + reserve + "onced commit retried-key -n payments --token $token")
	s.proc[0].Signal(syscall.SIGTERM)
	s.proc[0].WaitForExit()
	s.startUnit(0)
	s.awaitReady()
	s.runOnAdminMachine(asAdmin + "onced leader move n1 || onced leader move n1")
	if took := time.Since(began); took > ttl {
		s.t.Fatalf("n1 must lead before the released key is due, but that took %v", took)
	}
	s.setCallerRuleAndStartGateway()
	s.chargeNewKeys(s.gatewayURL(), 1)
	time.Sleep(time.Until(began.Add(ttl))) // the ttl is real time
	nodetest.Eventually(s.t, "n2 and n3 have halted", func() bool {
		s.runOnAdminMachine(asAdmin + "onced sweep --timeout 1s || true")
		return !s.proc[1].Running() && !s.proc[2].Running()
	})
	for _, p := range s.proc[1:3] {
		s.wantContains(p.Stderr.String(), "the state of this node differs from the leader's")
	}
}
