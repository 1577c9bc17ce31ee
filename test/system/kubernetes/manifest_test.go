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

var releases = map[string]string{"0.1.0": "bin/released/d58780a", "0.2.0": "bin/released/5d8e1df"}

// installManifest types the first commands in the head of a manifest, with the onced in
// the folder bin, and starts the shop beside it.
func installManifest(o operator, manifest, bin, image string) *shop {
	o.Helper()
	text, err := os.ReadFile(filepath.Join(repository, manifest))
	if err != nil {
		o.Fatal(err)
	}
	o.write("onced.yaml", strings.ReplaceAll(string(text), "onced:dev", image))
	head := strings.ReplaceAll(regexp.MustCompile(`(?m)(^#   .*\n)+`).FindString(string(text)), "#   ", "")
	head = strings.ReplaceAll(head, "kubectl exec onced-0 -- onced node ls\n", "") // 0.1.0 does not wait before it
	o.run("kubectl create namespace onced", `kubectl() { command kubectl -n onced "$@"; }`, "PATH=$PWD/"+bin+":$PATH", head)
	o.untilHealthy(3)
	l := startLedger(o)
	o.run(`token=$(kubectl -n onced exec onced-0 -- onced token add old-shop --role write -n default -o json | jq -r .secret)
kubectl -n onced create secret generic onced --from-file=onced-cluster/admin/ca.crt --from-literal=token=$token
sed -e "s|ONCED_IMAGE|` + image + `|; s|SERVICE_IMAGE|$SERVICE_IMAGE|; s|.onced.svc||g; /ONCED_LINEAGE/d" deploy/examples/service-with-gateway.yaml | kubectl -n onced apply -f -
kubectl -n onced rollout status deployment/shop`)
	return openShop(o, l, "onced")
}

// pushRelease pushes the image of a release.
func pushRelease(t *testing.T, version string) (o operator, image string) {
	if !long {
		t.Skip("only with ONCED_LONG=1")
	}
	o, image = newOperator(t), rig.Registry+"/onced:"+version
	o.run("go run -C deploy ./image -push " + image + " $PWD/" + releases[version] + "/onced")
	return o, image
}

// installRelease starts nodes and gateways of a release from its manifest.
func installRelease(t *testing.T, version string) (operator, *shop) {
	o, image := pushRelease(t, version)
	return o, installManifest(o, releases[version]+"/source/scripts/kubernetes/onced.yaml", releases[version], image)
}

func TestTheReleasedChartUpgradesInPlace(t *testing.T) {
	o, image := pushRelease(t, "0.2.0")
	released := releases["0.2.0"]
	o.env["IMAGE"] = image
	useRelease := strings.NewReplacer(
		"deploy/image.sh $IMAGE", "", "bin/onced", released+"/onced", "deploy/chart", released+"/source/deploy/chart")
	o.run(useRelease.Replace(commands(t, "Install")[0]))
	o.untilHealthy(3)
	l := startLedger(o)
	o.run(commands(t, "Call from another namespace")...)
	s := openShop(o, l, "shop")
	upgrade(o, s)
	s.repeatAll(o)
}

func TestFromTheReleasedManifestToTheChart(t *testing.T) {
	o, s := installRelease(t, "0.1.0")
	s.unnoticed(o, func() { o.run(commands(t, "From the manifest of 0.1.0")...) })
	allRun(o, o.env["IMAGE"])
	s.repeatAll(o)

	// From here on it is an installation of the chart like any other.
	o.run(commands(t, "Call from another namespace")...)
	if errs := openShop(o, s.ledger, "shop").place(s.sent()[0]); len(errs) > retries {
		t.Errorf("all tries to repeat an old order from another namespace failed: %v", errs)
	}
	upgrade(o, s)
}

func TestTheManifestAppliesOverTheReleasedOne(t *testing.T) {
	for version := range releases {
		t.Run(version, func(t *testing.T) {
			o, s := installRelease(t, version)
			s.unnoticed(o, func() {
				o.run("deploy/image.sh $IMAGE",
					`sed "s|onced:dev|$IMAGE|" deploy/kubernetes/onced.yaml | kubectl -n onced apply -f -`,
					"deploy/rollout.sh onced")
			})
			allRun(o, o.env["IMAGE"])
			s.repeatAll(o)
		})
	}
}

func TestTheHeadOfTheManifest(t *testing.T) {
	if !long {
		t.Skip("only with ONCED_LONG=1")
	}
	o := newOperator(t)
	o.run("deploy/image.sh $IMAGE")
	installManifest(o, "deploy/kubernetes/onced.yaml", "bin", o.env["IMAGE"]).eachRanOnce(o)
}
