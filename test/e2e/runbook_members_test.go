package e2e

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

// wantExitAfterRemoval checks that the node on machine i stops by itself, because it was removed.
func (s *systemdDeployment) wantExitAfterRemoval(i int) {
	s.t.Helper()
	p := s.proc[i]
	if code := p.WaitForExit(); code != 78 || !strings.Contains(p.Stderr.String(), "was removed from the cluster") {
		s.t.Errorf("removed node n%d: exit %d, want 78 and a message about its removal: %s", i+1, code, p.Stderr.Tail())
	}
}

// The ways in which the page starts a replaced node.
const (
	sameMachine = "3. Start it with empty data"
	newMachine  = "On a new machine"
)

// replaceThirdNode follows "One disk is gone", and returns what it prints.
func (s *systemdDeployment) replaceThirdNode(way string) string {
	printed := s.runPageSteps(nodesPage, 2, 2)
	s.runCommandBlocks(manual.Read(s.t, nodesPage).Section(way).Introduction().ShellBlocks()...)
	return printed + s.runPageSteps(nodesPage, 4, 4)
}

// A disk is lost, a machine is taken out for a while, gets another address, and then two
// are replaced, with what the pages print, under callers who notice nothing.
func TestRunbookReplacesMachines(t *testing.T) {
	s := startDeploymentInParallelTest(t)
	end := startClientLoad(t, "callers", client.WithEndpoints("https://"+s.host(0)+":4747", "https://"+s.host(1)+":4747", "https://"+s.host(2)+":4747"),
		client.WithCAFile(filepath.Join(s.dir, "onced-cluster/admin/ca.crt")), client.WithToken(s.adminToken()))
	s.proc[2].Kill()
	s.asRoot(2, "rm -r etc lib")
	s.wantContains(normalizeOutput(s.replaceThirdNode(newMachine)), "n3 is out; 2 votes, can lose 0\n",
		"made onced-cluster/n3; the former one is in onced-cluster/removed/n3-TIME\n",
		"copy it to 10.0.0.3 within an hour, and start the node there as in docs/run/nodes.md, or with: onced server --config n3/onced.toml\n",
		"then watch it join: onced node ls\n", "3 of 3 votes reachable, can lose 1 more")

	s.wantContains(s.runSectionAndCheckOutput(nodesPage, "Take a machine out for maintenance"),
		"n2 is drained; undo with: onced node drain n2 --undo\n", "n2 takes part again\nn2\n")
	s.proc[1].Signal(syscall.SIGTERM)
	if code := s.proc[1].WaitForExit(); code != 0 {
		t.Errorf("n2 after SIGTERM: exit code = %d, want 0", code)
	}
	s.addHostAlias(1, "10.0.0.9")
	s.runSectionAndCheckOutput(nodesPage, "One node")
	s.runCommandBlocks("until onced node ls | grep 'n2 .*https://10.0.0.9:4747 *10.0.0.9:4748'; do sleep 0.1; done")

	s.wantContains(s.runSectionAndCheckOutput(nodesPage, "Add nodes"), "5 of 5 votes reachable, can lose 2 more")
	s.wantContains(normalizeOutput(s.runSectionAndCheckOutput(nodesPage, "Remove nodes")),
		"n1 is out; 4 votes, can lose 1\n", "n2 is out; 3 votes, can lose 1\n")
	s.wantExitAfterRemoval(0)
	s.wantExitAfterRemoval(1)
	end()
}

// A copy without a vote joins. Then the cluster is restarted, upgraded and renewed, and gets tokens.
func TestRunbookAddsANonVoterUpgradesAndRenews(t *testing.T) {
	s := startDeploymentInParallelTest(t)
	s.runSectionAndCheckOutput(nodesPage, "A copy in another region")
	s.runOnAdminMachine("scp -r onced-cluster/paris bin/onced 10.0.0.4:")
	s.asRoot(3, manual.ReplaceExample(t, commandBlocks(t, nodesPage, "Add nodes")[1], "n4", "paris"))
	s.procByHost[s.host(3)].WaitForLine(" ready, leader ")
	s.wantContains(s.runCommandBlocks("onced node ls\nonced reserve order-0001 --endpoints https://10.1.0.1:4747"),
		"learner", "3 of 3 votes", "reserved  order-0001")

	byHand := commandBlocks(t, byHandPage, "Upgrade")
	s.runCommandBlocks(commandBlocks(t, upgradePage, "Upgrade a cluster")[0], byHand[0], byHand[1])
	s.wantContains(byHand[1], strings.SplitN(commandBlocks(t, nodesPage, "Stop and restart")[0], "\n", 2)[1])
	old := s.presentedCert(0, "4747")
	s.runSectionAndCheckOutput(nodesPage, "Renew the certificates")
	nodetest.Eventually(t, "n1 shows its new certificate", func() bool { return s.presentedCert(0, "4747") != old })

	s.runCommandBlocks("onced ns set payments; onced ns set refunds")
	for _, section := range []string{"Create a token", "Rotate a token", "Revoke a token, or replace a leaked one"} {
		s.runSectionAndCheckOutput(tokensPage, section)
	}
	if tokens := s.runCommandBlocks("onced token list"); !strings.Contains(tokens, "gateway-eu") || strings.Contains(tokens, "alice") {
		t.Errorf("after the page's commands, want gateway-eu and not alice among the credentials:\n%s", tokens)
	}
}
