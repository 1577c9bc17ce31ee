//go:build linux

package e2e

import (
	"fmt"
	"strings"

	"github.com/onced/onced/test/system/kubernetes/rig"
)

// The steps of this file break something with the rig, and fix it only with the commands of the manual.

func (o operatorShell) diskOfVolumeClaim(claim string) rig.Disk {
	o.Helper()
	d, err := o.cluster.Disk("onced", claim)
	o.must(err)
	return d
}

// waitForOutput waits until a command prints a text.
func (o operatorShell) waitForOutput(command, text string) {
	o.Helper()
	o.waitUntil(fmt.Sprintf("%s says %q", command, text), func() bool {
		out, _ := o.tryRun(command)
		return strings.Contains(out, text)
	})
}

const firstLineOfStatus = "kubectl -n onced exec onced-0 -- onced status | sed -n 1p"

// killPodsOneByOne lets each node in turn fall silent, and come back under its name with another address.
func killPodsOneByOne(o operatorShell, s *shopClient) {
	s.assertNoDowntime(o, func() {
		for name, before := range o.nodePods() {
			o.must(o.cluster.KillPod("onced", name))
			o.run("kubectl -n onced delete pod --force " + name)
			o.waitUntil(name+" has another address", func() bool { p := o.nodePods()[name]; return p.Ready && p.IP != before.IP })
			o.waitUntilEvictionIsAllowed(3)
		}
	})
}

func loseMachineAndReplaceNode(o operatorShell, s *shopClient) {
	machine := o.nodePods()["onced-2"].Machine
	o.must(o.diskOfVolumeClaim("data-onced-2").PinToMachine(machine))
	o.must(o.diskOfVolumeClaim("backups-onced-2").PinToMachine(machine))
	o.env["MACHINE"] = machine
	page := commandsFromManual(o, "A dead machine")
	s.runUnderTraffic(o, func() {
		o.expectAlertAfter("OncedCanLoseNone", func() { o.must(o.cluster.KillMachine(machine)) })
		o.waitForOutput(firstLineOfStatus, "bring back onced-2")
		if out, err := o.tryRun("kubectl -n onced delete pod onced-2 --grace-period=1 --timeout=5s"); err == nil {
			o.Errorf("a dead machine has confirmed a deletion: %s", out)
		}
		o.run(page[0])
		o.waitForOutput("kubectl -n onced describe pod onced-2", "node affinity")
		o.runWithClusterAccess(page[1])
	})
	o.must(o.cluster.AddMachine(machine+"-new", "zone-0"))
	o.waitUntil("the shop has left the dead machine", func() bool {
		ready := 0
		pods := o.cluster.Pods("shop", "shop")
		for _, p := range pods {
			if p.Ready {
				ready++
			}
		}
		return ready == 2 && len(pods) == 2
	})
	s.assertRepeatsRunNothingTwice(o)
}

// revertVolumesAndAwaitRefusal takes snapshots of the data volumes of some pods, lets an order run, and
// starts all pods again, those on their snapshots. It returns when they have refused to start.
func revertVolumesAndAwaitRefusal(o operatorShell, s *shopClient, pods ...string) {
	o.Helper()
	for _, name := range pods {
		o.must(o.diskOfVolumeClaim("data-" + name).Snapshot(name))
	}
	forgotten := s.newOrderKey()
	if errs := s.sendWithRetries(forgotten); len(errs) > maxRetries {
		o.Fatalf("all tries of an order after the snapshots failed: %v", errs)
	}
	o.expectAlertAfter("OncedNoMajority", func() {
		o.run("kubectl -n onced scale statefulset/onced --replicas=0")
		o.waitUntil("all pods have stopped", func() bool { return len(o.nodePods()) == 0 })
	})
	for _, name := range pods {
		o.must(o.diskOfVolumeClaim("data-" + name).RestoreSnapshot())
	}
	o.run("kubectl -n onced scale statefulset/onced --replicas=3")
	for _, name := range pods {
		o.waitUntil(name+" refuses to start", func() bool { return o.nodePods()[name].ExitCode == 78 })
		o.waitForOutput("kubectl -n onced logs "+name, "is an old copy")
	}
	_ = s.send(forgotten) // assertRepeatsRunNothingTwice counts its effects
	if countPrometheusSeries(`ALERTS{alertstate="firing",alertname="OncedNoMajority"}`) != 1 {
		o.Error("no alert fires while the pods refuse to start")
	}
}

func revertTwoVolumesAndRecover(o operatorShell, s *shopClient) {
	s.runUnderTraffic(o, func() {
		revertVolumesAndAwaitRefusal(o, s, "onced-1", "onced-2")
		o.waitForOutput("kubectl -n onced logs onced-1", "on onced-0: onced recover")
		rebuildCluster(o, s, commandsFromManual(o, recoverSection)...)
	})
	s.assertRepeatsRunNothingTwice(o)
}

