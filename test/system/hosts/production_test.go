//go:build linux && long

package hosts

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
)

func TestDeployPageLeadsToProductionOnRealHosts(t *testing.T) {
	s := newSiteWithArchive(t)
	s.follow(deployPage, "Start a cluster")
	s.awaitThreeVotersThatArchive()
	s.startGatewayAndLoad()

	s.do("reboot all nodes without their disks", s.rebootWithoutDisks)
	s.do("replace a machine", s.replaceThirdMachine)
	s.do("restore the archive to new disks", s.restoreArchive)
}

func TestDeployPageGrowsOneNodeToThreeOnRealHosts(t *testing.T) {
	s := newSiteWithArchive(t)
	three := s.section(deployPage, "Start a cluster").ShellBlocks()
	one := s.section(deployPage, "Start with one node").ShellBlocks()
	installNodes := func(numbers string) { s.paste(manual.ReplaceExample(t, three[1], "1 2 3", numbers)) }

	s.paste(one[0])
	installNodes("1")
	s.paste(three[2])
	s.startGatewayAndLoad()

	s.do("grow to three nodes", func() {
		s.paste(one[1])
		installNodes("2 3")
		s.awaitThreeVotersThatArchive()
		s.asAdmin(`sed -i '/ONCED_ENDPOINTS/s|$|,https://10.0.0.2:4747,https://10.0.0.3:4747|' onced-cluster/admin/env.sh
			sed -i '/^endpoints/s|]|, "https://10.0.0.2:4747", "https://10.0.0.3:4747"]|' onced-cluster/shop-gateway/gateway.toml`)
		s.paste(s.section(deployPage, "Start a gateway").ShellBlocks()[1])
	})
	s.do("restart the gateway while the first node is down", func() {
		cutPower(s.nodes[0])
		s.gateway.asRoot("systemctl restart onced-gateway")
		s.load.wantEachOrderPaidOnce()
		boot(s.nodes[0])
	})
}

func TestPageInstallsRealHostsByHand(t *testing.T) {
	const page = byHandPage
	s := newSite(t)
	s.checkOut(thisVersion)
	s.mountDisks(s.nodes...)

	blocks := s.section(page, "Start a cluster").ShellBlocks()
	s.paste(blocks[:2]...)
	s.wantContains(s.paste(blocks[2]), "created a new cluster", "it works", `"status":"committed"`)
	s.awaitHealthyCluster()
	s.createGatewayFolder()
	s.follow(page, "Start a gateway")

	s.load = startLoad(t)
	s.load.wantEachOrderPaidOnce()
}

// newSiteWithArchive meets the conditions of the deploy page. The archive is on the share, because no S3 server is in reach.
func newSiteWithArchive(t *testing.T) *site {
	s := newSite(t)
	s.checkOut(thisVersion)
	s.mountDisks(s.nodes...)

	const dir = "/mnt/archive/payments"
	create := regexp.MustCompile("`(install -d [^`]*)`").FindStringSubmatch(s.section("run/backups.md", "A directory").Prose())
	if create == nil {
		t.Fatal("the page does not say how to create the archive's directory")
	}
	s.admin.asRoot("chmod 755 /mnt/archive; " + create[1])
	file := s.section(deployPage, "Start a cluster").FirstBlock("ini")
	s.admin.writeFile("archive.env", manual.ReplaceExample(t, file, "s3://acme-onced/payments?region=eu-west-1", dir))
	return s
}

func (s *site) awaitThreeVotersThatArchive() {
	s.awaitAsAdmin(`onced node ls | grep '3 of 3 votes'; onced status | tee status
		grep ^Healthy status; grep 'Archive (written by n1, n2, n3): a restore would reach' status`)
}

// startGatewayAndLoad changes only the address of the service, which is in this process.
func (s *site) startGatewayAndLoad() {
	second := newHost(s.t, "10.0.0.9", s.gateway.share)
	boot(second)
	second.writeFile("/home/ops/.ssh/authorized_keys", s.adminsKey)
	s.byAddress[second.address] = second

	page := s.section(deployPage, "Start a gateway").ShellBlocks()
	s.paste(manual.ReplaceExample(s.t, page[0], "10.0.0.8:8080", serviceAddress), page[1])
	s.load = startLoad(s.t)

	printed := s.paste(page[2])
	if strings.Count(printed, "200 OK") != 2 || strings.Count(printed, "Idempotent-Replayed: true") != 1 {
		s.t.Fatalf("the page's two requests printed\n%s\nwant 200 twice, and one replay", printed)
	}
	if !slices.Contains(s.load.payments(), "order-0001") {
		s.t.Fatal("the page's request has not reached the service")
	}
	s.load.wantEachOrderPaidOnce()
}

// rebootWithoutDisks also removes the mount points, so that only bootstrap = manual keeps the nodes from founding a cluster.
func (s *site) rebootWithoutDisks() {
	for _, h := range s.nodes {
		h.asRoot("mv /etc/fstab fstab")
	}
	cutPower(s.nodes...)
	for _, h := range s.nodes {
		// The archive would stop the nodes too.
		h.outside("cd root; rmdir var/lib/onced var/lib/onced-backups; mv etc/onced/archive.env home/ops/")
	}
	boot(s.nodes...)

	for _, h := range s.nodes {
		h.await("root", "journalctl -b -u onced | grep 'has no data, and waits for an operator'")
	}
	// Unlike the gateway, this caller knows no lineage.
	s.asAdmin("ONCED_LINEAGE= onced exec --timeout 10s --key no-disks-0001 -- touch granted || true; test ! -e granted")
	if status, body := s.load.post("/payments/new", "no-disks-0002"); status != http.StatusServiceUnavailable {
		s.t.Fatalf("a new order without the disks: got %d %s, want 503", status, body)
	}

	for _, h := range s.nodes {
		h.asRoot("mv fstab /etc/fstab; mv archive.env /etc/onced/")
	}
	shutDown(s.nodes...)
	boot(s.nodes...)
}

func (s *site) replaceThirdMachine() {
	n3 := s.nodes[2]
	n3.replaceMachine()
	boot(n3)
	n3.asRoot("test ! -e /etc/onced")
	n3.writeFile("/home/ops/.ssh/authorized_keys", s.adminsKey)
	s.load.wantEachOrderPaidOnce()

	page := s.section("run/nodes.md", "One disk is gone")
	s.mountDisks(n3)
	s.paste(slices.Concat(page.Step(2).ShellBlocks(), page.Section("On a new machine").ShellBlocks(), page.Step(4).ShellBlocks())...)
	n3.asRoot("cmp /etc/onced/archive.env - <<'END'\n" + s.asAdmin("cat onced-cluster/archive.env") + "END")
}
