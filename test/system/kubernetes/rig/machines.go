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
	c.dead[name] = true
	for _, p := range c.pods {
		if p.Spec.NodeName == name {
			lost = append(lost, p)
		}
	}
	c.mu.Unlock()

	var err error
	for _, p := range lost {
		err = errors.Join(err, p.lose())
	}

	err = errors.Join(err,
		c.api.call("PATCH", "/api/v1/nodes/"+name+"/status",
			object{"status": object{"conditions": []object{{"type": "Ready", "status": "Unknown"}}}}, nil),
		c.api.call("PATCH", "/api/v1/nodes/"+name, object{"spec": object{
			"taints": []object{{"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule"}},
		}}, nil),
	)

	for _, p := range lost {
		notReady := object{"conditions": []object{{"type": "Ready", "status": "False"}}}
		err = errors.Join(err,
			c.api.call("PATCH", p.inNamespace("pods/"+p.Metadata.Name+"/status"), object{"status": notReady}, nil))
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
	return p.lose()
}

func (p *pod) lose() error {
	p.mu.Lock()
	p.lost = true
	p.mu.Unlock()
	err := shell(fmt.Sprintf("ip link set pod%d down", p.number))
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
