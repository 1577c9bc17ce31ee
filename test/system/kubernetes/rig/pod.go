//go:build linux

package rig

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"
)

type podObject struct {
	Metadata metadata
	Spec     struct {
		NodeName, RestartPolicy    string
		SecurityContext            struct{ RunAsUser, RunAsGroup, FSGroup int }
		InitContainers, Containers []containerSpec
		Volumes                    []volume
	}
}

// pod is what the kubelet does for one pod.
type pod struct {
	podObject
	cluster    *Cluster
	number     int // no other pod ever has it, or its address
	ip, dir    string
	init, main []*container

	deleted, killed context.Context // killed ends after the grace period
	delete, kill    context.CancelFunc
	changed         chan struct{}
	secretsMu       sync.Mutex // the files of Secrets

	mu    sync.Mutex
	phase string
	lost  bool // its machine is dead, and reports nothing
}

func (p *pod) String() string { return p.Metadata.Namespace + "/" + p.Metadata.Name }

func (p *pod) apiPath(path string) string {
	return "/api/v1/namespaces/" + p.Metadata.Namespace + "/" + path
}

func (p *pod) netnsFile() string { return filepath.Join(p.dir, "network") }

// onPodChange starts a pod once it is scheduled, and stops it when it is deleted.
func (c *Cluster) onPodChange(o podObject, gone bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.pods[o.Metadata.UID]
	if p == nil && o.Spec.NodeName != "" && !gone && !c.deadMachines[o.Spec.NodeName] {
		p = c.newPod(o)
		c.pods[o.Metadata.UID] = p
		go p.reportStatus()
		go p.run()
	}
	switch grace := o.Metadata.DeletionGracePeriodSeconds; {
	case p == nil:
	case gone:
		delete(c.pods, o.Metadata.UID)
		p.delete()
		p.kill()
	case grace != nil:
		p.delete()
		time.AfterFunc(time.Duration(*grace)*time.Second, p.kill)
	}
}

func (c *Cluster) newPod(o podObject) *pod {
	c.podsStarted++
	p := &pod{
		podObject: o, cluster: c, number: c.podsStarted, ip: fmt.Sprintf("10.78.%d.%d", c.podsStarted/200, c.podsStarted%200+1),
		dir: filepath.Join(c.Dir, "pods", o.Metadata.UID), changed: make(chan struct{}, 1), phase: "Pending",
	}
	p.deleted, p.delete = context.WithCancel(context.Background())
	p.killed, p.kill = context.WithCancel(context.Background())
	for _, spec := range o.Spec.InitContainers {
		p.init = append(p.init, &container{containerSpec: spec, pod: p})
	}
	for _, spec := range o.Spec.Containers {
		p.main = append(p.main, &container{containerSpec: spec, pod: p})
	}
	return p
}

func (p *pod) run() {
	log := p.cluster.log
	if err := p.setUpNetwork(); err != nil {
		panic(err)
	}
	log.Printf("%s is number %d, at %s on %s", p, p.number, p.ip, p.Spec.NodeName)
	err := p.prepare()
	for ; err != nil && sleep(p.deleted, time.Second); err = p.prepare() {
		log.Printf("%s waits: %v", p, err)
	}
	if err == nil {
		p.runContainers()
	}
	<-p.deleted.Done()
	if p.isLost() {
		log.Printf("%s is lost with its machine: %v", p, p.tearDownNetwork())
		return
	}
	err = errors.Join(
		p.tearDownNetwork(),
		p.cluster.api.call("DELETE", p.apiPath("pods/"+p.Metadata.Name),
			jsonObject{"gracePeriodSeconds": 0, "preconditions": jsonObject{"uid": p.Metadata.UID}}, nil),
	)
	log.Printf("%s is gone: %v", p, err)
}

// setUpNetwork gives the pod its network. All its traffic is routed through this process's
// namespace, where the rules of kube-proxy are.
func (p *pod) setUpNetwork() error {
	resolver := fmt.Sprintf("nameserver %s\nsearch %s.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n",
		HostIP, p.Metadata.Namespace)
	err := errors.Join(os.MkdirAll(filepath.Join(p.dir, "root"), 0o755),
		os.WriteFile(filepath.Join(p.dir, "resolv.conf"), []byte(resolver), 0o644))
	return errors.Join(err, runShell(fmt.Sprintf(`touch %[1]s
unshare --net=%[1]s ip -batch - <<END
link set lo up
link add eth0 type veth peer name pod%[2]d netns 1
address add %[3]s/32 dev eth0
link set eth0 up
route add default via %[4]s dev eth0 onlink
END
ip link set pod%[2]d up; ip route add %[3]s/32 dev pod%[2]d src %[4]s`, p.netnsFile(), p.number, p.ip, HostIP)))
}

