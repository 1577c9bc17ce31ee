//go:build linux

package e2e

import (
	"crypto/tls"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/test/system/kubernetes/rig"
)

// TestChartSurvivesTheRunbooks installs the chart, and takes it through the runbooks. Each step leaves three
// healthy nodes, so -run TestChartSurvivesTheRunbooks/NAME runs any one of them. Only "data volumes lost" needs
// another before it, which leaves a backup that has the API tokens: "backup volume outgrown".
func TestChartSurvivesTheRunbooks(t *testing.T) {
	o := newOperatorShell(t)
	installChart(o)
	l := startLedger(o)
	o.run(commandsFromManual(t, "Call from another namespace")...)
	s := connectToShop(o, l, "shop")
	if isLongRun {
		startMonitoring(o)
	}

	for _, step := range []struct {
		name   string
		always bool
		run    func(operatorShell, *shopClient)
	}{
		{"quota", false, checkQuotaAlertAndDashboard},
		{"upgrade", false, upgradeChart},
		{"upgrade while a pod is down", false, upgradeWhileAPodIsDown},
		{"rollout beside a full node", false, rollOutWithOneDiskNearlyFull},
		{"rollout of a repair", false, rollOutWithNoPodReady},
		{"pods vanish", false, killPodsOneByOne},
		{"drained machine", false, drainMachines},
		{"lost volume", true, loseVolumeAndReplaceNode},
		{"rollout of the service", false, checkServiceRolloutKeepsRequests},
		{"renewed certificates", false, renewCertificates},
		{"five nodes and back", false, scaleToFiveAndBack},
		{"backup volume outgrown", false, fillAndEnlargeBackupVolume},
		{"dead machine", false, loseMachineAndReplaceNode},
		{"lost majority", false, loseMajorityAndRecover},
		{"two snapshots", false, revertTwoVolumesAndRecover},
		{"three snapshots", false, revertAllVolumesAndRecover},
		{"data volumes lost", false, loseDataVolumesAndRestore},
		{"all volumes lost", false, loseAllVolumesAndRestoreUpload},
		{"archive", false, loseAllVolumesAndRestoreArchive},
		{"encryption", false, encryptAndRotate},
		{"from nothing", false, reinstallChart}, // last, because the shop does not know the new cluster
	} {
		if isLongRun || step.always {
			o.runSubtestOrStop(step.name, func(o operatorShell) {
				step.run(o, s)
				o.waitUntilEvictionIsAllowed(3)
				if isLongRun {
					assertAlertRulesEvaluate(o)
				}
			})
		}
	}
}

func installChart(o operatorShell) {
	block := commandsFromManual(o, "Install")[0]
	if n := strings.Count(block, "\n") + 1; n != 5 {
		o.Errorf("the install in the manual takes %d commands, want 5", n)
	}
	o.run(block)
	o.waitUntilEvictionIsAllowed(3)

	machines := map[string]bool{}
	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	for name, p := range o.nodePods() {
		machines[p.Machine] = true
		res, err := client.Get("https://" + p.IP + ":4747/v1/cluster")
		if err != nil || res.StatusCode != http.StatusUnauthorized {
			o.Fatalf("GET /v1/cluster on %s without an API token = %v, %v, want 401", name, res, err)
		}
		res.Body.Close()
	}
	if len(machines) != 3 {
		o.Errorf("the nodes are on the machines %v, want three different ones", machines)
	}

	o.run("helm upgrade onced deploy/chart -n onced --reuse-values --set networkPolicy.enabled=true " +
		"--set-json 'networkPolicy.callers=[{\"namespaceSelector\":{}}]'")
}

func assertAllPodsRunImage(o operatorShell, image string) {
	o.Helper()
	for name, p := range o.nodePods() {
		if p.Image != image || !p.Ready {
			o.Errorf("pod %s = %+v, want it ready with the image %s", name, p, image)
		}
	}
}

func upgradeChart(o operatorShell, s *shopClient) {
	o.env["IMAGE"] = rig.Registry + "/onced:2"
	s.assertNoDowntime(o, func() { o.run(commandsFromManual(o, "Upgrade")...) })
	assertAllPodsRunImage(o, o.env["IMAGE"])
}

func upgradeWhileAPodIsDown(o operatorShell, s *shopClient) {
	o.env["IMAGE"] = rig.Registry + "/onced:3"
	s.assertNoDowntime(o, func() {
		before := o.nodePods()
		// No machine is free for onced-1, but there is room for the others to come back.
		o.run(fmt.Sprintf("kubectl cordon $(kubectl get nodes -o name | grep -v -e %s -e %s)",
			before["onced-0"].Machine, before["onced-2"].Machine),
			"kubectl -n onced delete pod onced-1")
		out, err := o.tryRun("export PATIENCE=15\n" + commandsFromManual(o, "Upgrade")[0])
		if err == nil || !strings.Contains(out, "gave up waiting for onced-1") {
			o.failWithPodStatus("the rollout did not wait: %v\n%s", err, out)
		}
		for _, name := range []string{"onced-0", "onced-2"} {
			if o.nodePods()[name].UID != before[name].UID {
				o.Errorf("%s was replaced while onced-1 was down", name)
			}
		}
		o.run("kubectl uncordon $(kubectl get nodes -o name)", "deploy/rollout.sh onced")
	})
	assertAllPodsRunImage(o, o.env["IMAGE"])
}