// revertAllVolumesAndRecover recovers from one of the snapshots, which are newer than the last hourly backup.
func revertAllVolumesAndRecover(o operatorShell, s *shopClient) {
	s.runUnderTraffic(o, func() {
		revertVolumesAndAwaitRefusal(o, s, "onced-0", "onced-1", "onced-2")
		o.waitForOutput("kubectl -n onced logs onced-0", "--gone onced-1,onced-2")
		rebuildCluster(o, s, commandsFromManual(o, recoverSection)...)
	})
	s.assertRepeatsRunNothingTwice(o)
}

func loseDataVolumesAndRestore(o operatorShell, s *shopClient) {
	o.waitUntil("all nodes have a backup", func() bool { return countPrometheusSeries("onced_backup_last_success_seconds > 0") == 3 })
	s.runUnderTraffic(o, func() {
		o.expectAlertAfter("OncedNoMajority", func() { emptyDataVolumesAndAwaitRestart(o, "onced-0", "onced-1", "onced-2") })
		o.waitForOutput("kubectl -n onced logs onced-0", "onced backup restore")
		page := commandsFromManual(o, restoreSection)
		rebuildCluster(o, s, page[0], page[1], page[2])
	})
	s.assertRepeatsRunNothingTwice(o)
}

// fillAndEnlargeBackupVolume has a backup every 2 s in place of every hour.
func fillAndEnlargeBackupVolume(o operatorShell, s *shopClient) {
	const change = "helm upgrade onced deploy/chart -n onced --reset-then-reuse-values --set settings.backup-every="
	const leaveFree = 256 << 20
	s.assertNoDowntime(o, func() {
		o.run(change+"2s", "deploy/rollout.sh onced")
		// Backups grow under traffic, so the space of one or two would not hold the next.
		o.waitUntil("onced-1 has ten backups", func() bool {
			return o.diskOfVolumeClaim("backups-onced-1").CountFiles("[0-9a-f]*.onced") >= 10
		})
		o.expectAlertAfter("OncedBackupsGiveWay", func() { o.must(o.diskOfVolumeClaim("backups-onced-1").SetFreeSpace(leaveFree)) })
		o.waitForOutput(firstLineOfStatus, "old backups are deleted early on onced-1")
		o.waitUntil("backups go on", func() bool {
			return countPrometheusSeries(`time() - onced_backup_last_success_seconds{pod="onced-1"} < 5 and `+
				`changes(onced_backups_removed_early_total[20s]) > 2`) == 1
		})
		o.expectAlertAfter("OncedBackupsFail", func() { o.must(o.diskOfVolumeClaim("backups-onced-1").SetFreeSpace(leaveFree / 2)) })
		o.waitForOutput(firstLineOfStatus, "backups fail on onced-1")
		before := o.nodePods()
		o.run(commandsFromManual(o, "Enlarge the volumes")...)
		o.waitUntil("backups work again", func() bool { return countPrometheusSeries(`onced_warning{kind="backups_fail"}`) == 0 })
		for name, p := range o.nodePods() {
			if p.UID != before[name].UID {
				o.Errorf("pod %s was replaced while the volumes were enlarged", name)
			}
		}
		o.run(change+"1h", "deploy/rollout.sh onced")
	})
}

// rollOutWithOneDiskNearlyFull: the disruption budget counts a node that is nearly full, and onced does not.
func rollOutWithOneDiskNearlyFull(o operatorShell, s *shopClient) {
	s.assertNoDowntime(o, func() {
		data := o.diskOfVolumeClaim("data-onced-2")
		o.expectAlertAfter("OncedDiskFull", func() { o.must(data.SetFreeSpace(150 << 20)) }) // it hands over if it leads
		o.expectAlertAfter("OncedCanLoseNone", func() { o.must(data.SetFreeSpace(90 << 20)) })
		o.waitForOutput(firstLineOfStatus, "the disk of onced-2 is nearly full")
		before := o.nodePods()
		out, err := o.tryRun("kubectl -n onced rollout restart statefulset/onced; PATIENCE=45 deploy/rollout.sh onced")
		if err == nil || !strings.Contains(out, "stopped onced-2") {
			o.failWithPodStatus("the rollout did not replace only the full node: %v\n%s", err, out)
		}
		for _, name := range []string{"onced-0", "onced-1"} {
			if o.nodePods()[name].UID != before[name].UID {
				o.Errorf("%s was replaced while onced-2 was low on space", name)
			}
		}
		o.must(data.SetFreeSpace(20 << 30))
		o.run("deploy/rollout.sh onced")
	})
}

// rollOutWithNoPodReady begins with pods that all run, and of which none is ready.
func rollOutWithNoPodReady(o operatorShell, s *shopClient) {
	o.run(commandsFromManual(o, "Take the nodes offline")...)
	o.waitUntil("all pods run", func() bool { n := o.nodePods(); return n["onced-1"].Running && n["onced-2"].Running })
	o.run("kubectl -n onced set env statefulset/onced ONCED_OFFLINE-", "deploy/rollout.sh onced")
	s.assertRepeatsRunNothingTwice(o)
}

// reinstallChart ends the cluster, whose folder has the join tokens of the steps before.
func reinstallChart(o operatorShell, _ *shopClient) {
	o.run(commandsFromManual(o, "Uninstall")...)
	o.run(commandsFromManual(o, "Install")...)
}
