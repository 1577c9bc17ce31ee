//go:build linux && long

package hosts

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/manual"
)

// release is a binary with the units that belong to it.
type release struct{ binary, units string }

var (
	repositoryRoot, _ = filepath.Abs("../../..")

	thisVersion = release{repositoryRoot + "/bin/test/hosts/onced", repositoryRoot + "/deploy/systemd"}
	lastRelease = release{os.Getenv("HOSTS_RELEASE") + "/onced", os.Getenv("HOSTS_RELEASE") + "/source/deploy/systemd"}
)

const (
	deployPage  = "run/deploy.md"
	upgradePage = "run/upgrade.md"
	byHandPage  = "reference/by-hand.md"
)

// adminProfile begins each shell on the admin's machine, as the manual says.
const adminProfile = "PATH=$PWD/bin:$PATH; [ ! -e onced-cluster ] || . ./onced-cluster/admin/env.sh\n"

// site has the machines of the manual, and a load from callers to a service.
type site struct {
	t              *testing.T
	nodes          []*host
	gateway, admin *host
	byAddress      map[string]*host
	load           *load
	adminsKey      string // for ssh
	tree           string // the source tree whose manual the admin follows
}

// newSite boots machines without onced. The admin has ssh to all of them.
func newSite(t *testing.T) *site {
	s, share := &site{t: t, tree: repositoryRoot, byAddress: map[string]*host{}}, t.TempDir()
	add := func(address string, disks ...string) *host {
		s.byAddress[address] = newHost(t, address, share, disks...)
		return s.byAddress[address]
	}
	for _, address := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} {
		s.nodes = append(s.nodes, add(address, "data", "backups", "spare"))
	}
	s.gateway, s.admin = add("10.0.0.8"), add("10.0.0.100")
	boot(append([]*host{s.gateway, s.admin}, s.nodes...)...)

	s.adminsKey = s.asAdmin(`mkdir .ssh; ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cat .ssh/id_ed25519.pub
		echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >.ssh/known_hosts`)
	for _, h := range s.byAddress {
		h.writeFile("/home/ops/.ssh/authorized_keys", s.adminsKey)
	}
	s.nodes[1].asRoot("useradd --system agent") // real hosts differ in their next free uid
	return s
}

// deploySite returns a site with a cluster and a gateway under load, as the pages of a release set it up.
// It has no archive, and its gateway has a caller rule and routes.
func deploySite(t *testing.T, r release) *site {
	s := newSite(t)
	s.checkOut(r)
	s.mountDisks(s.nodes...)
	if r == lastRelease {
		s.tree = os.Getenv("HOSTS_RELEASE") + "/source"
	}
	s.deployCluster()
	s.deployGateway()
	s.tree = repositoryRoot
	s.load = startLoad(t)
	s.load.wantEachOrderPaidOnce()
	return s
}

// checkOut puts a release into the admin's clone.
func (s *site) checkOut(r release) {
	s.admin.outside(fmt.Sprintf("install -D %q root/home/ops/bin/onced; install -D -m 644 -t root/home/ops/deploy/systemd %q/*", r.binary, r.units))
}

func (s *site) mountDisks(hosts ...*host) {
	page := s.section(deployPage, "Mount the disks")
	mount := regexp.MustCompile("`([^`]*mount -a)`").FindStringSubmatch(page.Prose())
	if mount == nil {
		s.t.Fatal("the deploy page does not say how to mount the disks")
	}
	fstab := manual.ReplaceExample(s.t, page.FirstBlock("text"), "UUID=DATA", "/disks/data")
	for _, h := range hosts {
		h.writeFile("/etc/fstab", manual.ReplaceExample(s.t, fstab, "UUID=BACKUPS", "/disks/backups"))
		h.asRoot(mount[1])
	}
}

func (s *site) deployCluster() {
	page := s.section(deployPage, "Start a cluster").ShellBlocks()
	s.paste(manual.ReplaceExample(s.t, page[0], " --archive-env archive.env", ""))
	s.paste(page[1:]...)
	s.awaitHealthyCluster()
}

func (s *site) deployGateway() {
	s.createGatewayFolder()
	install := s.section(deployPage, "Start a gateway").ShellBlocks()[1]
	s.paste(strings.Replace(install, "in 8 9", "in 8", 1)) // this site has one gateway, as the last release's page has
}

// createGatewayFolder changes only the addresses in the page's command, because callers and service are in this process.
func (s *site) createGatewayFolder() {
	page := s.section("gateway/start.md", "In production")
	create := manual.ReplaceExample(s.t, page.FirstBlock("sh"), "127.0.0.1:8080", serviceAddress+" --listen "+gatewayAddress)
	s.paste(manual.ReplaceExample(s.t, create, "127.0.0.1", "10.0.0.254"))
	s.asAdmin("cat >>onced-cluster/shop-gateway/gateway.toml <<'END'\n" + page.FirstBlock("toml") + "END")
}

// awaitHealthyCluster waits until all nodes are ready, and each has a backup and a witness on its backup disk.
func (s *site) awaitHealthyCluster() {
	s.t.Helper()
	for _, h := range s.nodes {
		s.awaitAsAdmin(fmt.Sprintf("onced check ready --endpoints https://%[1]s:4747 || ssh %[1]s systemctl is-failed onced", h.address))
		h.asRoot("systemctl is-active onced; mountpoint /var/lib/onced; mountpoint /var/lib/onced-backups")
		h.await("root", "cd /var/lib/onced-backups; ls *.onced .witness-*.json")
	}
}

// do runs a step. After it, new orders must be paid, and no earlier one again.
func (s *site) do(name string, step func()) {
	s.t.Helper()
	s.t.Log(time.Now().Format(time.TimeOnly), name)
	step()
	s.awaitHealthyCluster()
	s.load.wantEachOrderPaidOnce()
}

func (s *site) section(page, heading string) manual.Page {
	s.t.Helper()
	return manual.Read(s.t, s.tree+"/docs/"+page).Section(heading)
}

// paste runs blocks of the manual where they say, and returns all that they print.
func (s *site) paste(blocks ...string) (printed string) {
	s.t.Helper()
	for _, block := range blocks {
		for _, p := range manual.Pastes(block) {
			if p.Host == "" {
				printed += s.asAdmin(p.Commands)
			} else {
				printed += s.byAddress[p.Host].asRoot(p.Commands)
			}
		}
	}
	return printed
}

func (s *site) follow(page, heading string) string {
	s.t.Helper()
	return s.paste(s.section(page, heading).ShellBlocks()...)
}

func (s *site) asAdmin(script string) string {
	s.t.Helper()
	return s.admin.run("ops", adminProfile+script)
}

func (s *site) awaitAsAdmin(script string) {
	s.t.Helper()
	s.admin.await("ops", adminProfile+script)
}

func (s *site) wantContains(printed string, all ...string) {
	s.t.Helper()
	for _, want := range all {
		if !strings.Contains(printed, want) {
			s.t.Fatalf("want %q in this output:\n%s", want, printed)
		}
	}
}
