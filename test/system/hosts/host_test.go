//go:build linux && long

// Package hosts runs the manual's pages and the units under real systemd. Start it with scripts/check/hosts.sh.
//
// The hosts share the kernel and the clock of this machine. They have no udev, so fstab names a disk by its
// path in /disks. A power cut drops what the disks have not synced, but spares the root file system.
package hosts

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// commandLimit ends the manual's loops, if what they wait for never comes.
const commandLimit = 3 * time.Minute

// host is a container with disks of its own.
type host struct {
	t             *testing.T
	address, name string
	dir, share    string
	disks         map[string]string // the loop devices, by their names in /disks
	nspawn        *nodetest.Process
}

func runProgram(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// newHost makes a host that is switched off. It has the user ops, who may use sudo.
func newHost(t *testing.T, address, share string, disks ...string) *host {
	if os.Getenv("HOSTS_ISOLATED") == "" {
		t.Fatal("these tests need their own namespaces: run scripts/check/hosts.sh")
	}
	h := &host{t: t, address: address, name: "host" + path.Ext(address)[1:], dir: t.TempDir(), share: share, disks: map[string]string{}}

	h.outside("mkdir system root mounted")
	h.installDebian()
	h.outside(`ip netns add $name
		ip link add $name master site type veth peer eth0 netns $name
		ip -n $name address add $address/24 dev eth0
		ip -n $name link set eth0 up
		ip -n $name link set lo up`)
	for _, name := range disks {
		h.insertNewDisk(name)
	}

	t.Cleanup(func() {
		if t.Failed() {
			journal, _ := runProgram("journalctl", "--root", h.dir+"/root", "-n", "25", "-u", "onced", "-u", "onced-gateway")
			t.Logf("the journal of %s:\n%s", h.address, journal)
		}
		h.kill()
		h.outside("ip link delete $name; ip netns delete $name; ip neighbour flush dev site; umount root system")
	})
	return h
}

func (h *host) installDebian() {
	h.outside(`mount -t tmpfs -o size=500M none system
		mkdir system/upper system/work
		mount -t overlay -o "lowerdir=$HOSTS_IMAGE,upperdir=system/upper,workdir=system/work" none root
		echo $name >root/etc/hostname
		echo 127.0.0.1 localhost $name >root/etc/hosts
		truncate -s 0 root/etc/{machine-id,resolv.conf,fstab}
		systemctl --root root mask systemd-{sysctl,binfmt} console-getty e2scrub_reap {apt-daily,apt-daily-upgrade,fstrim,e2scrub_all}.timer
		chroot root useradd --create-home --shell /bin/bash ops
		chmod 700 root/home/ops
		echo 'ops ALL=(ALL) NOPASSWD: ALL' >root/etc/sudoers.d/ops`)
}

// replaceMachine leaves only the address of a host. The new one is switched off.
func (h *host) replaceMachine() {
	cutPower(h)
	h.outside("umount root system")
	h.installDebian()
	for name := range h.disks {
		h.insertNewDisk(name)
	}
}

// outside runs a script on this machine, in the host's folder.
func (h *host) outside(script string) string {
	h.t.Helper()
	out, err := runProgram("env", "-C", h.dir, "name="+h.name, "address="+h.address, "cgroup="+h.cgroup(), "bash", "-euc", script)
	if err != nil {
		h.t.Fatalf("for %s, this script failed with %v:\n%s\n%s", h.address, err, script, out)
	}
	return strings.TrimSpace(out)
}

func (h *host) cgroup() string { return "/sys/fs/cgroup/" + h.name }

// insertNewDisk gives the host an empty ext4 disk from its next boot on, in the place of any of that name.
func (h *host) insertNewDisk(name string) {
	device := h.outside(`image=$(mktemp -p .); truncate -s 8G $image
		mkfs.ext4 -q -E lazy_journal_init=1 $image; losetup --find --show $image`)
	held, err := os.Open(device)
	h.outside("losetup --detach " + device) // the kernel does that at the last close, so a killed test leaves no device
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { held.Close() })
	h.disks[name] = device
}

