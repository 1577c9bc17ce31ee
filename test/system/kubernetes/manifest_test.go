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

const released = "bin/released/d58780a" // 0.1.0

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

// installRelease starts nodes and gateways of 0.1.0 from its manifest.
func installRelease(t *testing.T) (operator, *shop) {
	if !long {
		t.Skip("only with ONCED_LONG=1")
	}
	o, image := newOperator(t), rig.Registry+"/onced:0.1.0"
	o.run("go run -C deploy ./image -push " + image + " $PWD/" + released + "/onced")
	return o, installManifest(o, released+"/source/scripts/kubernetes/onced.yaml", released, image)
}

func TestFromTheReleasedManifestToTheChart(t *testing.T) {
	o, s := installRelease(t)
	s.unnoticed(o, func() { o.run(commands(t, "From the manifest of 0.1.0")...) })
	allRun(o, o.env["IMAGE"])
	s.repeatAll(o)

	// From here on it is an installation of the chart like any other.
	o.run(commands(t, "Call from another namespace")...)
	if errs := openShop(o, s.ledger, "shop").place(s.sent()[0]); len(errs) > retries {
		t.Error(errs)
	}
	upgrade(o, s)
}

func TestTheManifestAppliesOverTheReleasedOne(t *testing.T) {
	o, s := installRelease(t)
	s.unnoticed(o, func() {
		o.run("deploy/image.sh $IMAGE", `sed "s|onced:dev|$IMAGE|" deploy/kubernetes/onced.yaml | kubectl -n onced apply -f -`, "deploy/rollout.sh onced")
	})
	allRun(o, o.env["IMAGE"])
	s.repeatAll(o)
}

func TestTheHeadOfTheManifest(t *testing.T) {
	if !long {
		t.Skip("only with ONCED_LONG=1")
	}
	o := newOperator(t)
	o.run("deploy/image.sh $IMAGE")
	installManifest(o, "deploy/kubernetes/onced.yaml", "bin", o.env["IMAGE"]).eachRanOnce(o)
}
