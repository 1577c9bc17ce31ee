package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/onced/onced/internal/nodetest"
)

const manifest = "../../deploy/kubernetes/onced.yaml"

// pods is what deploy/kubernetes makes, without Kubernetes: each pod is a network
// namespace that has another address whenever it starts, and /etc/hosts is the DNS.
type pods struct {
	t         *testing.T
	dir       string
	namespace string // begin of their names
	env       []string
	address   [3]int // the last number of each
	proc      [3]*nodetest.Process
}

const (
	podSwitch  = "switch"
	podCallers = "callers"
)

func newPods(t *testing.T) *pods {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root may make network namespaces")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skipf("no program ip, which makes network namespaces: %v", err)
	}
	// Others remove what begins so if the process of that number has ended.
	p := &pods{t: t, dir: t.TempDir(), namespace: fmt.Sprintf("onced-%d-", os.Getpid()), address: [3]int{11, 21, 31}}
	t.Cleanup(p.remove)
	p.ip("netns", "add", p.namespace+podSwitch)
	p.ip("-n", p.namespace+podSwitch, "link", "add", "br0", "type", "bridge")
	p.ip("-n", p.namespace+podSwitch, "link", "set", "br0", "up")
	for i, name := range []string{"0", "1", "2", podCallers} {
		ns := p.namespace + name
		p.ip("netns", "add", ns)
		p.ip("-n", ns, "link", "set", "lo", "up")
		p.ip("link", "add", "p"+name, "netns", p.namespace+podSwitch, "type", "veth", "peer", "name", "eth0", "netns", ns)
		p.ip("-n", p.namespace+podSwitch, "link", "set", "p"+name, "master", "br0", "up")
		p.ip("-n", ns, "link", "set", "eth0", "up")
		if i == 3 {
			p.ip("-n", ns, "address", "add", "10.98.0.1/24", "dev", "eth0")
		} else {
			p.readdress(i)
		}
	}
	p.names()
	return p
}

func (p *pods) ip(args ...string) {
	p.t.Helper()
	if _, err := command(20*time.Second, nil, append([]string{"ip"}, args...)...); err != nil {
		p.t.Fatal(err)
	}
}

func (p *pods) remove() {
	for _, name := range []string{"0", "1", "2", podCallers, podSwitch} {
		if proc := strings.Index("012", name); proc >= 0 && p.proc[proc] != nil {
			p.proc[proc].Kill()
		}
		_, _ = command(20*time.Second, nil, "ip", "netns", "delete", p.namespace+name)
		_ = os.RemoveAll(filepath.Join("/etc/netns", p.namespace+name))
	}
}

// readdress gives a pod the address that it has now, and no other.
func (p *pods) readdress(i int) {
	p.t.Helper()
	ns := p.namespace + fmt.Sprint(i)
	p.ip("-n", ns, "address", "flush", "dev", "eth0")
	p.ip("-n", ns, "address", "add", fmt.Sprintf("10.98.0.%d/24", p.address[i]), "dev", "eth0")
}

// names tells everybody where the pods are. The file is written in its place: that is
// what the namespaces see.
func (p *pods) names() {
	p.t.Helper()
	hosts := "127.0.0.1 localhost\n"
	for i, last := range p.address {
		hosts += fmt.Sprintf("10.98.0.%d onced-%d.onced-nodes\n", last, i)
	}
	for _, name := range []string{"0", "1", "2", podCallers} {
		dir := filepath.Join("/etc/netns", p.namespace+name)
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "hosts"), []byte(hosts), 0o644)); err != nil {
			p.t.Fatal(err)
		}
	}
}

// container gives the environment of the container in the manifest.
func (p *pods) container() (env []string) {
	p.t.Helper()
	b, err := os.ReadFile(manifest)
	if err != nil {
		p.t.Fatal(err)
	}
	type object struct {
		Kind string
		Spec struct {
			Template struct {
				Spec struct {
					Containers []struct {
						Env []struct{ Name, Value string }
					}
				}
			}
		}
	}
	for documents := yaml.NewDecoder(bytes.NewReader(b)); ; {
		var o object
		if err := documents.Decode(&o); errors.Is(err, io.EOF) {
			return env
		} else if err != nil {
			p.t.Fatal(err)
		}
		if o.Kind != "StatefulSet" {
			continue
		}
		for _, v := range o.Spec.Template.Spec.Containers[0].Env {
			if v.Value != "" {
				env = append(env, v.Name+"="+v.Value)
			}
		}
	}
}