// boot switches hosts on, and returns when systemd has started their units.
func boot(hosts ...*host) {
	for _, h := range hosts {
		h.outside("mkdir $cgroup; ip link set $name up")
		args := []string{
			"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, h.cgroup(),
			"systemd-nspawn", "--boot", "--directory", h.dir + "/root", "--machine", h.name, "--register=no", "--keep-unit",
			"--network-namespace-path=/run/netns/" + h.name, "--resolv-conf=off", "--timezone=off", "--link-journal=no",
			"--console=passive", "--quiet", "--bind", h.share + ":/mnt/archive",
		}
		for name, device := range h.disks {
			args = append(args, "--bind", device+":/disks/"+name)
		}
		h.nspawn = nodetest.StartProgram(h.t, "sh", args...)
	}
	for _, h := range hosts {
		h.await("root", "systemctl is-active multi-user.target")
	}
}

// shutDown stops hosts in good order, as the first half of a reboot.
func shutDown(hosts ...*host) {
	for _, h := range hosts {
		_, _ = h.try("root", "reboot") // it may be ended before it returns
	}
	for _, h := range hosts {
		const rebooted = 133
		if code := h.nspawn.WaitForExit(); code != rebooted {
			h.t.Fatalf("after reboot on %s, systemd-nspawn exited with %d, want %d", h.address, code, rebooted)
		}
		h.kill()
	}
}

// cutPower stops hosts at once. No peer gets a last packet, and no disk a last write.
func cutPower(hosts ...*host) {
	for _, h := range hosts {
		h.outside("echo 1 >$cgroup/cgroup.freeze; ip link set $name down")
	}
	for _, h := range hosts {
		for _, device := range h.disks {
			h.outside("mount " + device + " mounted && xfs_io -x -c shutdown mounted && umount mounted")
		}
		h.kill()
	}
}

// kill ends all processes of the host, and waits until its disks are no longer mounted.
func (h *host) kill() {
	h.outside(`[ -d $cgroup ] || exit 0
		echo 1 >$cgroup/cgroup.kill
		until grep -q 'populated 0' $cgroup/cgroup.events; do sleep 0.05; done
		find $cgroup -depth -type d -delete`)
	for _, device := range h.disks {
		nodetest.Eventually(h.t, device+" is not mounted", func() bool {
			file, err := os.OpenFile(device, syscall.O_EXCL, 0)
			return err == nil && file.Close() == nil
		})
	}
}

// try runs a script on the host, in the folder of ops, up to the first command that fails.
func (h *host) try(user, script string) (string, error) {
	processes, err := os.ReadFile(h.cgroup() + "/payload/init.scope/cgroup.procs")
	systemd, _, found := strings.Cut(string(processes), "\n")
	if !found {
		return "", fmt.Errorf("the host does not run (%v)", err)
	}
	return runProgram("nsenter", "--all", "--target", systemd, "/usr/bin/env", "-i", "-C", "/home/ops", "LANG=C",
		"/usr/bin/sudo", "-u", user, "bash", "-ec", script)
}

func (h *host) run(user, script string) string {
	h.t.Helper()
	out, err := h.try(user, script)
	if err != nil {
		h.t.Fatalf("on %s as %s, these commands failed with %v:\n%s\noutput:\n%s", h.address, user, err, script, out)
	}
	return out
}

func (h *host) asRoot(script string) string {
	h.t.Helper()
	return h.run("root", script)
}

// await repeats a script until it succeeds.
func (h *host) await(user, script string) {
	h.t.Helper()
	for end := time.Now().Add(commandLimit); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		if _, err := h.try(user, script); err == nil {
			return
		}
	}
	h.run(user, script)
}

func (h *host) writeFile(name, text string) {
	h.t.Helper()
	h.asRoot(fmt.Sprintf("mkdir -p %s; cat >%s <<'END'\n%s\nEND", path.Dir(name), name, text))
}

func (h *host) markJournal() {
	h.asRoot("journalctl --sync; rm -f mark; journalctl -n 1 --cursor-file mark")
}

// awaitJournal waits until a unit has logged a text since markJournal.
func (h *host) awaitJournal(unit, text string) {
	h.t.Helper()
	h.await("root", fmt.Sprintf(`journalctl -u %s --cursor "$(cat mark)" | grep -F '%s'`, unit, text))
}
