package fsm

import (
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// FoundingCommands returns the commands that make an empty machine a new cluster at a feature level.
func FoundingCommands(clusterID string, level uint32) []*Command {
	found := &Command{Op: fsmpb.Op_OP_INIT, ClusterId: clusterID, Policy: &fsmpb.PolicyPatch{}}
	AddNewNamespaceDefaults(found.Policy, level)
	return []*Command{found, {Op: fsmpb.Op_OP_LEVEL, Level: level}}
}

// AddNewNamespaceDefaults adds to patch what a namespace gets, at that feature level, if the patch creates it.
// It keeps its keys, unless the patch asks for anything that lets a key run again.
func AddNewNamespaceDefaults(patch *fsmpb.PolicyPatch, level uint32) {
	if level >= LargeResponsesLevel {
		patch.MaxResponseBytesIfNew = new(int64(DefaultMaxResponseBytes))
	}
	forgets := patch.RetentionUs != nil || patch.GetRerunOnExpired() || patch.GetRerunOnLeaseExpiry() || patch.GetPreset() == "gateway"
	if level >= KeepByDefaultLevel && !forgets {
		patch.KeepForeverIfNew = new(true)
	}
}

// setClusterIDOnce sets the cluster's id, once and for ever. With that, the namespace "default" gets
// the values that the command has for a new namespace.
func (m *Machine) setClusterIDOnce(c *Command) Result {
	switch {
	case c.ClusterId == "":
		return refuse(idem.CodeInvalidRequest, "clusterId: is empty")
	case m.clusterID == "":
		m.clusterID = c.ClusterId
		ns := *m.namespaces[DefaultNamespace].ns
		ns.Policy = ns.Policy.withDefaultsOf(c.Policy)
		m.putNamespace(&ns)
		return Result{Outcome: OutcomeDone, Changed: true}
	case m.clusterID != c.ClusterId:
		return refuse(idem.CodeInvalidRequest, "clusterId: the cluster has another id")
	}
	return Result{Outcome: OutcomeDone}
}
