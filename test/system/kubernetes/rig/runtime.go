//go:build linux

package rig

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// containerInit is the name under which this program sets up a container, and then
// becomes its process.
const containerInit = "rig-container-init"

// sandbox describes the process of a container. It is process 1 of a namespace of its
// own, without privileges, on a read-only root that has only the image and the mounts.
type sandbox struct {
	Image    string // the unpacked image
	Root     string // an empty folder to build the root in
	Network  string // the file of the pod's network namespace
	Mounts   []bindMount
	UID, GID int
	Groups   []int
	Args     []string
	Env      []string
}

type bindMount struct {
	From, To string
	ReadOnly bool
}

func (s sandbox) command() *exec.Cmd {
	description, _ := json.Marshal(s)
	return &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{containerInit, string(description)}, Env: []string{},
		SysProcAttr: &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID, Setpgid: true},
	}
}

func runContainerInit() error {
	var s sandbox
	if err := json.Unmarshal([]byte(os.Args[1]), &s); err != nil {
		return err
	}
	// The network and no_new_privs belong to this thread, which also calls exec.
	if err := errors.Join(enterNetwork(s.Network), s.buildRoot()); err != nil {
		return err
	}
	err := errors.Join(
		unix.Chroot(s.Root), unix.Chdir("/"), unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0),
		syscall.Setgroups(s.Groups), syscall.Setgid(s.GID), syscall.Setuid(s.UID),
	)
	for _, v := range s.Env {
		if path, ok := strings.CutPrefix(v, "PATH="); ok {
			err = errors.Join(err, os.Setenv("PATH", path))
		}
	}
	program, lookErr := exec.LookPath(s.Args[0])
	if err := errors.Join(err, lookErr); err != nil {
		return err
	}
	return unix.Exec(program, s.Args, s.Env)
}

func (s sandbox) buildRoot() error {
	for _, m := range append(s.Mounts, bindMount{From: "/proc", To: "/proc"}) { // the image gets the mount points
		info, err := os.Stat(m.From)
		switch at := filepath.Join(s.Image, m.To); {
		case err != nil:
		case info.IsDir():
			err = os.MkdirAll(at, 0o755)
		default:
			err = errors.Join(os.MkdirAll(filepath.Dir(at), 0o755), os.WriteFile(at, nil, 0o644))
		}
		if err != nil {
			return err
		}
	}

	for _, m := range append([]bindMount{{s.Image, "/", true}}, s.Mounts...) {
		at := filepath.Join(s.Root, m.To)
		err := unix.Mount(m.From, at, "", unix.MS_BIND, "")
		if err == nil && m.ReadOnly {
			err = unix.Mount("", at, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "")
		}
		if err != nil {
			return &os.PathError{Op: "mount", Path: m.To, Err: err}
		}
	}

	return unix.Mount("proc", filepath.Join(s.Root, "proc"), "proc", 0, "")
}

// enterNetwork moves the calling thread, which must be locked, to a network namespace.
func enterNetwork(file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Setns(int(f.Fd()), unix.CLONE_NEWNET)
}