// drainMachines drains those of two nodes and of a gateway, all at once.
func drainMachines(o operatorShell, s *shopClient) {
	drained := map[string]bool{o.nodePods()["onced-0"].Machine: true, o.nodePods()["onced-1"].Machine: true}
	for _, p := range o.cluster.Pods("shop", "shop") {
		drained[p.Machine] = true
		break
	}
	script := ""
	for machine := range drained {
		script += fmt.Sprintf("MACHINE=%s\n%s &\n", machine, commandsFromManual(o, "Drain a machine")[0])
	}
	s.assertNoDowntime(o, func() {
		o.run(script + "for job in $(jobs -p); do wait $job; done")
		o.waitUntilEvictionIsAllowed(3)
	})
	for name, p := range o.nodePods() {
		if drained[p.Machine] {
			o.Errorf("%s is still on the drained machine %s", name, p.Machine)
		}
	}
	o.run("kubectl uncordon $(kubectl get nodes -o name)")
}

// emptyDataVolumesAndAwaitRestart takes the data of pods away without a warning, and waits until they have
// started again on empty volumes.
func emptyDataVolumesAndAwaitRestart(o operatorShell, pods ...string) {
	o.Helper()
	before := o.nodePods()
	o.run("kubectl -n onced delete pvc --wait=false data-"+strings.Join(pods, " data-"),
		"kubectl -n onced delete pod --grace-period=0 --force "+strings.Join(pods, " "))
	for _, name := range pods {
		o.waitUntil(name+" starts again", func() bool { p := o.nodePods()[name]; return p.UID != before[name].UID && p.Starts > 0 })
	}
}

func loseVolumeAndReplaceNode(o operatorShell, s *shopClient) {
	s.assertNoDowntime(o, func() {
		emptyDataVolumesAndAwaitRestart(o, "onced-2")
		o.waitUntil("onced-2 refuses to start", func() bool { return o.nodePods()["onced-2"].ExitCode == 78 })
		o.run("kubectl -n onced logs onced-2 | grep 'onced node remove onced-2'")
		o.runWithClusterAccess(commandsFromManual(o, "A lost volume")...)
	})
}

// checkServiceRolloutKeepsRequests holds a request in the service until its pod is being stopped.
func checkServiceRolloutKeepsRequests(o operatorShell, s *shopClient) {
	stopPodsDuring := func(order string) error {
		s.effectLedger.mu.Lock()
		s.hold = make(chan struct{})
		s.effectLedger.mu.Unlock()
		response := make(chan error, 1)
		go func() { response <- s.send(order) }()
		o.waitUntil("the service has the request", func() bool { return s.effectCount(order) == 1 })
		old := o.run("kubectl -n shop get pods -o name")
		o.run("kubectl -n shop delete --wait=false " + strings.Join(strings.Fields(old), " "))
		for pod := range strings.FieldsSeq(old) {
			o.waitUntil("the gateway is stopping", func() bool {
				out, _ := o.tryRun("kubectl -n shop logs -c gateway " + pod)
				return strings.Contains(out, "stopping") || strings.Contains(out, "not found")
			})
		}
		close(s.hold)
		defer o.run("kubectl -n shop wait --for=delete --timeout=5m "+strings.Join(strings.Fields(old), " "), "kubectl -n shop rollout status deployment/shop")
		return <-response
	}
	if err := stopPodsDuring("held-with-a-sidecar"); err != nil {
		o.Errorf("the request was cut off: %v", err)
	}
	o.waitUntil("the shop is back", func() bool { return s.send("held-with-a-sidecar") == nil })
	s.assertNoDowntime(o, func() {
		o.run("kubectl -n shop rollout restart deployment/shop", "kubectl -n shop rollout status deployment/shop")
	})
	if out := o.run("kubectl -n onced exec onced-0 -- onced uncertain -o json"); strings.Contains(out, `"key"`) {
		o.Errorf("the rollout of the service left uncertain keys: %s", out)
	}

	// The control: as an ordinary container, the service is stopped under the request.
	o.run(`kubectl -n shop get deployment shop -o json | `+
		`jq '.spec.template.spec |= `+
		`(.containers += [.initContainers[0] | del(.restartPolicy)] | del(.initContainers))' | kubectl replace -f -`,
		"kubectl -n shop rollout status deployment/shop")
	o.waitUntil("the old pods are gone", func() bool { return len(o.cluster.Pods("shop", "shop")) == 2 })
	if err := stopPodsDuring("held-without-a-sidecar"); err == nil {
		o.Error("a held request succeeded although the service is no sidecar, want it cut off")
	}
	o.run("kubectl -n shop rollout undo deployment/shop", "kubectl -n shop rollout status deployment/shop")
	o.waitUntil("the old pods are gone", func() bool { return len(o.cluster.Pods("shop", "shop")) == 2 })
}