func (p *pod) tearDownNetwork() error {
	return runShell(fmt.Sprintf("ip link delete pod%d; umount --lazy %s", p.number, p.netnsFile()))
}

func (p *pod) prepare() error {
	volumes, err := p.mountVolumes()
	for _, c := range slices.Concat(p.init, p.main) {
		if err == nil {
			err = c.prepare(volumes)
		}
	}
	return err
}

// runContainers follows the kubelet's order: init containers one by one, then the others
// together. At the end the others stop together, and then the sidecars in reverse.
func (p *pod) runContainers() {
	var sidecars []*container
	phase := "Failed"
	defer func() {
		for _, c := range slices.Backward(sidecars) {
			c.stop()
			<-c.done
		}
		p.updateState(func() { p.phase = phase })
	}()
	for _, c := range p.init {
		if c.RestartPolicy == "Always" {
			c.start(true)
			sidecars = append(sidecars, c)
		} else if !p.runToEnd(false, c) {
			return
		}
	}
	p.updateState(func() { p.phase = "Running" })
	if p.runToEnd(p.Spec.RestartPolicy == "Always", p.main...) {
		phase = "Succeeded"
	}
}

// runToEnd runs containers until they exit or the pod is deleted, and reports whether all
// exited with 0.
func (p *pod) runToEnd(restart bool, containers ...*container) (ok bool) {
	for _, c := range containers {
		c.start(restart)
		context.AfterFunc(p.deleted, c.stop)
	}
	ok = true
	for _, c := range containers {
		<-c.done
		ok = ok && c.exitCode == 0
	}
	return ok
}

// updateState changes the state of the pod or its containers, and has it reported.
func (p *pod) updateState(f func()) {
	p.mu.Lock()
	f()
	p.mu.Unlock()
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

// reportStatus keeps the pod's status in the API up to date.
func (p *pod) reportStatus() {
	var reported jsonObject
	for p.killed.Err() == nil {
		if status := p.status(); !reflect.DeepEqual(status, reported) {
			// The uid makes it fail for a later pod of the same name.
			err := p.cluster.api.call("PATCH", p.apiPath("pods/"+p.Metadata.Name+"/status"),
				jsonObject{"metadata": jsonObject{"uid": p.Metadata.UID}, "status": status}, nil)
			if err != nil {
				p.cluster.log.Printf("%s: %v", p, err)
				sleep(p.killed, time.Second)
				continue
			}
			reported = status
		}
		select {
		case <-p.changed:
		case <-p.killed.Done():
		}
	}
}

func (p *pod) status() jsonObject {
	p.mu.Lock()
	defer p.mu.Unlock()
	var init, main []jsonObject
	ready := "True"
	for _, c := range p.init {
		init = append(init, c.status())
	}
	for _, c := range p.main {
		if main = append(main, c.status()); !c.ready {
			ready = "False"
		}
	}
	return jsonObject{
		"phase": p.phase, "podIP": p.ip, "podIPs": []jsonObject{{"ip": p.ip}},
		"conditions":            []jsonObject{{"type": "Ready", "status": ready}},
		"initContainerStatuses": init, "containerStatuses": main,
	}
}

func (c *Cluster) podsIn(namespace string) (pods []*pod) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.pods {
		if p.Metadata.Namespace == namespace {
			pods = append(pods, p)
		}
	}
	return pods
}

// PodState describes a pod, and its first container.
type PodState struct {
	UID, Machine, IP, Image string
	Running, Ready          bool
	Starts, ExitCode        int
}

// Pods returns the scheduled pods with this label app, by their names.
func (c *Cluster) Pods(namespace, app string) map[string]PodState {
	states := map[string]PodState{}
	for _, p := range c.podsIn(namespace) {
		if p.Metadata.Labels["app"] == app {
			p.mu.Lock()
			first := p.main[0]
			states[p.Metadata.Name] = PodState{
				p.Metadata.UID, p.Spec.NodeName, p.ip,
				first.Image, first.running, first.ready, first.starts, first.exitCode,
			}
			p.mu.Unlock()
		}
	}
	return states
}
