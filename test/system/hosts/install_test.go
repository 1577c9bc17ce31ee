//go:build linux && long

package hosts

import (
	"fmt"
	"strings"
	"testing"
)

// These tests give onced install what the pages do not: slips, kills, and hosts in unusual states.

const (
	// listInstalledState prints all that onced install may change, and the folders that it may delete.
	listInstalledState = `
		find /usr/local/bin /etc/onced /etc/onced-gateway /etc/systemd/system /home/ops \
			\( -type f -printf '%p %u %m ' -exec sh -c 'cksum <"$0"' {} \; -o -printf '%p %u %m %l\n' \) 2>/dev/null | sort
		stat -c '%n %U' /var/lib/onced /var/lib/onced-backups 2>/dev/null || true
		grep -h onced /etc/passwd /etc/group || true
		systemctl show -p ActiveState,UnitFileState onced onced-gateway
		`
	listProcesses = "systemctl show -p InvocationID onced onced-gateway\n"

	handMadeGatewayFile = `listen = "` + gatewayAddress + `"
endpoints = ["https://10.0.0.1:4747", "https://10.0.0.2:4747", "https://10.0.0.3:4747"]
ca-file = "/etc/onced-gateway/ca.crt"
token-file = "secrets/shop.token"
upstream = "http://` + serviceAddress + `"
preserve-host = true
namespace = "shop"`
)

// newSiteWithFolders returns a site whose nodes have their disks, the binary and their folders, but nothing installed.
func newSiteWithFolders(t *testing.T, initFlags string) *site {
	s := newSite(t)
	s.checkOut(thisVersion)
	s.asAdmin("onced init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 " + initFlags + `
		for i in 1 2 3; do scp -r onced-cluster/n$i bin/onced 10.0.0.$i:; done; scp bin/onced 10.0.0.8:`)
	for _, h := range s.nodes {
		h.writeFile("/etc/fstab", "/disks/data /var/lib/onced ext4 defaults 0 2\n/disks/backups /var/lib/onced-backups/ ext4 defaults,nofail 0 2")
		h.asRoot("mkdir -p /var/lib/onced /var/lib/onced-backups; systemctl daemon-reload; mount -a")
	}
	return s
}

// installNodesAndBootstrap founds the cluster, and makes a gateway's folder by hand on the admin's machine.
func (s *site) installNodesAndBootstrap(numbers ...int) {
	for _, i := range numbers {
		s.nodes[i-1].asRoot(fmt.Sprintf("./onced install n%d; [ ! -e n%[1]d ]", i))
	}
	s.wantContains(s.asAdmin("onced bootstrap"), "created a new cluster")
	s.awaitHealthyCluster()

	s.asAdmin(`mkdir -p shop/secrets; cp onced-cluster/admin/ca.crt shop; onced ns set shop
		onced token create shop --role write -n shop -o json | jq -r .secret >shop/secrets/shop.token
		cat >shop/gateway.toml <<'END'` + "\n" + handMadeGatewayFile + "\nEND")
}

func (s *site) installGatewayUnderLoad() {
	s.asAdmin("scp -r shop 10.0.0.8:")
	s.gateway.asRoot("./onced install shop; [ ! -e shop ]")
	s.load = startLoad(s.t)
	s.load.wantEachOrderPaidOnce()
}

// wantNoChange runs a command that must leave the host as it is, and returns what the command prints.
func (h *host) wantNoChange(command string, exitCode int) string {
	h.t.Helper()
	before := h.asRoot(listInstalledState + listProcesses)
	out := h.asRoot("code=0; " + command + ` || code=$?; echo "exit code $code"`)
	if want := fmt.Sprintf("exit code %d\n", exitCode); !strings.HasSuffix(out, want) {
		h.t.Fatalf("%s on %s printed:\n%s\nwant %s", command, h.address, out, want)
	}
	if after := h.asRoot(listInstalledState + listProcesses); after != before {
		h.t.Fatalf("%s has changed %s from:\n%s\nto:\n%s", command, h.address, before, after)
	}
	return out
}

