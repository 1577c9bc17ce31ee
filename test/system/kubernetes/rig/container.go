//go:build linux

package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// restartDelay replaces the kubelet's back-off, which grows to five minutes.
const restartDelay = 4 * time.Second

type containerSpec struct {
	Name, Image   string
	Command, Args []string
	RestartPolicy string // Always makes an init container a sidecar
	Env           []struct {
		Name, Value string
		ValueFrom   *struct {
			FieldRef     struct{ FieldPath string }
			SecretKeyRef *struct {
				Name, Key string
				Optional  bool
			}
		}
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts []struct {
		Name, MountPath string
		ReadOnly        bool
	}
	StartupProbe, ReadinessProbe      *probe
	LivenessProbe, Lifecycle, EnvFrom any // refused
}

type probe struct {
	HTTPGet struct {
		Scheme, Path string
		Port         any
	}
	PeriodSeconds, TimeoutSeconds, FailureThreshold int
}

// container is a container of a pod, through all its restarts.
type container struct {
	containerSpec
	pod     *pod
	sandbox sandbox
	stop    context.CancelFunc // sends SIGTERM, and prevents restarts
	done    chan struct{}      // closed when it will not run again

	// The pod's mutex guards these.
	process        *os.Process // the latest
	running, ready bool
	starts         int
	exitCode       int
}

func (c *container) logFile() string {
	name := fmt.Sprintf("%s.%s.%03d.%s.log", c.pod.Metadata.Namespace, c.pod.Metadata.Name, c.pod.number, c.Name)
	return filepath.Join(c.pod.cluster.logDir, name)
}

var variableReference = regexp.MustCompile(`\$\(\w+\)`)

// prepare pulls the image, and works out the container's process.
func (c *container) prepare(volumes map[string]string) error {
	p := c.pod
	if c.LivenessProbe != nil || c.Lifecycle != nil || c.EnvFrom != nil {
		return errors.New("the rig lacks livenessProbe, lifecycle and envFrom")
	}

	img, err := p.cluster.images.pull(c.Image)
	if err != nil {
		return err
	}
	env, err := c.environment(img.config.Env)
	if err != nil {
		return err
	}

	user := p.Spec.SecurityContext
	s := sandbox{
		Image: img.root, Root: filepath.Join(p.dir, "root"), Network: p.netnsFile(),
		UID: user.RunAsUser, GID: user.RunAsGroup, Groups: []int{user.FSGroup},
		Mounts: []bindMount{{"/dev/null", "/dev/null", false}, {filepath.Join(p.dir, "resolv.conf"), "/etc/resolv.conf", true}},
	}
	for name, value := range env {
		s.Env = append(s.Env, name+"="+value)
	}

	command := c.Command
	if command == nil {
		command = img.config.Entrypoint
	}
	for _, arg := range slices.Concat(command, c.Args) {
		s.Args = append(s.Args, expandVariables(arg, env))
	}

	for _, m := range c.VolumeMounts {
		s.Mounts = append(s.Mounts, bindMount{volumes[m.Name], m.MountPath, m.ReadOnly})
	}
	c.sandbox = s
	return nil
}

func (c *container) environment(ofImage []string) (map[string]string, error) {
	env := map[string]string{}
	for _, v := range ofImage {
		name, value, _ := strings.Cut(v, "=")
		env[name] = value
	}

	for _, v := range c.Env {
		switch from := v.ValueFrom; {
		case from == nil:
			env[v.Name] = expandVariables(v.Value, env)
		case from.FieldRef.FieldPath == "metadata.name":
			env[v.Name] = c.pod.Metadata.Name
		case from.SecretKeyRef != nil:
			var s secret
			err := c.pod.cluster.api.call("GET", c.pod.apiPath("secrets/"+from.SecretKeyRef.Name), nil, &s)
			if value := s.Data[from.SecretKeyRef.Key]; value != nil {
				env[v.Name] = string(value)
			} else if !from.SecretKeyRef.Optional {
				return nil, fmt.Errorf("%s: no such key of a Secret: %v", v.Name, err)
			}
		default:
			return nil, fmt.Errorf("%s: the rig lacks this kind of valueFrom", v.Name)
		}
	}
	return env, nil
}

func expandVariables(text string, env map[string]string) string {
	return variableReference.ReplaceAllStringFunc(text, func(ref string) string { return cmp.Or(env[ref[2:len(ref)-1]], ref) })
}

// start runs the container in the background. With restart it is started again whenever it exits.
func (c *container) start(restart bool) {
	ctx, stop := context.WithCancel(context.Background())
	c.stop, c.done = stop, make(chan struct{})
	go func() {
		defer close(c.done)
		for c.runOnce(ctx); restart && sleep(ctx, restartDelay); {
			c.runOnce(ctx)
		}
	}()
}

func (c *container) runOnce(stopping context.Context) {
	p, cmd := c.pod, c.sandbox.command()
	out, err := os.OpenFile(c.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err == nil {
		defer out.Close()
		cmd.Stdout, cmd.Stderr = out, out
		err = cmd.Start()
	}
	if err != nil {
		panic(err)
	}
	defer context.AfterFunc(stopping, func() { _ = cmd.Process.Signal(syscall.SIGTERM) })()
	defer context.AfterFunc(p.killed, func() { _ = cmd.Process.Kill() })()
	p.updateState(func() { c.process, c.running, c.starts = cmd.Process, true, c.starts+1 })
	alive, exited := context.WithCancel(context.Background())
	go c.watchReadiness(alive)
	_ = cmd.Wait()
	exited()
	p.cluster.log.Printf("%s: %s: %v", p, c.Name, cmd.ProcessState)
	p.updateState(func() { c.running, c.ready, c.exitCode = false, false, cmd.ProcessState.ExitCode() })
}

// watchReadiness runs the probes while the process is alive.
func (c *container) watchReadiness(alive context.Context) {
	set := func(ready bool) { c.pod.updateState(func() { c.ready = ready && alive.Err() == nil }) }
	for c.StartupProbe != nil && !c.probePasses(c.StartupProbe) {
		if !sleep(alive, time.Duration(c.StartupProbe.PeriodSeconds)*time.Second) {
			return
		}
	}
	if c.ReadinessProbe == nil {
		set(true)
		return
	}
	for failures := 0; sleep(alive, time.Duration(c.ReadinessProbe.PeriodSeconds)*time.Second); {
		if failures++; c.probePasses(c.ReadinessProbe) {
			failures = 0
			set(true)
		} else if failures >= c.ReadinessProbe.FailureThreshold {
			set(false)
		}
	}
}

func (c *container) probePasses(p *probe) bool {
	port := p.HTTPGet.Port
	for _, named := range c.Ports {
		if named.Name == port {
			port = named.ContainerPort
		}
	}
	client := http.Client{Transport: insecureTransport(), Timeout: time.Duration(p.TimeoutSeconds) * time.Second}
	defer client.CloseIdleConnections()
	res, err := client.Get(fmt.Sprintf("%s://%s:%v%s", strings.ToLower(p.HTTPGet.Scheme), c.pod.ip, port, p.HTTPGet.Path))
	if err != nil {
		return false
	}
	res.Body.Close()
	return res.StatusCode < 400
}

// status needs the pod's mutex.
func (c *container) status() jsonObject {
	state := jsonObject{"waiting": jsonObject{"reason": "ContainerCreating"}}
	if c.running {
		state = jsonObject{"running": jsonObject{}}
	} else if c.starts > 0 {
		state = jsonObject{"terminated": jsonObject{"exitCode": c.exitCode}}
	}
	return jsonObject{
		"name": c.Name, "image": c.Image, "imageID": "", "ready": c.ready, "started": c.running,
		"restartCount": max(0, c.starts-1), "state": state,
	}
}

// sleep waits for d, and reports false if ctx ended first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
