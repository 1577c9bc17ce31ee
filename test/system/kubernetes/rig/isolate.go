//go:build linux

// Package rig runs Kubernetes for tests, without a container engine.
//
// Real are etcd, the API server with Pod Security "restricted", the controllers, the
// scheduler, kube-proxy and the images. This package stands in for the kubelet, the
// container runtime, DNS and a provisioner of volumes. Everything runs in private
// network, mount and process namespaces, with no route out, and ends with the test.
package rig

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
)

// The addresses of the private network.
const (
	// HostIP is where pods reach the test, DNS and the control plane.
	HostIP       = "10.77.0.1"
	podNetwork   = "10.78.0.0/16"
	serviceRange = "10.79.0.0/24"
)

// scratchVariable names the private directory, and says that the process is isolated.
const scratchVariable = "RIG_SCRATCH"

// The network of a process is that of its first thread. So the main goroutine keeps that
// thread, and no goroutine that enters a pod's network can get it.
func init() { runtime.LockOSThread() }

// Isolate must be the first call of TestMain. It starts the program again in private
// namespaces, and returns only there. It needs root.
func Isolate() {
	var err error
	switch {
	case os.Args[0] == containerInit:
		err = runContainerInit()
	case os.Getenv(scratchVariable) != "" && os.Getpid() == 1:
		if err = setUpNamespaces(); err == nil {
			return
		}
	default:
		err = startIsolated()
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		os.Exit(max(1, exit.ExitCode()))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "rig:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func startIsolated() error {
	if os.Geteuid() != 0 {
		return errors.New("only root may make namespaces")
	}
	scratch, err := os.MkdirTemp("", "onced-rig-")
	if err != nil {
		return err
	}
	defer os.Remove(scratch)
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	for _, v := range os.Environ() {
		name, _, _ := strings.Cut(strings.ToUpper(v), "=")
		if !strings.HasSuffix(name, "_PROXY") && !strings.HasPrefix(name, "KUBE") && !strings.HasPrefix(name, "HELM_") &&
			(!strings.HasPrefix(name, "ONCED_") || name == "ONCED_LONG") {
			cmd.Env = append(cmd.Env, v)
		}
	}
	cmd.Env = append(cmd.Env, scratchVariable+"="+scratch)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID,
		Pdeathsig:  syscall.SIGKILL,
	}
	return cmd.Run()
}

// setUpNamespaces makes the private network and file systems. Packets to the address of
// a pod that is gone are dropped, as in a real cluster.
func setUpNamespaces() error {
	return runShell(`mount --make-rprivate /; mount -t proc proc /proc; mount -t tmpfs -o mode=755 scratch "$` + scratchVariable + `"
ip link set lo up; ip link add host type bridge; ip link set host up; ip address add ` + HostIP + `/32 dev host
ip route add ` + serviceRange + ` dev host; ip route add blackhole ` + podNetwork + `
echo 1 >/proc/sys/net/ipv4/ip_forward`)
}

func runShell(script string) error {
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %v: %s", script, err, out)
	}
	return nil
}