// wantInstallRefused wants onced install to change nothing, and to name its cause.
func (s *site) wantInstallRefused(h *host, args string, causes ...string) {
	s.t.Helper()
	out := h.wantNoChange("./onced install "+args, 78)
	s.t.Logf("install %s: %s", args, out)
	s.wantContains(out, causes...)
}

// copyFolder puts a copy of one of the admin's folders on a host, as slip.
func (s *site) copyFolder(folder string, h *host) {
	h.asRoot("rm -rf slip")
	s.asAdmin("scp -r " + folder + " " + h.address + ":slip")
}

func TestInstallRefusesSlipsAndChangesNothing(t *testing.T) {
	s := newSiteWithFolders(t, "--encrypt")
	s.asAdmin("onced init --dir other n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	n1, n2, n3 := s.nodes[0], s.nodes[1], s.nodes[2]

	t.Log("a new host")
	s.wantContains(n1.wantNoChange("./onced install n1 --dry-run", 0), "with uid 747", "systemctl start onced", "shred")
	s.wantContains(n1.wantNoChange("sudo -u ops ./onced install n1", 78), "needs root")
	s.wantInstallRefused(n1, "", "no node and no gateway")
	s.wantInstallRefused(n1, "n7", "no folder /home/ops/n7")
	s.wantInstallRefused(n1, ".", "home directory")
	s.wantInstallRefused(n1, "n1 --uid 1", "belongs to the user daemon")
	s.copyFolder("onced-cluster/n2", n1)
	s.wantInstallRefused(n1, "slip", "folder of node n2", "has the address of n1")
	for _, c := range []struct{ slip, cause string }{
		{"echo log-levl = 1 >>onced.toml", "did you mean: log-level"},
		{"echo ONCED_BACKUP_KEEP=none >archive.env", "--backup-keep"},
		{"rm tls/node.key", "/home/ops/slip/tls"},
		{"ln -s /etc/hostname tls/link", "symbolic link"},
		{"mkdir data", "data/"},
		{"echo paid >ledger", "no setting names: ledger"},
		{"echo ONCED_ARCHIVE=/tmp/archive >archive.env", "systemd deletes"},
		{"echo ONCED_ARCHIV=/mnt/archive >archive.env", "did you mean ONCED_ARCHIVE?"},
		{`sed -i 's|"data"|"/mnt/data"|' onced.toml`, "the unit would replace that with /var/lib/onced"},
	} {
		s.copyFolder("onced-cluster/n1", n1)
		n1.asRoot("cd slip; " + c.slip)
		s.wantInstallRefused(n1, "slip", c.cause)
	}
	for _, dir := range []string{"/var/lib/onced", "/var/lib/onced-backups"} {
		n1.asRoot("umount " + dir)
		s.wantInstallRefused(n1, "n1", dir+" is in /etc/fstab, but is not mounted")
		n1.asRoot("mount -a")
	}
	n1.asRoot("mv /etc/fstab fstab; umount /var/lib/onced-backups")
	s.wantInstallRefused(n1, "n1", "belongs to root, and no disk is mounted there")
	n1.asRoot("mv fstab /etc/fstab; mount -a")

	t.Log("a node without data")
	n1.asRoot("./onced install n1")
	s.copyFolder("other/n1", n1)
	s.wantInstallRefused(n1, "slip", "another cluster")
	s.copyFolder("onced-cluster/n1", n1)
	n1.asRoot("./onced encryption keygen >slip/encryption.keys")
	s.wantInstallRefused(n1, "slip", "lacks the encryption key")
	s.copyFolder("onced-cluster/n1", n1)
	n1.asRoot("mv /etc/onced/tls /srv/tls; ln -s /srv/tls /etc/onced/tls")
	s.wantInstallRefused(n1, "slip", "/etc/onced/tls is a symbolic link")
	n1.asRoot(`rm /etc/onced/tls; mv /srv/tls /etc/onced/tls
		echo 'log-format = "json"' >>slip/onced.toml; ./onced install slip; journalctl -u onced | grep '"level":"INFO"'`)

	t.Log("a running cluster")
	s.installNodesAndBootstrap(2, 3)
	s.copyFolder("shop", s.gateway)
	s.wantContains(s.gateway.asRoot("sed -i s/:4780/:80/ slip/gateway.toml; ./onced install slip || echo exit code $?; ls slip/secrets"),
		"cannot be listened on", "exit code 3", "shop.token")
	s.installGatewayUnderLoad()
	s.copyFolder("onced-cluster/n3", n2)
	s.wantInstallRefused(n2, "slip", "folder of node n3", "data of node n2")
	s.copyFolder("other/n2", n2)
	s.wantInstallRefused(n2, "slip", "another cluster")
	s.checkGatewayKeepsItsAddressAndToken()
	s.checkGatewayChangesAreRefused()

	t.Log("an upgrade")
	n2.asRoot("echo >>onced; cp /etc/onced/onced.toml good.toml; echo 'log-levl = 1' >>/etc/onced/onced.toml")
	s.wantInstallRefused(n2, "--allow-downtime", "did you mean: log-level")
	n2.asRoot("cp good.toml /etc/onced/onced.toml; chown root /etc/onced/tls/node.key")
	s.wantInstallRefused(n2, "--allow-downtime", "permission denied")
	n2.asRoot("chgrp adm /etc/onced/tls/node.key; chmod 640 /etc/onced/tls/node.key")
	n2.writeFile("/etc/systemd/system/onced.service.d/override.conf", "[Service]\nSupplementaryGroups=adm")
	n2.asRoot("./onced install; echo >>onced")
	s.checkDataOfALaterVersionIsRefused(n2)
	s.awaitHealthyCluster()
	n3.asRoot("systemctl stop onced")
	s.awaitAsAdmin("! onced check stop n2")
	s.wantInstallRefused(n2, "", "n3", "--allow-downtime")
	s.load.wantEachOrderPaidOnce()

	t.Log("a restored cluster beside the old data")
	n2.asRoot("systemctl stop onced")
	n1.asRoot("systemctl stop onced; sudo -u onced onced recover --config /etc/onced/onced.toml --gone n2,n3; systemctl start onced")
	s.copyFolder("onced-cluster/n3", n3)
	s.wantContains(n3.asRoot("./onced install slip; ! systemctl is-active onced"), "stays stopped")
	s.awaitAsAdmin("onced check ready --endpoints https://10.0.0.1:4747")
	s.asAdmin("onced node add n2=10.0.0.2")
	s.copyFolder("onced-cluster/n2", n2)
	s.wantInstallRefused(n2, "slip --allow-downtime", "has started", "docs/repair/restore.md")
	n2.asRoot(`cd /var/lib/onced; mkdir lost+found/old; find . -mindepth 1 -maxdepth 1 ! -name lost+found -exec mv -t lost+found/old {} +
		cd /home/ops; ./onced install slip`)
	s.awaitAsAdmin("onced check ready --endpoints https://10.0.0.2:4747")
}

func (s *site) checkGatewayKeepsItsAddressAndToken() {
	s.copyFolder("shop", s.gateway)
	s.gateway.asRoot("sed -i s/10.0.0.8:/10.0.0.88:/ slip/gateway.toml")
	s.wantInstallRefused(s.gateway, "slip", "10.0.0.88:4780, which is not an address of this host", "slip is still there, and holds secrets")

	s.gateway.asRoot(`cp slip/gateway.toml /etc/onced-gateway; systemctl restart onced-gateway
		./onced install >printed 2>&1 &
		until grep 'status in systemd: .*10.0.0.88' printed; do kill -0 $!; sleep 0.1; done; kill $!; ! wait $!`)
	s.copyFolder("shop", s.gateway)
	s.wantInstallRefused(s.gateway, "slip", `listen: "10.0.0.88:4780" here`)
	s.gateway.asRoot("./onced install slip --discard-edits")

	rotateOnlyInEtc := func(flags string) {
		s.copyFolder("shop", s.gateway)
		token := s.asAdmin("onced token rotate shop -o json " + flags + " | jq -r .secret | tee shop/secrets/shop.token")
		s.gateway.writeFile("/etc/onced-gateway/secrets/shop.token", token)
		s.gateway.await("root", "curl -f 127.0.0.1:4781/readyz")
	}
	rotateOnlyInEtc("")
	s.wantInstallRefused(s.gateway, "slip", "secrets/shop.token was replaced")
	s.gateway.asRoot("sed -i s/:4780/:4790/ slip/gateway.toml")
	s.wantInstallRefused(s.gateway, "slip --allow-route-changes", "a host runs one gateway")
	rotateOnlyInEtc("--overlap 0s")
	s.wantInstallRefused(s.gateway, "slip", "the cluster refuses the credentials")

	s.wantContains(s.gateway.asRoot("systemctl stop onced-gateway; ./onced install slip"), "is not ready", "refuses the API token")
	s.copyFolder("shop", s.gateway)
	s.gateway.asRoot("./onced install slip")
}

func (s *site) checkGatewayChangesAreRefused() {
	lineage := strings.TrimSpace(s.asAdmin(`curl -si --cacert $ONCED_CA_FILE -H "Authorization: Bearer $ONCED_TOKEN" \
		https://10.0.0.1:4747/v1/namespaces | grep -i ^onced-lineage: | grep -oE '[0-9a-f]{32}'`))
	s.asAdmin(fmt.Sprintf(`echo 'lineage = "%s"' >>shop/gateway.toml`, lineage))
	s.copyFolder("shop", s.gateway)
	s.wantContains(s.gateway.asRoot("./onced install slip"), "try-restart onced-gateway", "/readyz")

	for _, c := range []struct{ slip, cause string }{
		{`s/"shop"/"default"/`, "namespace changes from shop to default"},
		{`$a key = ["header:Other-Key"]`, "key changes"},
		{"s/" + lineage + "/" + strings.Repeat("0", 32) + "/", "lineage changes"},
		{`$a methods = ["POST"]`, "requests pass unguarded"},
	} {
		s.copyFolder("shop", s.gateway)
		s.gateway.asRoot("sed -i '" + c.slip + "' slip/gateway.toml")
		s.wantInstallRefused(s.gateway, "slip --allow-downtime", c.cause, "--allow-route-changes")
	}
	s.wantContains(s.gateway.asRoot("./onced install slip --allow-route-changes"), "warning: retries of earlier requests can run again")

	s.gateway.asRoot(`echo >>onced; cp /etc/onced-gateway/gateway.toml good.toml; echo 'key = ["body:/id"]' >>/etc/onced-gateway/gateway.toml`)
	s.wantInstallRefused(s.gateway, "", "settings in /etc/onced-gateway", "key changes")
	s.gateway.asRoot("cp good.toml " + gatewayFile)
	s.wantContains(s.gateway.asRoot("./onced install"), "from: onced v")

	// Only the cluster can refuse this route, so the installation learns of it from the start.
	s.copyFolder("shop", s.gateway)
	s.gateway.asRoot(`printf '[[routes]]\npath = "/*"\nprobe = "/by-key/{key}"\n' >>slip/gateway.toml`)
	for range 2 {
		s.wantContains(s.gateway.asRoot("./onced install slip || echo exit code $?; ls slip/secrets"), "serves its last accepted file", "exit code 3", "shop.token")
	}
	s.load.wantEachOrderPaidOnce()
	s.copyFolder("shop", s.gateway)
	s.gateway.asRoot("./onced install slip")
	s.load.wantEachOrderPaidOnce()
}

func TestInstallFinishesAfterAKillAtEachStep(t *testing.T) {
	s := newSiteWithFolders(t, "--encrypt")
	n1 := s.nodes[0]

	t.Log("a new node")
	n1.asRoot("cp -a n1 /srv/n1")
	n1.checkKillAtEachStep("./onced install n1", `systemctl disable --now onced || true; userdel onced || true
		rm -rf /usr/local/bin/onced /etc/onced /etc/systemd/system/onced.service* /run/onced-install /var/lib/onced/* n1
		chown root: /var/lib/onced-backups; systemctl daemon-reload; cp -a /srv/n1 .`,
		"systemctl is-active onced")
	s.wantContains(n1.wantNoChange("./onced install n1", 0), "deleted by an earlier run")

	t.Log("a deletion that was killed, and a binary that differs")
	n1.asRoot("cp onced other; echo >>other; cp -a /srv/n1 n1.onced-shred; exec 3<n1.onced-shred/encryption.keys; ./other install n1" +
		"; [ ! -e n1.onced-shred ]; cmp onced /usr/local/bin/onced; rm other; ! cmp -s /srv/n1/encryption.keys - <&3")

	t.Log("folders that must stay")
	n1.asRoot(`mkdir onced-cluster; cp -a /srv/n1 onced-cluster; ./onced install onced-cluster/n1; diff -r /srv/n1 onced-cluster/n1
		cp -al onced-cluster/n1 linked; ./onced install linked; [ ! -e linked ]; diff -r /srv/n1 onced-cluster/n1`)
	s.wantContains(n1.wantNoChange("./onced install /etc/onced/", 0), "is not deleted")

	t.Log("a gateway's new settings and a new binary, on a node's host")
	s.installNodesAndBootstrap(2, 3)
	s.installGatewayUnderLoad()
	s.asAdmin("sed -i /^listen/d shop/gateway.toml; echo 'drain-delay = \"0s\"' >>shop/gateway.toml; scp -r shop 10.0.0.1:")
	n1.asRoot(`cp -a shop /srv/shop; cp onced /srv/former; echo >>/srv/former`)
	n1.asRoot(`node=$(systemctl show -P MainPID onced); ./onced install shop; [ $(systemctl show -P MainPID onced) = $node ]`)
	n1.checkKillAtEachStep("./onced install shop",
		`cp -a /srv/shop .; /srv/former install shop; cp -a /srv/shop .; echo 'log-format = "json"' >>shop/gateway.toml`,
		`for unit in onced onced-gateway; do cmp onced /proc/$(systemctl show -P MainPID $unit)/exe; done
		journalctl --sync; journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID onced-gateway) | grep '"level":"INFO"'`)
	s.load.wantEachOrderPaidOnce()
}

// checkKillAtEachStep kills an installation before each step that it prints, and runs it again. The host must then
// pass the script check, and equal one where nothing was killed. The script reset brings back the state before.
func (h *host) checkKillAtEachStep(install, reset, check string) {
	h.t.Helper()
	h.asRoot(reset)
	printed := h.asRoot(install + " 2>/dev/null")
	want := h.asRoot(listInstalledState)

	// The command prints into a pipe that has free space for the earlier steps only, so it stops at this one.
	const kill = `mkfifo /run/steps; exec 3<>/run/steps; rm /run/steps
		head -c $((16 * $(getconf PAGESIZE) - %d)) /dev/zero >&3
		%s >&3 &
		until grep -q pipe_write /proc/$!/task/*/wchan 2>/dev/null; do kill -0 $!; sleep 0.05; done
		(./onced install 2>&1 || true) | grep "another onced install runs on this host, with pid $! "
		kill -KILL $!; ! wait $!`
	done := 0
	for step := range strings.Lines(printed) {
		h.t.Logf("killed before: %s", strings.TrimSpace(step))
		h.asRoot(reset)
		h.asRoot(fmt.Sprintf(kill, done, install))
		h.asRoot(install + "\n" + check)
		if got := h.asRoot(listInstalledState); got != want {
			h.t.Fatalf("after a kill before %q and a rerun, the host has:\n%s\nwant:\n%s", step, got, want)
		}
		if done += len(step); strings.HasPrefix(step, "shred") {
			return
		}
	}
	h.t.Fatalf("%s has shredded nothing:\n%s", install, printed)
}
