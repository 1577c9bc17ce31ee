//go:build linux

// Package e2e runs the commands of docs/run/kubernetes.md and docs/repair/kubernetes.md on the rig.
// Start it with deploy/test.sh.
package e2e

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/test/system/kubernetes/rig"
)

// stepTimeout is how long any one step may take, on a very busy machine.
const stepTimeout = 10 * time.Minute

const (
	serviceImage = rig.Registry + "/shop:1"
	machineCount = 6
)

var isLongRun = os.Getenv("ONCED_LONG") == "1"

func TestMain(m *testing.M) {
	if os.Args[0] == "/shop" {
		os.Exit(shopMain(os.Args[1:]))
	}
	rig.Isolate()
	os.Exit(m.Run())
}

var repositoryRoot, _ = filepath.Abs("../../..")

// sharedCluster is the one control plane of all tests.
var sharedCluster = sync.OnceValues(func() (*rig.Cluster, error) {
	c, err := rig.Start(machineCount, filepath.Join(repositoryRoot, "bin/kubernetes-logs"))
	if err != nil {
		return nil, err
	}
	return c, rig.PushSelfAsImage(serviceImage, "shop")
})

// operatorShell types commands in a folder that looks like a clone.
type operatorShell struct {
	*testing.T
	cluster *rig.Cluster
	dir     string
	env     map[string]string
}

func newOperatorShell(t *testing.T) operatorShell {
	t.Helper()
	c, err := sharedCluster()
	if err != nil {
		t.Fatal(err)
	}
	o := operatorShell{t, c, filepath.Join(c.Dir, t.Name()), map[string]string{
		"IMAGE": rig.Registry + "/onced:1", "SERVICE_IMAGE": serviceImage, "GOPROXY": "off",
	}}
	err = os.MkdirAll(o.dir, 0o700)
	for _, name := range []string{"bin", "deploy", "scripts"} {
		err = errors.Join(err, os.Symlink(filepath.Join(repositoryRoot, name), filepath.Join(o.dir, name)))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if isLongRun {
			o.run("kubectl delete namespace shop onced --ignore-not-found")
		}
	})
	return o
}

// runSubtestOrStop runs a subtest. The later ones are left out if it fails, because they need a healthy cluster.
func (o operatorShell) runSubtestOrStop(name string, f func(o operatorShell)) {
	o.Helper()
	ok := o.Run(name, func(t *testing.T) {
		inner := o
		inner.T = t
		f(inner)
	})
	if !ok {
		o.FailNow()
	}
}

// tryRun runs a script, ends what it leaves in the background, and returns its output.
func (o operatorShell) tryRun(script string) (string, error) {
	out, err := os.CreateTemp(o.dir, "output-")
	if err != nil {
		return "", err
	}
	defer out.Close()
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", "trap 'kill $(jobs -p) 2>/dev/null && wait || true' EXIT\n"+script)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = o.dir, os.Environ(), out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	for name, value := range o.env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	err = cmd.Run()
	text, _ := os.ReadFile(out.Name())
	return string(text), err
}

// run runs scripts in one shell. They must succeed, and break no rule of Pod Security.
func (o operatorShell) run(scripts ...string) string {
	o.Helper()
	script, began := strings.Join(scripts, "\n"), time.Now()
	out, err := o.tryRun(script)
	if err != nil || strings.Contains(out, "violate PodSecurity") {
		o.failWithPodStatus("the script failed or violated Pod Security:\n%s\n%v:\n%s", script, err, out)
	}
	o.Logf("%s\n(%.0f s) %s", script, time.Since(began).Seconds(), out[max(0, len(out)-1500):])
	return out
}

func (o operatorShell) failWithPodStatus(format string, args ...any) {
	o.Helper()
	state, _ := o.tryRun("kubectl get pods,pvc,pdb -A -o wide; kubectl get events -A --field-selector type=Warning | tail")
	o.Fatalf(format+"\n%s\nThe logs are in bin/kubernetes-logs.", append(args, state)...)
}

func (o operatorShell) must(err error) {
	o.Helper()
	if err != nil {
		o.Fatal(err)
	}
}

func (o operatorShell) waitUntil(what string, ok func() bool) {
	o.Helper()
	for began := time.Now(); !ok(); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > stepTimeout {
			o.failWithPodStatus("timed out after %s waiting until %s", stepTimeout, what)
		}
	}
}

func (o operatorShell) writeFile(name, content string) {
	o.Helper()
	if err := os.WriteFile(filepath.Join(o.dir, name), []byte(content), 0o600); err != nil {
		o.Fatal(err)
	}
}

func (o operatorShell) nodePods() map[string]rig.PodState { return o.cluster.Pods("onced", "onced") }

// waitUntilEvictionIsAllowed waits until the budget allows an eviction among so many nodes.
func (o operatorShell) waitUntilEvictionIsAllowed(nodes int) {
	o.Helper()
	o.waitUntil("all nodes are ready", func() bool {
		pods := o.nodePods()
		for _, p := range pods {
			if !p.Ready {
				return false
			}
		}
		return len(pods) == nodes
	})
}

// kubernetesPages returns the pages about Kubernetes.
func kubernetesPages(t testing.TB) (all []manual.Page) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(repositoryRoot, "docs/*/kubernetes*.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		all = append(all, manual.Read(t, file))
	}
	return all
}

// commandsFromManual returns the sh blocks under a heading. Pages that share the heading must have the same blocks.
func commandsFromManual(t testing.TB, heading string) (blocks []string) {
	t.Helper()
	for _, page := range kubernetesPages(t) {
		if !slices.Contains(page.Headings(), heading) {
			continue
		}
		var found []string
		for _, block := range page.Section(heading).Introduction().ShellBlocks() {
			found = append(found, strings.TrimSuffix(block, "\n"))
		}
		if blocks == nil {
			blocks = found
		}
		if found != nil && !slices.Equal(found, blocks) {
			t.Fatalf("two pages have different commands under %q", heading)
		}
	}
	if len(blocks) == 0 {
		t.Fatalf("the manual has no commands under the heading %q", heading)
	}
	return blocks
}

// runWithClusterAccess runs scripts in a shell that reaches the cluster from outside.
func (o operatorShell) runWithClusterAccess(scripts ...string) string {
	o.Helper()
	return o.run(append(commandsFromManual(o, "Connect from your machine"), scripts...)...)
}
