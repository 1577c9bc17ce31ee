//go:build linux && long

package hosts

import (
	"testing"

	"github.com/onced/onced/internal/lab/manual"
)

func TestPagesOperateAClusterOnRealHosts(t *testing.T) {
	s := deploySite(t, thisVersion)
	s.installAuditExport()

	s.do("renew the certificates", func() { s.replaceCertificates("run/nodes.md", "Renew the certificates") })
	s.do("export and rotate the audit trail", s.checkAuditExport)
	s.do("replace the CA", func() {
		s.replaceCertificates("security/certificates.md", "Replace the CA")
		s.asAdmin("ssh 10.0.0.8 sudo tee /etc/onced-gateway/ca.crt <onced-cluster/admin/ca.crt")
		s.gateway.asRoot("systemctl restart onced-gateway")
		s.follow("run/nodes.md", "Stop and restart")
	})
	s.do("reboot all nodes", func() { shutDown(s.nodes...); boot(s.nodes...) })
	s.do("reboot the gateway", func() { shutDown(s.gateway); boot(s.gateway) })
	s.do("cut the power of all nodes", s.cutPowerOfAllNodes)
	s.do("boot without fstab", s.bootWithoutFstab)
	s.do("reboot during a job", s.rebootDuringAJob)
}

func TestPagesUpgradeRealHostsAndGoBack(t *testing.T) {
	s := deploySite(t, lastRelease)

	s.do("run the new gateway under the old unit", func() {
		s.checkOut(release{thisVersion.binary, lastRelease.units})
		s.paste(s.section(byHandPage, "Upgrade").ShellBlocks()[2:]...)
		s.load.wantEachOrderPaidOnce()
		s.gateway.asRoot("systemctl reload onced-gateway")
		s.gateway.await("root", "journalctl -u onced-gateway | grep msg=reloaded")
	})
	s.do("upgrade", s.upgrade)
	s.do("go back, with the nodes' new unit", func() {
		s.goBack(byHandPage, "Upgrade")
		s.checkRefusedFile(s.nodes[0], "onced", nodeFile, "log-levl = 1", "did you mean: log-level")
	})
	s.gateway.asRoot("touch /etc/onced-gateway/gateway.toml") // so that the last release's gateway must accept a reload
	s.do("upgrade again", s.upgrade)
	s.do("go back with the last release's onced install", func() { s.goBack(upgradePage, "Go back to 0.9.0") })
}

func TestPageUpgradesRealHostsWithAShortStop(t *testing.T) {
	s := deploySite(t, lastRelease)

	s.do("stop all nodes, and start them in this version", func() {
		s.checkOut(thisVersion)
		s.asAdmin("for i in 1 2 3; do scp bin/onced 10.0.0.$i:; done")
		s.follow(upgradePage, "From an older release")
		s.awaitAsAdmin("onced upgrade finish")
		s.follow(upgradePage, "Upgrade a gateway")
		s.wantAllToRunTheAdminsBinary()
	})
}

func (s *site) upgrade() {
	s.checkOut(thisVersion)
	s.asAdmin("rm -f before-upgrade.onced")
	s.follow(upgradePage, "Upgrade a cluster")
	s.follow(upgradePage, "Upgrade a gateway")
	s.wantAllToRunTheAdminsBinary()
}

func (s *site) goBack(page, heading string) {
	s.checkOut(lastRelease)
	s.follow(page, heading)
	s.wantAllToRunTheAdminsBinary()
}

func (s *site) wantAllToRunTheAdminsBinary() {
	want := s.asAdmin("cksum <bin/onced")
	for _, h := range append([]*host{s.gateway}, s.nodes...) {
		s.wantContains(h.asRoot("cksum </proc/$(systemctl show -P MainPID 'onced*.service')/exe"), want)
	}
}