// secrets does what the head of the manifest says; a Secret is a folder.
func (p *pods) secrets() {
	p.t.Helper()
	b, err := os.ReadFile(manifest)
	if err != nil {
		p.t.Fatal(err)
	}
	first, _, _ := strings.Cut(string(b), "\n#\n# Callers")
	var typed string
	for _, m := range regexp.MustCompile(`(?m)^#   (.*)$`).FindAllStringSubmatch(first, -1) {
		typed += m[1] + "\n"
	}
	cmd := exec.Command("bash", "-e", "-c", `kubectl() {
	[ "$1 $2" = "create secret" ] || return 0
	mkdir -p "secrets/$4"
	for from in "${@:5}"; do find "${from#--from-file=}" -maxdepth 1 -type f -exec cp {} "secrets/$4" \;; done
}
`+typed)
	cmd.Dir = p.dir
	cmd.Env = []string{"PATH=" + filepath.Dir(nodetest.Onced(p.t)) + ":" + os.Getenv("PATH")}
	if out, err := cmd.CombinedOutput(); err != nil {
		p.t.Fatalf("%v: %s%s", err, typed, out)
	}
}

// start starts the container of a pod, with its volumes where they are here.
func (p *pods) start(i int) {
	p.t.Helper()
	here := strings.NewReplacer("$(POD_NAME)", fmt.Sprintf("onced-%d", i), "/etc/onced/", p.dir+"/secrets/", "/var/lib/onced/", fmt.Sprintf("%s/volume-%d/", p.dir, i))
	args := []string{"netns", "exec", p.namespace + fmt.Sprint(i), "env"}
	for _, v := range p.env {
		args = append(args, here.Replace(v))
	}
	p.proc[i] = nodetest.StartProgram(p.t, "ip", append(args, nodetest.Onced(p.t), "server")...)
}

// Each pod in turn is gone from one moment to the next, and comes back with another
// address under its name. Callers, who know the names, settle on.
func TestAddressesChangeUnderTheirNames(t *testing.T) {
	nodetest.OnlyLong(t, "TestNodeMoves")
	t.Parallel()
	p := newPods(t)
	p.secrets()
	p.env = p.container()
	for i := range p.proc {
		p.start(i)
	}
	call := func(script string) *nodetest.Process {
		t.Helper()
		return nodetest.StartProgram(t, "ip", "netns", "exec", p.namespace+podCallers, "bash", "-c",
			`. "$0/onced-cluster/admin/env.sh"; PATH=$1:$PATH; `+script, p.dir, filepath.Dir(nodetest.Onced(t)))
	}
	call("onced bootstrap")
	for _, proc := range p.proc {
		proc.Says("cluster onced-0,onced-1,onced-2 ready")
	}
	callers := call(`for ((i = 0; ; i++)); do onced reserve "write-$(printf %06d $i)" --timeout 2s >/dev/null && echo $i; done`)
	written := func() int { return strings.Count(callers.Stdout.String(), "\n") }
	goesOn := func(when string) {
		t.Helper()
		enough := written() + 1
		nodetest.Eventually(t, "callers go on "+when, func() bool { return written() > enough })
	}
	for i := range p.proc {
		link := []string{"-n", p.namespace + podSwitch, "link", "set", fmt.Sprintf("p%d", i)}
		p.ip(append(link, "down")...)
		p.proc[i].Kill()
		p.address[i]++
		p.readdress(i)
		p.names()
		goesOn(fmt.Sprintf("while onced-%d is away", i))
		p.ip(append(link, "up")...)
		p.start(i)
		p.proc[i].Says("cluster onced-0,onced-1,onced-2 ready")
		all := call("until onced node ls | grep '3 of 3 votes'; do sleep 0.1; done; onced check ready")
		if code := all.Exit(); code != 0 {
			t.Errorf("after onced-%d: exit %d: %s%s", i, code, all.Stdout.String(), all.Stderr.String())
		}
	}
	goesOn("at the end")
	if said := callers.Stderr.String(); said != "" {
		t.Errorf("callers were refused: %s", said)
	}
}