func renewCertificates(o operatorShell, s *shopClient) {
	serial := func(p rig.PodState) string {
		conn, err := tls.Dial("tcp", p.IP+":4747", &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			o.Fatal(err)
		}
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	pods, old := o.nodePods(), map[string]string{}
	for name, p := range pods {
		old[name] = serial(p)
	}
	s.assertNoDowntime(o, func() {
		o.run(commandsFromManual(o, "Renew the certificates")...)
		for name, p := range pods {
			o.waitUntil(name+" shows a new certificate", func() bool { return serial(p) != old[name] })
		}
	})
	if !maps.EqualFunc(pods, o.nodePods(), func(a, b rig.PodState) bool { return a.UID == b.UID && a.Starts == b.Starts }) {
		o.Errorf("renewing the certificates restarted a node: pods were %v, and are %v", pods, o.nodePods())
	}
}

func scaleToFiveAndBack(o operatorShell, s *shopClient) {
	blocks := commandsFromManual(o, "From three nodes to five")
	s.assertNoDowntime(o, func() {
		o.runWithClusterAccess(blocks[0])
		o.waitUntilEvictionIsAllowed(5)
		o.runWithClusterAccess(blocks[1], "bin/onced node ls | grep '3 of 3 votes'")
	})
}

const (
	recoverSection = "Recover from the volume that is left"
	restoreSection = "Or restore a backup"
)

// rebuildCluster runs the runbook for a lost majority, with the blocks that make the new cluster.
func rebuildCluster(o operatorShell, s *shopClient, blocks ...string) {
	again := commandsFromManual(o, "Then start again")
	o.run(commandsFromManual(o, "Take the nodes offline")...)
	for _, block := range blocks {
		o.run(block)
	}
	o.run(again[0])
	o.run(again[1], again[2])
	o.writeFile("ran.csv", s.effectsAsCSV())
	o.run(again[1], strings.ReplaceAll(again[3], "payments", "default")) // the shop's namespace
}

func loseMajorityAndRecover(o operatorShell, s *shopClient) {
	s.runUnderTraffic(o, func() {
		emptyDataVolumesAndAwaitRestart(o, "onced-1", "onced-2")
		o.waitUntil("onced-0 is not ready", func() bool { return !o.nodePods()["onced-0"].Ready })
		if errs := s.sendWithRetries(s.sentOrders()[0]); len(errs) > maxRetries {
			o.Errorf("repeating an old order without a majority: got %v, want a replay", errs)
		}
		o.waitForOutput("kubectl -n onced exec onced-0 -- onced status", "onced recover")
		o.waitForOutput("kubectl -n onced exec onced-0 -- onced node remove onced-1", "onced recover")
		rebuildCluster(o, s, commandsFromManual(o, recoverSection)...)
	})
	s.assertRepeatsRunNothingTwice(o)
}

func loseAllVolumesAndRestoreUpload(o operatorShell, s *shopClient) {
	o.writeFile("upload.yaml", fmt.Sprintf("backups: {upload: {enabled: true, image: %q, command: [/shop, upload]}}", serviceImage))
	o.run(commandsFromManual(o, "Upload backups")...)
	s.effectLedger.mu.Lock()
	o.writeFile("uploaded", string(s.backup))
	s.effectLedger.mu.Unlock()
	o.env["BACKUP"] = "uploaded"

	forgotten := s.newOrderKey()
	if errs := s.sendWithRetries(forgotten); len(errs) > maxRetries {
		o.Fatalf("all tries of an order after the backup failed: %v", errs)
	}

	s.runUnderTraffic(o, func() {
		o.run("kubectl -n onced delete pvc --wait=false backups-onced-0 backups-onced-1 backups-onced-2")
		emptyDataVolumesAndAwaitRestart(o, "onced-0", "onced-1", "onced-2")
		o.waitUntil("the pods say what they wait for", func() bool {
			out, _ := o.tryRun("kubectl -n onced logs onced-0")
			return strings.Contains(out, "waits for an operator")
		})

		o.waitUntil("callers are turned away", func() bool { return s.send(s.newOrderKey()) != nil })
		if s.send(forgotten) == nil {
			o.Error("pods with empty volumes served an old order, want it refused")
		}
		for name, p := range o.nodePods() {
			if p.Starts != 1 || !p.Running || p.Ready {
				o.Errorf("pod %s on an empty volume = %+v, want it started once, running and not ready", name, p)
			}
		}

		page := commandsFromManual(o, restoreSection)
		rebuildCluster(o, s, page[1], page[3])
	})
	s.assertRepeatsRunNothingTwice(o)
}
