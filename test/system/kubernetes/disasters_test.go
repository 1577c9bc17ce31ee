//go:build linux

package e2e

import (
	"fmt"
	"strings"

	"github.com/onced/onced/test/system/kubernetes/rig"
)

// The steps of this file break something with the rig, and fix it only with the commands of the manual.

func (o operator) disk(claim string) rig.Disk {
	o.Helper()
	d, err := o.cluster.Disk("onced", claim)
	o.must(err)
	return d
}

// says waits until a command prints a text.
func (o operator) says(command, text string) {
	o.Helper()
	o.until(fmt.Sprintf("%s says %q", command, text), func() bool {
		out, _ := o.try(command)
		return strings.Contains(out, text)
	})
}

const firstLineOfStatus = "kubectl -n onced exec onced-0 -- onced status | sed -n 1p"

// podsVanish lets each node in turn fall silent, and come back under its name with another address.
func podsVanish(o operator, s *shop) {
	s.unnoticed(o, func() {
		for name, before := range o.nodes() {
			o.must(o.cluster.KillPod("onced", name))
			o.run("kubectl -n onced delete pod --force " + name)
			o.until(name+" has another address", func() bool { p := o.nodes()[name]; return p.Ready && p.IP != before.IP })
			o.untilHealthy(3)
		}
	})
}

func loseAMachine(o operator, s *shop) {
	machine := o.nodes()["onced-2"].Machine
	o.must(o.disk("data-onced-2").Pin(machine))
	o.must(o.disk("backups-onced-2").Pin(machine))
	o.env["MACHINE"] = machine
	page := commands(o, "A dead machine")
	s.during(o, func() {
		o.alerts("OncedCanLoseNone", func() { o.must(o.cluster.KillMachine(machine)) })
		o.says(firstLineOfStatus, "bring back onced-2")
		if out, err := o.try("kubectl -n onced delete pod onced-2 --grace-period=1 --timeout=5s"); err == nil {
			o.Errorf("a dead machine has confirmed a deletion: %s", out)
		}
		o.run(page[0])
		o.says("kubectl -n onced describe pod onced-2", "node affinity")
		o.connected(page[1])
	})
	o.must(o.cluster.AddMachine(machine+"-new", "zone-0"))
	o.until("the shop has left the dead machine", func() bool {
		ready := 0
		pods := o.cluster.Pods("shop", "shop")
		for _, p := range pods {
			if p.Ready {
				ready++
			}
		}
		return ready == 2 && len(pods) == 2
	})
	s.repeatAll(o)
}

// putBackSnapshots takes snapshots of the data volumes of some pods, lets an order run, and
// starts all pods again, those on their snapshots. It returns when they have refused to start.
func putBackSnapshots(o operator, s *shop, pods ...string) {
	o.Helper()
	for _, name := range pods {
		o.must(o.disk("data-" + name).Snapshot(name))
	}
	forgotten := s.newOrder()
	if errs := s.place(forgotten); len(errs) > retries {
		o.Fatalf("all tries of an order after the snapshots failed: %v", errs)
	}
	o.alerts("OncedNoMajority", func() {
		o.run("kubectl -n onced scale statefulset/onced --replicas=0")
		o.until("all pods have stopped", func() bool { return len(o.nodes()) == 0 })
	})
	for _, name := range pods {
		o.must(o.disk("data-" + name).PutBack())
	}
	o.run("kubectl -n onced scale statefulset/onced --replicas=3")
	for _, name := range pods {
		o.until(name+" refuses to start", func() bool { return o.nodes()[name].ExitCode == 78 })
		o.says("kubectl -n onced logs "+name, "is an old copy")
	}
	_ = s.send(forgotten) // repeatAll counts its effects
	if series(`ALERTS{alertstate="firing",alertname="OncedNoMajority"}`) != 1 {
		o.Error("no alert fires while the pods refuse to start")
	}
}

func twoSnapshots(o operator, s *shop) {
	s.during(o, func() {
		putBackSnapshots(o, s, "onced-1", "onced-2")
		o.says("kubectl -n onced logs onced-1", "on onced-0: onced recover")
		rebuild(o, s, commands(o, recoverSection)...)
	})
	s.repeatAll(o)
}

