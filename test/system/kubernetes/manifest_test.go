//go:build linux

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/onced/onced/test/system/kubernetes/rig"
)

var releaseDirs = map[string]string{"0.1.0": "bin/released/d58780a", "0.2.0": "bin/released/5d8e1df"}

// installManifestAndShop types the first commands in the head of a manifest, with the onced in
// the folder bin, and starts the shop beside it.
func installManifestAndShop(o operatorShell, manifest, bin, image string) *shopClient {
	o.Helper()
	text, err := os.ReadFile(filepath.Join(repositoryRoot, manifest))
	if err != nil {
		o.Fatal(err)
	}
	o.writeFile("onced.yaml", strings.ReplaceAll(string(text), "onced:dev", image))
	head := strings.ReplaceAll(regexp.MustCompile(`(?m)(^#   .*\n)+`).FindString(string(text)), "#   ", "")
	head = strings.ReplaceAll(head, "kubectl exec onced-0 -- onced node ls\n", "") // 0.1.0 does not wait before it
	o.run("kubectl create namespace onced", `kubectl() { command kubectl -n onced "$@"; }`, "PATH=$PWD/"+bin+":$PATH", head)
	o.waitUntilEvictionIsAllowed(3)
	l := startLedger(o)
	o.run(`token=$(kubectl -n onced exec onced-0 -- onced token add old-shop --role write -n default -o json | jq -r .secret)
kubectl -n onced create secret generic onced --from-file=onced-cluster/admin/ca.crt --from-literal=token=$token
sed -e "s|ONCED_IMAGE|` + image + `|; s|SERVICE_IMAGE|$SERVICE_IMAGE|; s|.onced.svc||g; /ONCED_LINEAGE/d" deploy/examples/service-with-gateway.yaml | kubectl -n onced apply -f -
kubectl -n onced rollout status deployment/shop`)
	return connectToShop(o, l, "onced")
}

// pushReleaseImage pushes the image of a release.
func pushReleaseImage(t *testing.T, version string) (o operatorShell, image string) {
	if !isLongRun {
		t.Skip("only with ONCED_LONG=1")
	}
	o, image = newOperatorShell(t), rig.Registry+"/onced:"+version
	o.run("go run -C deploy ./image -push " + image + " $PWD/" + releaseDirs[version] + "/onced")
	return o, image
}

// installReleaseAndShop starts nodes and gateways of a release from its manifest.
func installReleaseAndShop(t *testing.T, version string) (operatorShell, *shopClient) {
	o, image := pushReleaseImage(t, version)
	return o, installManifestAndShop(o, releaseDirs[version]+"/source/scripts/kubernetes/onced.yaml", releaseDirs[version], image)
}

func TestTheReleasedChartUpgradesInPlace(t *testing.T) {
	o, image := pushReleaseImage(t, "0.2.0")
	released := releaseDirs["0.2.0"]
	o.env["IMAGE"] = image
	useRelease := strings.NewReplacer(
		"deploy/image.sh $IMAGE", "", "bin/onced", released+"/onced", "deploy/chart", released+"/source/deploy/chart")
	o.run(useRelease.Replace(commandsFromManual(t, "Install")[0]))
	o.waitUntilEvictionIsAllowed(3)
	l := startLedger(o)
	o.run(commandsFromManual(t, "Call from another namespace")...)
	s := connectToShop(o, l, "shop")
	upgradeChart(o, s)
	s.assertRepeatsRunNothingTwice(o)
}

func TestReleasedManifestMigratesToTheChart(t *testing.T) {
	o, s := installReleaseAndShop(t, "0.1.0")
	s.assertNoDowntime(o, func() { o.run(commandsFromManual(t, "From the manifest of 0.1.0")...) })
	assertAllPodsRunImage(o, o.env["IMAGE"])
	s.assertRepeatsRunNothingTwice(o)

	// From here on it is an installation of the chart like any other.
	o.run(commandsFromManual(t, "Call from another namespace")...)
	if errs := connectToShop(o, s.effectLedger, "shop").sendWithRetries(s.sentOrders()[0]); len(errs) > maxRetries {
		t.Errorf("all tries to repeat an old order from another namespace failed: %v", errs)
	}
	upgradeChart(o, s)
}

func TestTheManifestAppliesOverTheReleasedOne(t *testing.T) {
	for version := range releaseDirs {
		t.Run(version, func(t *testing.T) {
			o, s := installReleaseAndShop(t, version)
			s.assertNoDowntime(o, func() {
				o.run("deploy/image.sh $IMAGE",
					`sed "s|onced:dev|$IMAGE|" deploy/kubernetes/onced.yaml | kubectl -n onced apply -f -`,
					"deploy/rollout.sh onced")
			})
			assertAllPodsRunImage(o, o.env["IMAGE"])
			s.assertRepeatsRunNothingTwice(o)
		})
	}
}

func TestCommandsInManifestHeaderInstallACluster(t *testing.T) {
	if !isLongRun {
		t.Skip("only with ONCED_LONG=1")
	}
	o := newOperatorShell(t)
	o.run("deploy/image.sh $IMAGE")
	installManifestAndShop(o, "deploy/kubernetes/onced.yaml", "bin", o.env["IMAGE"]).assertEachRanOnce(o)
}
