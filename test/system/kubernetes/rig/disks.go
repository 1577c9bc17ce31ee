//go:build linux

package rig

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// The volumes behind claims. Each is a file system of its own, in memory, with the claim's size.

const storageClass = "rig"

type volumeClaim struct {
	Metadata metadata
	Spec     struct {
		AccessModes []string
		Resources   struct{ Requests storageSize }
		VolumeName  string
	}
	Status struct{ Capacity storageSize }
}

type storageSize struct {
	Storage string `json:"storage"`
}

// tmpfsSize returns a size such as 20Gi as tmpfs takes it.
func (s storageSize) tmpfsSize() string { return strings.TrimSuffix(s.Storage, "i") }

func (c *Cluster) addStorageClass() error {
	return c.api.call("POST", "/apis/storage.k8s.io/v1/storageclasses", jsonObject{
		"metadata": jsonObject{
			"name":        storageClass,
			"annotations": jsonObject{"storageclass.kubernetes.io/is-default-class": "true"},
		},
		"provisioner": "rig", "allowVolumeExpansion": true,
	}, nil)
}

func (c *Cluster) volumeDir(cl volumeClaim) string {
	return filepath.Join(c.Dir, "volumes", cl.Metadata.UID)
}

func claimPath(namespace, name string) string {
	return "/api/v1/namespaces/" + namespace + "/persistentvolumeclaims/" + name
}

// provisionVolume makes a volume for each new claim, and enlarges it with its claim. Like a network
// disk, it can follow its pod to another machine, unless it is pinned.
func (c *Cluster) provisionVolume(cl volumeClaim, deleted bool) {
	m, wanted, dir := cl.Metadata, cl.Spec.Resources.Requests, c.volumeDir(cl)
	_, statErr := os.Stat(dir)

	switch {
	case deleted:
		c.log.Printf("volume of %s/%s is deleted: %v", m.Namespace, m.Name, runShell("umount --lazy "+dir))

	case statErr != nil:
		err := errors.Join(
			runShell(fmt.Sprintf("mkdir -p %s; mount -t tmpfs -o size=%s,mode=755 volume %[1]s", dir, wanted.tmpfsSize())),
			c.api.call("POST", "/api/v1/persistentvolumes", jsonObject{
				"metadata": jsonObject{"name": "volume-" + m.UID},
				"spec": jsonObject{
					"capacity": wanted, "accessModes": cl.Spec.AccessModes, "storageClassName": storageClass,
					"csi":      jsonObject{"driver": "rig", "volumeHandle": m.UID},
					"claimRef": jsonObject{"name": m.Name, "namespace": m.Namespace, "uid": m.UID},
				},
			}, nil),
		)
		c.log.Printf("volume for %s/%s: %v", m.Namespace, m.Name, err)

	case cl.Status.Capacity.Storage != "" && cl.Status.Capacity != wanted:
		err := errors.Join(
			runShell(fmt.Sprintf("mount -o remount,size=%s %s", wanted.tmpfsSize(), dir)),
			c.api.call("PATCH", "/api/v1/persistentvolumes/"+cl.Spec.VolumeName,
				jsonObject{"spec": jsonObject{"capacity": wanted}}, nil),
			c.api.call("PATCH", claimPath(m.Namespace, m.Name)+"/status",
				jsonObject{"status": jsonObject{"capacity": wanted}}, nil),
		)
		c.log.Printf("volume of %s/%s has %s: %v", m.Namespace, m.Name, wanted.Storage, err)
	}
}

// Disk is the volume of a claim.
type Disk struct {
	cluster *Cluster
	claim   volumeClaim
	dir     string
}

// Disk returns the volume of a claim.
func (c *Cluster) Disk(namespace, name string) (Disk, error) {
	var cl volumeClaim
	err := c.api.call("GET", claimPath(namespace, name), nil, &cl)
	return Disk{c, cl, c.volumeDir(cl)}, err
}

// PinToMachine binds the volume to a machine, like a local disk.
func (d Disk) PinToMachine(machine string) error {
	only := jsonObject{"matchExpressions": []jsonObject{
		{"key": "kubernetes.io/hostname", "operator": "In", "values": []string{machine}},
	}}
	affinity := jsonObject{"required": jsonObject{"nodeSelectorTerms": []jsonObject{only}}}
	return d.cluster.api.call("PATCH", "/api/v1/persistentvolumes/"+d.claim.Spec.VolumeName,
		jsonObject{"spec": jsonObject{"nodeAffinity": affinity}}, nil)
}

// SetFreeSpace makes the file system so small that so many bytes are free, as if its content had grown.
func (d Disk) SetFreeSpace(free int64) error {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(d.dir, &fs); err != nil {
		return err
	}
	used := int64(fs.Blocks-fs.Bfree) * fs.Bsize
	return runShell(fmt.Sprintf("mount -o remount,size=%d %s", used+free, d.dir))
}

// CountFiles returns the number of files at the top of the volume that match a pattern.
func (d Disk) CountFiles(pattern string) int {
	found, _ := filepath.Glob(filepath.Join(d.dir, pattern))
	return len(found)
}

// Snapshot copies the volume at one instant, as after a power cut. For that it freezes the pod.
func (d Disk) Snapshot(podName string) error {
	p := d.cluster.podNamed(d.claim.Metadata.Namespace, podName)
	if p == nil {
		return fmt.Errorf("there is no pod %s", podName)
	}
	p.mu.Lock()
	process := p.main[0].process
	p.mu.Unlock()
	return runShell(fmt.Sprintf(`kill -STOP %d; trap 'kill -CONT %[1]d' EXIT
while grep -h '^State' /proc/%[1]d/task/*/status | grep -qv stopped; do sleep 0.01; done
rm -rf %[2]s.snapshot; cp -a %[2]s %[2]s.snapshot`, process.Pid, d.dir))
}

// RestoreSnapshot replaces the content of the volume by its snapshot. No pod may use it.
func (d Disk) RestoreSnapshot() error {
	return runShell(fmt.Sprintf("find %s -mindepth 1 -delete; cp -a %[1]s.snapshot/. %[1]s; rm -r %[1]s.snapshot", d.dir))
}
