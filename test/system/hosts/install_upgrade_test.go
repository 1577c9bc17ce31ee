//go:build linux && long

package hosts

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"strings"
	"testing"
)

// buildNextVersion builds this source under another version, and returns the binary.
func buildNextVersion(t *testing.T) string {
	binary := t.TempDir() + "/onced"
	if out, err := runProgram("go", "build", "-C", repositoryRoot, "-o", binary,
		"-ldflags", "-w -X github.com/onced/onced/internal/build.version=v99.0.0", "./cmd/onced"); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return binary
}

// installBuildOnAllHosts upgrades each host right after the one before it.
func (s *site) installBuildOnAllHosts(binary string) {
	s.checkOut(release{binary, thisVersion.units})
	s.asAdmin("for i in 1 2 3 8; do scp bin/onced 10.0.0.$i:; done")
	for _, h := range append([]*host{s.gateway}, s.nodes...) {
		h.asRoot("./onced install; cmp onced /proc/$(systemctl show -P MainPID 'onced*.service')/exe")
	}
	s.asAdmin("onced check ready")
}

func TestInstallUpgradesAndGoesBack(t *testing.T) {
	next := buildNextVersion(t)
	s := newSiteWithFolders(t, "--encrypt")
	n1, n2, n3 := s.nodes[0], s.nodes[1], s.nodes[2]

	t.Log("sealed keys, and a user that exists")
	n3.asRoot("mkdir /etc/onced; systemd-creds encrypt --with-key=host --name=encryption.keys n3/encryption.keys /etc/onced/encryption.keys.cred")
	s.wantInstallRefused(n3, "n3", "no drop-in gives them to the node")
	hint := regexp.MustCompile(`(?s)\[Service\].*%d/encryption.keys`).FindString(n3.wantNoChange("./onced install n3", 78))
	n3.writeFile("/etc/systemd/system/onced.service.d/keys.conf", hint)
	n2.asRoot("useradd --system --uid 600 onced")
	s.installNodesAndBootstrap(1, 2, 3)
	s.installGatewayUnderLoad()
	n1.asRoot("[ $(id -u onced) = 747 ]")
	n2.asRoot("[ $(id -u onced) = 600 ]")
	n3.asRoot("[ ! -e /etc/onced/encryption.keys ]")

	s.do("the same build", func() { s.wantContains(n1.wantNoChange("./onced install", 0), "/readyz") })
	s.do("the next build", func() {
		s.installBuildOnAllHosts(next)
		s.wantContains(s.asAdmin("onced node ls"), "v99.0.0")
	})
	s.do("the way back", func() {
		const unit = "/etc/systemd/system/onced.service"
		n2.asRoot(`head -n -2 ` + unit + ` | sed s/^RestartSec=2/RestartSec=3/ >later
			{ cat later; echo; tail -n 1 ` + unit + ` | sed "s/[0-9a-f]*$/$(sha256sum later | head -c 16)/"; } >later.service
			cp later.service ` + unit + "; systemctl daemon-reload")
		s.installBuildOnAllHosts(thisVersion.binary)
		n2.asRoot("systemctl show -P RestartUSec onced | grep -x 2s")
	})
	s.do("an edited unit of the last release", func() { s.checkEditedUnitIsRefused(n1) })
	s.do("a stopped node", func() {
		out := n2.asRoot("systemctl disable --now onced; echo >>onced; ./onced install; cmp onced /usr/local/bin/onced")
		s.wantContains(out+n2.asRoot("systemctl show -p ActiveState,UnitFileState onced"), "stays stopped", "=inactive", "=disabled")

		s.awaitAsAdmin("! onced check stop n1")
		n1.asRoot("echo >>onced; ./onced install --allow-downtime; cmp onced /proc/$(systemctl show -P MainPID onced)/exe")
		n3.asRoot("systemctl stop onced")
		s.awaitAsAdmin("! onced check ready --endpoints https://10.0.0.1:4747")
		s.wantContains(n1.asRoot("echo >>onced; ./onced install --allow-downtime"), "is not ready now")
		n2.asRoot("systemctl start onced")
		n3.asRoot("systemctl start onced")
	})
}

