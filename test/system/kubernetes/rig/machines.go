//go:build linux

package rig

import (
	"errors"
	"fmt"
)

// KillMachine cuts the power of a machine. Its pods fall silent, and it never confirms a
// deletion. The rig then does at once what the node controller does after 50 s: it taints the
// machine, and marks its pods as not ready.
func (c *Cluster) KillMachine(name string) error {
	var lost []*pod
	c.mu.Lock()
	c.deadMachines[name] = true
	for _, p := range c.pods {
		if p.Spec.NodeName == name {
			lost = append(lost, p)
		}
	}
	c.mu.Unlock()

	var err error
	for _, p := range lost {
		err = errors.Join(err, p.cutPower())
	}

	err = errors.Join(err,
		c.api.call("PATCH", "/api/v1/nodes/"+name+"/status",
			jsonObject{"status": jsonObject{"conditions": []jsonObject{{"type": "Ready", "status": "Unknown"}}}}, nil),
		c.api.call("PATCH", "/api/v1/nodes/"+name, jsonObject{"spec": jsonObject{
			"taints": []jsonObject{{"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule"}},
		}}, nil),
	)

	for _, p := range lost {
		notReady := jsonObject{"conditions": []jsonObject{{"type": "Ready", "status": "False"}}}
		err = errors.Join(err,
			c.api.call("PATCH", p.apiPath("pods/"+p.Metadata.Name+"/status"), jsonObject{"status": notReady}, nil))
	}
	return err
}

// KillPod ends a pod as KillMachine does: no connection of it is closed, and its deletion
// must be forced. Its machine lives on.
func (c *Cluster) KillPod(namespace, name string) error {
	p := c.podNamed(namespace, name)
	if p == nil {
		return fmt.Errorf("there is no pod %s", name)
	}
	return p.cutPower()
}

func (p *pod) cutPower() error {
	p.mu.Lock()
	p.lost = true
	p.mu.Unlock()
	err := runShell(fmt.Sprintf("ip link set pod%d down", p.number))
	p.kill()
	p.delete()
	return err
}

func (p *pod) isLost() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lost
}

func (c *Cluster) podNamed(namespace, name string) *pod {
	for _, p := range c.podsIn(namespace) {
		if p.Metadata.Name == name {
			return p
		}
	}
	return nil
}