// replaceCertificates follows a section, and waits until each node uses its new certificate.
func (s *site) replaceCertificates(page, heading string) {
	for _, h := range s.nodes {
		h.markJournal()
	}
	s.follow(page, heading)
	s.awaitHealthyCluster()
	for _, h := range s.nodes {
		h.awaitJournal("onced", "new certificates are in use")
	}
}

// installAuditExport gives cron a copy of the admin's folder, as on a machine that lacks the original.
func (s *site) installAuditExport() {
	s.admin.writeFile("audit.crontab", s.section("security/audit.md", "Export the trail").FirstBlock("crontab"))
	s.admin.writeFile("/etc/logrotate.d/onced-audit", s.section("security/audit.md", "Rotate the export").FirstBlock("logrotate"))
	s.admin.asRoot(`install bin/onced /usr/local/bin/
		useradd auditor; mkdir /srv/onced; cp -r onced-cluster /srv/onced; chown -R auditor: /srv/onced
		crontab -u auditor audit.crontab`)
}

func (s *site) checkAuditExport() {
	s.admin.await("root", "grep shop-gateway /srv/onced/audit.jsonl")
	s.admin.asRoot("crontab -u auditor -r; flock /srv/onced/audit.lock logrotate --force /etc/logrotate.d/onced-audit")
	s.asAdmin("onced ns set after-rotation")

	page := s.section("security/audit.md", "Export the trail").ShellBlocks()
	s.wantContains(s.admin.run("auditor", "cd /srv/onced\n"+adminProfile+page[0]+page[1]), "shop-gateway", "after-rotation")
}

func (s *site) cutPowerOfAllNodes() {
	// The kernel may sync one of these by chance, but not all three.
	for _, h := range s.nodes {
		h.asRoot("echo kept >/var/lib/onced/lost+found/unsynced")
	}
	cutPower(s.nodes...)
	boot(s.nodes...)

	for _, h := range s.nodes {
		if _, err := h.try("root", "grep kept /var/lib/onced/lost+found/unsynced"); err != nil {
			return
		}
	}
	s.t.Fatal("the power cut has lost no unsynced write")
}

func (s *site) bootWithoutFstab() {
	for _, h := range s.nodes {
		h.asRoot("mv /etc/fstab fstab")
	}
	cutPower(s.nodes...)
	boot(s.nodes...)

	for _, h := range s.nodes {
		h.await("root", "systemctl is-failed onced; journalctl -b -u onced | grep 'onced: is a disk not mounted?'")
	}
	for _, h := range s.nodes {
		h.asRoot("mv fstab /etc/fstab; systemctl daemon-reload; mount -a; systemctl start onced")
	}
}

// rebootDuringAJob has a bank that deduplicates by the effect id: each transfer is a file on the share.
func (s *site) rebootDuringAJob() {
	s.admin.writeFile("/mnt/archive/payouts", `trap 'exit 0' TERM
		for i in $(seq 20); do
			touch /mnt/archive/transfer-$ONCED_EFFECT_ID-$i
			if [ $i = 7 ] && [ -n "$SLOW" ]; then sleep 600 & wait; fi
		done`)
	s.asAdmin("scp -r onced-cluster/admin 10.0.0.8:")
	const job = "onced exec --key payouts-0001 --redrive-for 1h -- sh /mnt/archive/payouts"
	s.gateway.asRoot("systemd-run -E SLOW=1 bash -c '. /home/ops/admin/env.sh; exec " + job + "'")
	s.gateway.await("root", "ls /mnt/archive/transfer-*-7")
	shutDown(s.gateway)

	if got := s.admin.asRoot(adminProfile + job + "; ls /mnt/archive/transfer-* | wc -l"); got != "20\n" {
		s.t.Fatalf("after a reboot and a second exec, the bank's count of transfers is %q, want 20", got)
	}
	boot(s.gateway)
}

func (s *site) turnOnArchive(dir string) {
	page := s.section("run/backups.md", "Turn on the archive").ShellBlocks()
	s.paste(manual.ReplaceExample(s.t, page[0], "s3://acme-onced/payments?region=eu-west-1", dir), page[1])
}
