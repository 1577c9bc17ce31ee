package health

import (
	"slices"
	"strings"
)

// appendWindow is how many entries raft offers a follower at once. A full disk takes them only
// if a deletion is among them.
const appendWindow = 64

// Disks says which disks keep the cluster from writing. Its zero value means that none does.
type Disks struct {
	// Short names the voters that are short of room, if there is no majority without them.
	Short string
	// Full says which full disks keep entries from being committed, and what to do.
	Full string
}

// Disks returns which disks block claims or commits.
func (v View) Disks() Disks {
	return Disks{Short: strings.Join(v.neededAndShort(), ", "), Full: v.fullDisks()}
}

func hasRoom(m Member) bool { return m.Answers && m.Room != Short }

func (v View) short() []string {
	return v.voters(func(m Member) bool { return m.Answers && m.Room == Short })
}

func (v View) neededAndShort() []string {
	if v.majority(hasRoom) {
		return nil
	}
	return v.short()
}

// RefusesClaims says why the leader refuses new claims, or returns "".
func (v View) RefusesClaims() string {
	short := v.short()
	if len(short) == 0 || v.majority(hasRoom) && !slices.Contains(short, v.Leader) {
		return ""
	}
	return "the disk is nearly full on " + strings.Join(short, ", ")
}

// RoomWanted reports whether the disk of any node is tight.
func (v View) RoomWanted() bool {
	return slices.ContainsFunc(v.Members, func(m Member) bool { return m.Answers && m.Room != Ample })
}

func (v View) fullDisks() string {
	full := v.voters(func(m Member) bool { return m.Answers && m.Full })
	commits := v.majority(func(m Member) bool { return m.Answers && !m.Full })
	if len(full) == 0 || commits && !slices.Contains(full, v.Leader) {
		return ""
	}
	if v.majority(v.takesDeletion) {
		return FullDisk(strings.Join(full, ", "))
	}
	text := "the disk is full on " + strings.Join(full, ", ") + ": free space there"
	if silent := v.voters(func(m Member) bool { return !m.Answers }); len(silent) > 0 {
		text += "; bring back " + strings.Join(silent, " or ")
	}
	return text
}

// FullDisk says that the disks of nodes are full, while a deletion can still be decided.
func FullDisk(nodes string) string {
	return "the disk is full on " + nodes + ": free space there, or delete a namespace"
}

// takesDeletion reports whether m would confirm an entry that deletes a namespace.
func (v View) takesDeletion(m Member) bool {
	farBehind := slices.ContainsFunc(v.Members, func(o Member) bool { return o.LogIndex >= m.LogIndex+appendWindow })
	return m.Answers && !m.LacksSnapshot && !(m.Full && m.LogIndex > 0 && farBehind)
}