// threeSnapshots recovers from one of the snapshots, which are newer than the last hourly backup.
func threeSnapshots(o operator, s *shop) {
	s.during(o, func() {
		putBackSnapshots(o, s, "onced-0", "onced-1", "onced-2")
		o.says("kubectl -n onced logs onced-0", "--gone onced-1,onced-2")
		rebuild(o, s, commands(o, recoverSection)...)
	})
	s.repeatAll(o)
}

func loseAllDataVolumes(o operator, s *shop) {
	o.until("all nodes have a backup", func() bool { return series("onced_backup_last_success_seconds > 0") == 3 })
	s.during(o, func() {
		o.alerts("OncedNoMajority", func() { loseVolumes(o, "onced-0", "onced-1", "onced-2") })
		o.says("kubectl -n onced logs onced-0", "onced backup restore")
		page := commands(o, restoreSection)
		rebuild(o, s, page[0], page[1], page[2])
	})
	s.repeatAll(o)
}

// outgrowTheBackupVolume has a backup every 2 s in place of every hour.
func outgrowTheBackupVolume(o operator, s *shop) {
	const change = "helm upgrade onced deploy/chart -n onced --reset-then-reuse-values --set settings.backup-every="
	const leaveFree = 256 << 20
	s.unnoticed(o, func() {
		o.run(change+"2s", "deploy/rollout.sh onced")
		// Backups grow under traffic, so the space of one or two would not hold the next.
		o.until("onced-1 has ten backups", func() bool { return o.disk("backups-onced-1").Count("[0-9a-f]*.onced") >= 10 })
		o.alerts("OncedBackupsGiveWay", func() { o.must(o.disk("backups-onced-1").Leave(leaveFree)) })
		o.says(firstLineOfStatus, "old backups are deleted early on onced-1")
		o.until("backups go on", func() bool {
			return series(`time() - onced_backup_last_success_seconds{pod="onced-1"} < 5 and changes(onced_backups_removed_early_total[20s]) > 2`) == 1
		})
		o.alerts("OncedBackupsFail", func() { o.must(o.disk("backups-onced-1").Leave(leaveFree / 2)) })
		o.says(firstLineOfStatus, "backups fail on onced-1")
		before := o.nodes()
		o.run(commands(o, "Enlarge the volumes")...)
		o.until("backups work again", func() bool { return series(`onced_warning{kind="backups_fail"}`) == 0 })
		for name, p := range o.nodes() {
			if p.UID != before[name].UID {
				o.Errorf("pod %s was replaced while the volumes were enlarged", name)
			}
		}
		o.run(change+"1h", "deploy/rollout.sh onced")
	})
}

// rollOutBesideAFullNode: the disruption budget counts a node that is nearly full, and onced does not.
func rollOutBesideAFullNode(o operator, s *shop) {
	s.unnoticed(o, func() {
		data := o.disk("data-onced-2")
		o.alerts("OncedDiskFull", func() { o.must(data.Leave(150 << 20)) }) // it hands over if it leads
		o.alerts("OncedCanLoseNone", func() { o.must(data.Leave(90 << 20)) })
		o.says(firstLineOfStatus, "the disk of onced-2 is nearly full")
		before := o.nodes()
		out, err := o.try("kubectl -n onced rollout restart statefulset/onced; PATIENCE=45 deploy/rollout.sh onced")
		if err == nil || !strings.Contains(out, "stopped onced-2") {
			o.fail("the rollout did not replace only the full node: %v\n%s", err, out)
		}
		for _, name := range []string{"onced-0", "onced-1"} {
			if o.nodes()[name].UID != before[name].UID {
				o.Errorf("%s was replaced while onced-2 was low on space", name)
			}
		}
		o.must(data.Leave(20 << 30))
		o.run("deploy/rollout.sh onced")
	})
}

// rollOutARepair begins with pods that all run, and of which none is ready.
func rollOutARepair(o operator, s *shop) {
	o.run(commands(o, "Take the nodes offline")...)
	o.until("all pods run", func() bool { n := o.nodes(); return n["onced-1"].Running && n["onced-2"].Running })
	o.run("kubectl -n onced set env statefulset/onced ONCED_OFFLINE-", "deploy/rollout.sh onced")
	s.repeatAll(o)
}

// startFromNothing ends the cluster, whose folder has the join tokens of the steps before.
func startFromNothing(o operator, _ *shop) {
	o.run(commands(o, "Uninstall")...)
	o.run(commands(o, "Install")...)
}
