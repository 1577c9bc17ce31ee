//go:build linux

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/test/system/kubernetes/rig"
)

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
	o.run("kubectl create namespace onced", `kubectl() { command kubectl -n onced "$@"; }`, "PATH=$PWD/"+bin+":$PATH", head)
	o.waitUntilEvictionIsAllowed(3)
	l := startLedger(o)
	o.run(`token=$(kubectl -n onced exec onced-0 -- onced token add old-shop --role write -n default -o json | jq -r .secret)
kubectl -n onced create secret generic onced --from-file=onced-cluster/admin/ca.crt --from-literal=token=$token
sed -e "s|ONCED_IMAGE|` + image + `|; s|SERVICE_IMAGE|$SERVICE_IMAGE|; s|.onced.svc||g; /ONCED_LINEAGE/d" deploy/examples/service-with-gateway.yaml | kubectl -n onced apply -f -
kubectl -n onced rollout status deployment/shop`)
	return connectToShop(o, l, "onced")
}

// pushReleaseImage pushes the image of the newest release, and returns its folder in the repository.
func pushReleaseImage(t *testing.T) (o operatorShell, image, released string) {
	if !isLongRun {
		t.Skip("only with ONCED_LONG=1")
	}
	o, image = newOperatorShell(t), rig.Registry+"/onced:released"
	released = "bin/released/" + filepath.Base(filepath.Dir(nodetest.ReleasedOnced(t, "newest")))
	o.run("go run -C deploy ./image -push " + image + " $PWD/" + released + "/onced")
	return o, image, released
}

// installReleaseAndShop starts nodes and gateways of the newest release from its manifest.
func installReleaseAndShop(t *testing.T) (operatorShell, *shopClient) {
	o, image, released := pushReleaseImage(t)
	return o, installManifestAndShop(o, released+"/source/deploy/kubernetes/onced.yaml", released, image)
}

func TestTheReleasedChartUpgradesInPlace(t *testing.T) {
	o, image, released := pushReleaseImage(t)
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
	o, s := installReleaseAndShop(t)
	s.assertNoDowntime(o, func() { o.run(commandsFromManual(t, "From the manifest")...) })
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
	o, s := installReleaseAndShop(t)
	s.assertNoDowntime(o, func() {
		o.run("deploy/image.sh $IMAGE",
			`sed "s|onced:dev|$IMAGE|" deploy/kubernetes/onced.yaml | kubectl -n onced apply -f -`,
			"deploy/rollout.sh onced")
	})
	assertAllPodsRunImage(o, o.env["IMAGE"])
	s.assertRepeatsRunNothingTwice(o)
}

func TestCommandsInManifestHeaderInstallACluster(t *testing.T) {
	if !isLongRun {
		t.Skip("only with ONCED_LONG=1")
	}
	o := newOperatorShell(t)
	o.run("deploy/image.sh $IMAGE")
	installManifestAndShop(o, "deploy/kubernetes/onced.yaml", "bin", o.env["IMAGE"]).assertEachRanOnce(o)
}