func TestInstallUpgradesAGatewayBesideAnUnappliedEdit(t *testing.T) {
	s := deploySite(t, lastRelease)
	s.checkOut(thisVersion)
	s.asAdmin("scp bin/onced 10.0.0.8:")
	h := s.gateway
	h.asRoot("cp /usr/local/bin/onced former; cp " + gatewayFile + " served.toml")
	edit := func(script string) { h.asRoot("sed '" + script + "' served.toml >" + gatewayFile) }
	refuseEdits := func() {
		for _, c := range []struct{ script, cause string }{
			{`s|"/payments/\*"|"/payment/*"|`, "requests pass unguarded"},
			{`s|^upstream-timeout.*|methods = ["PUT"]|`, "requests pass unguarded"},
			{`s|^upstream-timeout.*|key = ["body:/id"]|`, "key changes"},
			{`/^namespace/d`, "namespace is missing"},
		} {
			edit(c.script)
			s.wantInstallRefused(h, "", c.cause)
			s.load.wantEachOrderPaidOnce()
		}
	}

	s.do("the last release runs", refuseEdits)
	s.do("a harmless edit", func() {
		edit(`s|"10s"|"11s"|`)
		s.wantContains(h.asRoot("./onced install; ls /var/lib/onced-gateway"), "reload onced-gateway", "accepted-")
	})
	s.do("this version runs", func() {
		h.asRoot("echo >>onced")
		refuseEdits()
	})
	s.do("a reboot beside the edit", func() {
		shutDown(h)
		boot(h)
		h.await("root", "systemctl show -P StatusText onced-gateway | grep 'namespace is missing'")
	})
	s.do("back to the last release, a new route there, and up again", func() {
		h.asRoot("cp served.toml " + gatewayFile + "; systemctl reload onced-gateway; ./former install")
		h.asRoot(`printf '[[routes]]\npath = "/tips"\n' >>` + gatewayFile + "; systemctl reload onced-gateway")
		s.wantContains(h.asRoot("./onced install; cat /var/lib/onced-gateway/accepted-*"), "from before a downgrade", "/tips")
	})
}

// checkEditedUnitIsRefused also does what the refusal says.
func (s *site) checkEditedUnitIsRefused(h *host) {
	h.outside(fmt.Sprintf("sed s/^#Environment=GOMEM/Environment=GOMEM/ %q/onced.service >root/etc/systemd/system/onced.service", lastRelease.units))
	h.asRoot("systemctl daemon-reload")
	out := h.wantNoChange("./onced install --allow-downtime", 78)
	advice := regexp.MustCompile(`(?s)edited by hand.*systemctl edit onced:\n(.*1GiB)\n.*again: (mv [^\n]*)`).FindStringSubmatch(out)
	if advice == nil || strings.Join(strings.Fields(advice[1]), " ") != "[Service] Environment=GOMEMLIMIT=1GiB" {
		s.t.Fatalf("install printed:\n%s\nwant the one added line, and how to go on", out)
	}

	h.writeFile("/etc/systemd/system/onced.service.d/override.conf", advice[1])
	h.asRoot(advice[2] + `; systemctl daemon-reload; ./onced install; systemctl is-enabled onced
		grep -z GOMEMLIMIT=1GiB /proc/$(systemctl show -P MainPID onced)/environ`)
}

// checkDataOfALaterVersionIsRefused raises the level in the identity of a paused node, as a later version would.
func (s *site) checkDataOfALaterVersionIsRefused(h *host) {
	const file = "/var/lib/onced/identity.json"
	var stored struct{ Identity json.RawMessage }
	var compact bytes.Buffer
	text := h.asRoot("systemctl kill -s STOP onced; tee identity <" + file)
	if err := errors.Join(json.Unmarshal([]byte(text), &stored), json.Compact(&compact, stored.Identity)); err != nil {
		s.t.Fatal(err)
	}

	identity := regexp.MustCompile(`"level":\d+`).ReplaceAllString(compact.String(), `"level":99`)
	checksum := crc32.Checksum([]byte(identity), crc32.MakeTable(crc32.Castagnoli))
	h.writeFile(file, fmt.Sprintf(`{"format":1,"identity":%s,"crc32c":"%08x"}`, identity, checksum))

	s.wantInstallRefused(h, "--allow-downtime --allow-route-changes", "is at feature level 99")
	h.asRoot("cat identity >" + file + "; systemctl kill -s CONT onced")
}
