package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

// What an operator types on a machine.
const (
	toRestore = iota
	toRecover
	toJoin
)

func (s *site) steps(task int) string {
	switch task {
	case toRestore:
		return restoreFromBackup(s.t)
	case toRecover:
		return step(s.t, restorePage, 1)[0] + blocks(s.t, restorePage, "Two disks are gone")[0]
	}
	return step(s.t, nodesPage, 3)[0]
}

// Sections of restorePage.
const (
	newMachinesHeading   = "Prepare new machines"
	mistakeHeading       = "A namespace was deleted by mistake"
	archiveImportHeading = "From the rest of the archive"
)

// blocksBeforeRestore returns the blocks that give n1 a new address and its settings, and the one that moves its data aside.
func blocksBeforeRestore(t *testing.T) (prepare []string, emptyData string) {
	all := manual.Read(t, restorePage).Section("All disks are gone").Introduction().Commands()
	return all[:len(all)-1], all[len(all)-1]
}

// restoreFromBackup returns the commands for a machine that has its settings.
func restoreFromBackup(t *testing.T) string {
	_, emptyData := blocksBeforeRestore(t)
	return emptyData + blocks(t, restorePage, "From a backup")[0]
}

func startRunbook(t *testing.T) *site {
	t.Parallel()
	return startSite(t)
}

func (s *site) loseData(nodes ...int) {
	for _, i := range nodes {
		s.asRoot(i, "systemctl stop onced\nrm -r /var/lib/onced")
	}
}

func (s *site) says(out string, all ...string) {
	s.t.Helper()
	for _, want := range all {
		if !strings.Contains(out, want) {
			s.t.Fatalf("want %q in the output of this step:\n%s", want, out)
		}
	}
}

func (s *site) refusesToStart(i int, why string) {
	s.t.Helper()
	s.startUnit(i)
	s.says(fmt.Sprintln("exit", s.proc[i].Exit(), s.proc[i].Stderr.String()), "exit 78", why)
}

// refusesSteps runs a task's commands up to the start of the node, and checks that they are refused.
func (s *site) refusesSteps(i, block int, why string) {
	s.t.Helper()
	s.says(s.asRoot(i, strings.Replace(s.steps(block), "\nsystemctl start onced", " || echo exit $?", 1)), "exit 78", why)
}

func (s *site) saveBackup() {
	s.shell(blocks(s.t, backupsPage, "Save a backup")[0] + "for i in 1 2 3; do scp payments.onced 10.0.0.$i:; done")
}

// rebuild goes from a new cluster of one to three open nodes. The cluster knows so many charges.
func (s *site) rebuild(known int) {
	s.proc[0].Says("cluster n1 ready")
	s.followSteps(restorePage, 3, 3)
	s.says(s.shell(asAdmin+"onced status | sed -n 1p"), "HELD: payments, default.")
	s.retryAll(true)
	s.export(known)
	s.follow(restorePage, "From your own records")
	s.finish()
}

// finish checks that new keys run, and that no key runs again.
func (s *site) finish() {
	s.charge(s.gatewayURL(), 9)
	s.retryAll(false)
}

// The page's commands, with the service's ledger in place of its sample file.
func TestRunbookFirstImport(t *testing.T) {
	s := startRunbook(t)
	printed := func(command string) {
		t.Helper()
		s.shell(asAdmin + "ran() { cat ran.csv; }\n" + strings.ReplaceAll(printedLine(t, "../../docs/keys/import.md", command), "bin/onced", "onced"))
	}
	s.charge(s.service, 1)
	printed("bin/onced ns set payments")
	printed("bin/onced ns hold payments")
	s.startGateway()
	s.export(0)
	printed("ran | bin/onced import -n payments --from -\n")
	s.charge(s.service, 2)
	s.retryAll(true)
	s.export(0)
	printed("ran | bin/onced import -n payments --from -\n")
	printed("bin/onced ns open payments")
	s.finish()
}

// printedLine returns the first line of a page that begins so.
func printedLine(t *testing.T, page, begin string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, begin) {
			return line
		}
	}
	t.Fatalf("no line of %s begins with %q (%v)", page, begin, err)
	return ""
}

func TestRunbookLostNode(t *testing.T) {
	s := startRunbook(t)
	s.startGateway()
	s.charge(s.gatewayURL(), 1)
	s.saveBackup()
	s.refusesSteps(0, toRecover, "with this node that is a majority")
	s.startUnit(0)
	s.awaitReady()
	s.loseData(2)
	s.charge(s.gatewayURL(), 2)
	s.refusesSteps(2, toRestore, "still runs on n1, n2")
	s.refusesToStart(2, "onced node remove n3")
	s.followSteps(nodesPage, 2, 4)
	s.finish()
}

func TestRunbookLostMajority(t *testing.T) {
	s := startRunbook(t)
	s.startGateway()
	s.charge(s.gatewayURL(), 1)
	s.shell(asAdmin + "onced key ls -n payments --consistency strong --endpoints https://10.0.0.1:4747")
	known := len(s.sent)
	s.proc[0].Kill()
	s.charge(s.gatewayURL(), 2) // only the lost disks have these
	s.loseData(1)
	s.proc[2].Kill()
	s.says(s.asRoot(0, s.steps(toRecover)), "systemctl start onced")
	s.proc[0].Says("cluster n1 ready")

	// n3 was not wiped. Once it has met the new cluster, it stays out without it too.
	s.refusesToStart(2, "n1 is in cluster ")
	s.proc[0].Kill()
	s.refusesToStart(2, "was restored or recovered from that of this node")
	s.says(s.asRoot(2, "onced recover --data-dir /var/lib/onced"), "has replaced this one", "--gone n1,n2")
	s.follow(restorePage, newMachinesHeading)
	s.startUnit(0)
	s.rebuild(known)
}

func TestRunbookLostCluster(t *testing.T) {
	s := startRunbook(t)
	s.startGateway()
	s.charge(s.gatewayURL(), 1)
	s.saveBackup()
	known := len(s.sent)
	s.charge(s.gatewayURL(), 2)
	nodetest.Eventually(t, "n1 has written a backup", func() bool { return s.asRoot(0, "ls /var/lib/onced-backups") != "" })
	s.loseData(0, 1, 2)
	s.refusesToStart(0, "there are backups of cluster")

	// Somebody restores n2 too, and at first to a directory that the unit does not read.
	s.asRoot(1, "onced backup restore payments.onced --config /etc/onced/onced.toml --data-dir /etc/onced/data")
	s.refusesToStart(1, "which its settings name too")
	s.asRoot(1, "mv /etc/onced/data/* /var/lib/onced")

	s.says(s.asRoot(0, s.steps(toRestore)), "Tokens are as they were then: admin.")
	s.proc[0].Says("cluster n1 ready")
	s.refusesToStart(1, "from the same cluster as this node")
	s.refusesSteps(2, toRestore, "has already replaced")
	s.rebuild(known)
}
