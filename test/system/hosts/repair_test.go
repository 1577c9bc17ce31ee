//go:build linux && long

package hosts

import (
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
)

const restorePage = "repair/restore.md"

func TestPagesRepairAClusterOnRealHosts(t *testing.T) {
	s := deploySite(t, thisVersion)

	s.do("replace a lost disk", func() {
		replaceDisks(s.nodes[2:], "data")
		s.load.wantEachOrderPaidOnce()
		s.replaceThirdNode()
	})
	s.do("paste the node's block again", func() {
		s.paste(s.section("run/nodes.md", "3. Start it with empty data").FirstBlock("sh"))
	})
	s.do("replace more data than the root disk takes", s.replaceLargeData)
	s.do("restore a backup beside the old data", s.restoreBackup)
	s.do("recover after a halt", s.recoverAfterHalt)
	s.do("turn on the archive", func() {
		s.nodes[0].asRoot("chmod 755 /mnt/archive; install -d -o onced -g onced /mnt/archive/payments")
		s.turnOnArchive("/mnt/archive/payments")
		s.nodes[0].await("onced", "set -- /mnt/archive/payments/*/*/base*/*; [ $# -ge 3 ]")
		s.admin.asRoot(adminProfile + s.section("run/backups.md", "Check the archive").FirstBlock("sh"))
	})
	s.do("restore the archive to new disks", s.restoreArchive)
}

// A terminal goes on after an error, and so may an operator.
func TestPagesStartNoNodeAfterAFailedRestore(t *testing.T) {
	s := deploySite(t, thisVersion)
	replaceDisks(s.nodes, "data", "backups")
	s.nodes[0].writeFile("payments.onced", "damaged")

	s.prepareFirstNode()
	join := s.section(restorePage, "3. Let the other nodes join").ShellBlocks()
	for _, block := range []string{s.section(restorePage, "From a backup").FirstBlock("sh"), join[0], join[1]} {
		first, rest, _ := strings.Cut(block, "\n")
		s.paste(first + "\nset +e\n" + rest + "true")
	}

	for _, h := range s.nodes {
		h.asRoot("! systemctl is-active onced")
	}
}

// replaceDisks boots hosts with new disks, and waits until their nodes have refused to start. One with a
// join token may wait for its cluster instead.
func replaceDisks(hosts []*host, disks ...string) {
	cutPower(hosts...)
	for _, h := range hosts {
		for _, name := range disks {
			h.insertNewDisk(name)
		}
	}
	boot(hosts...)
	for _, h := range hosts {
		h.await("root", "systemctl is-failed onced || grep ^join /etc/onced/onced.toml")
	}
}

func (s *site) replaceThirdNode() {
	for step := 2; step <= 4; step++ {
		s.paste(s.section("run/nodes.md", "One disk is gone").Step(step).Introduction().ShellBlocks()...)
	}
}

func (s *site) replaceLargeData() {
	n3 := s.nodes[2]
	n3.asRoot("systemctl stop onced; yes | head -c 600M >/var/lib/onced/state/large")
	s.replaceThirdNode()
	n3.asRoot("ls /var/lib/onced/lost+found/old.*/state/large; mount --mkdir /disks/spare /mnt/spare")

	s.follow("repair/node.md", "Free space for old data")
	n3.asRoot(`ls /mnt/spare/old.*/state/large; [ -z "$(ls /var/lib/onced/lost+found)" ]`)
}

// recentPayment returns a row of the ledger whose outcome, and those before it, the cluster has long had.
func (s *site) recentPayment() int { return max(0, len(s.load.payments())-100) }

func (s *site) restoreBackup() {
	known := s.recentPayment()
	s.paste(s.section("run/backups.md", "Save a backup").FirstBlock("sh"), "scp payments.onced 10.0.0.1:")
	s.load.wantEachOrderPaidOnce() // the backup lacks these

	s.paste(s.section(restorePage, "1. Stop the old cluster").FirstBlock("sh"))
	s.prepareFirstNode()
	s.follow(restorePage, "From a backup")
	s.rebuildCluster(known)

	for _, block := range s.section(restorePage, "From the old data").ShellBlocks()[:2] {
		s.paste(strings.NewReplacer("XXXXXX", "*", "payments", "shop").Replace(block))
	}
	s.wantContains(s.nodes[0].asRoot("cat *.jsonl; onced recover --data-dir /var/lib/onced/lost+found/old.*"), "Its last decision has index")
}

func (s *site) recoverAfterHalt() {
	known := s.recentPayment()
	s.follow(restorePage, "A majority has halted")
	s.follow(restorePage, "Two disks are gone")
	s.rebuildCluster(known)

	for _, h := range s.nodes {
		s.wantContains(h.asRoot("onced recover --data-dir /var/lib/onced/lost+found/old.differs.*"), "Its last decision has index")
		h.asRoot("rm -r /var/lib/onced/lost+found/old.*")
	}
}

func (s *site) restoreArchive() {
	known := s.recentPayment()
	replaceDisks(s.nodes, "data", "backups")

	stop := s.section(restorePage, "1. Stop the old cluster").ShellBlocks()
	s.paste(strings.TrimSpace(stop[0]) + " || true") // there is no data to describe
	s.admin.asRoot(adminProfile + stop[1])
	s.prepareFirstNode()
	s.follow(restorePage, "From the archive")
	s.rebuildCluster(known)
}

func (s *site) prepareFirstNode() {
	s.paste(s.section(restorePage, "All disks are gone").Introduction().ShellBlocks()[1:]...) // n1 keeps its address
}

// rebuildCluster goes from one node to three, and imports the payments from a row of the ledger on.
func (s *site) rebuildCluster(from int) {
	s.awaitAsAdmin("onced node ls") // a reader takes longer to get here than the node takes to listen
	s.follow(restorePage, "3. Let the other nodes join")
	hasCallerRule := strings.Contains(s.asAdmin("onced ns get shop"), "header:X-User-Id")
	s.admin.writeFile("ran.csv", s.load.exportLedger(from, hasCallerRule))
	// The import refuses a key until its lease has ended.
	s.awaitAsAdmin(manual.ReplaceExample(s.t, s.section(restorePage, "From your own records").FirstBlock("sh"), "payments", "shop"))
}
