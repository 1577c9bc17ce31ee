package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/oldrelease"
)

const (
	levelAfter = 24 * time.Hour // a level that all nodes have known for so long becomes active
	levelBreak = time.Minute    // after a longer silence, a node's time starts anew
)

var errLevel = errors.New("the cluster works at an older feature level")

// laterEntry is the halt at an entry that this version cannot read or apply.
func laterEntry(index uint64, why error) *HaltError {
	return storage.Haltf("log entry %d was written by a later version: start that version on this data (%w)", index, why)
}

// checkLevel refuses data that this version cannot use. The caller must call it
// before anything is written.
func (c Config) checkLevel() error {
	if c.DataDir == "" {
		return nil
	}
	id, err := readIdentity(filepath.Join(c.DataDir, identityFile))
	if id.Level == 0 { // e7d9c7e had no levels
		if err := oldrelease.Check(c.DataDir); err != nil {
			return storage.Refusef("%w", err)
		}
	}
	if err != nil {
		return nil // openIdentity says what is wrong
	}
	if id.Level > c.level {
		return storage.Refusef("the data in %s is at feature level %d, and onced %s knows only %d: start onced %s or later on it",
			c.DataDir, id.Level, c.Version, c.level, id.LevelVersion)
	}
	return nil
}

// checkLevels refuses a node that does not know the active level. theirs is the highest
// feature level that the node id knows. A newer node is never refused, because every
// version works at every level from 1.
func checkLevels(self identity, id string, theirs uint32) *handshakeRefusal {
	if theirs = max(theirs, 1); theirs < self.Level {
		return refuseForGood("the cluster is at feature level %d, and %s knows only %d: start onced %s or later there", self.Level, id, theirs, self.LevelVersion)
	}
	return nil
}

// announcedLevel is the level that older versions see in a handshake. Releases up to 0.1.0
// refuse a node that is two levels above their own. Each of them knows level 2, and one
// that is still in the cluster knows the active level.
func (id identity) announcedLevel() uint32 { return min(id.Knows, max(id.Level, 2)+1) }

// rise records the feature level of the data, and a version that knows it.
func (id *identity) rise(level uint32, version string) {
	if level > max(id.Level, 1) {
		id.Level, id.LevelVersion = level, version
	}
}

// levelRose saves the active level, so that an older version does not start on data
// that is written from now on.
func (n *Node) levelRose(level uint32) {
	err := n.id.update(func(id *identity) { id.rise(level, n.cfg.Version) })
	if err != nil {
		n.fsm.stop(storage.Haltf("cannot save the new feature level: %w", err))
		return
	}
	n.log.Info("feature level", "active", level, "known", n.cfg.level)
}

// admitLevel refuses commands whose feature level is not active yet: nodes of older
// versions would halt at them. Every command passes here before it goes to the log
// or to the leader.
func (n *Node) admitLevel(cmds []*fsm.Command) error {
	active := n.fsm.level.Load()
	if active == 1 {
		for _, c := range cmds {
			c.Traceparent = "" // callers do not set it on purpose
		}
	}
	if active < fsm.SentKeyLevel {
		for _, c := range cmds {
			if c.SentKey != "" {
				c.SentKey = "" // it must never fail a reserve
			}
		}
	}
	if n.neededLevel(cmds) > active {
		return errLevel
	}
	return nil
}

func (n *Node) neededLevel(cmds []*fsm.Command) uint32 {
	need := uint32(1)
	for _, c := range cmds {
		need = max(need, n.cfg.levelOf(c))
	}
	return need
}

// upgradeNeeded returns an error that says what to do before these commands can be
// decided. It returns nil if the level has risen in the meantime.
func (n *Node) upgradeNeeded(ctx context.Context, cmds []*fsm.Command) *idem.Error {
	var active uint32
	if _, _, err := n.Read(ctx, fsm.ReadOptions{Strong: true}, func(m *fsm.Machine, _ fsm.Moment) { active = m.Level() }); err != nil {
		return unavailable(rejected, err)
	}
	need := n.neededLevel(cmds)
	if need <= active {
		return nil
	}
	what := n.peers.behind(need)
	if what == "" {
		what = "every node knows it: onced upgrade finish"
	}
	return &idem.Error{Code: idem.CodeUpgradeNeeded, Applied: idem.AppliedNo, Detail: fmt.Sprintf("this needs feature level %d, and the cluster is at %d: %s", need, active, what)}
}

// behind says what to do about the nodes that do not know level, or returns "" if
// all do.
func (p *peerMonitor) behind(level uint32) string {
	var todo []string
	if p.node.cfg.level < level {
		todo = append(todo, fmt.Sprintf("upgrade %s, which runs %s", p.node.cfg.NodeID, p.node.cfg.Version))
	}
	for _, s := range p.others() {
		id := string(s.ID)
		switch h, ok := p.last(id); {
		case !ok || h.missed:
			todo = append(todo, fmt.Sprintf("start %s, which does not respond", id))
		case max(1, h.pong.Level) < level:
			todo = append(todo, fmt.Sprintf("upgrade %s, which runs %s", id, h.pong.Version))
		}
	}
	return strings.Join(todo, "; ")
}

// common returns the highest level that every node knows, and since when all have
// known it without a break. It returns 0 if a node does not answer.
func (p *peerMonitor) common() (level uint32, since time.Time) {
	level, since = p.node.cfg.level, p.began
	for _, s := range p.others() {
		h, ok := p.last(string(s.ID))
		if !ok || h.missed {
			return 0, since
		}
		level = min(level, max(1, h.pong.Level))
		if h.levelSince.After(since) {
			since = h.levelSince
		}
	}
	return level, since
}

// newest returns the highest level that any node knows.
func (p *peerMonitor) newest() uint32 {
	level := p.node.cfg.level
	for _, s := range p.others() {
		if h, ok := p.last(string(s.ID)); ok {
			level = max(level, max(1, h.pong.Level))
		}
	}
	return level
}

// upgrade returns how far the cluster is on its way to the next level, and when
// that level becomes active by itself. rises is zero if it will not, or if that is
// not known yet.
func (n *Node) upgrade() (u idem.Upgrade, rises time.Time) {
	n.fsm.read(func(m *fsm.Machine) { u.Active, u.Held = m.Level(), m.LevelHeld() })
	common, since := n.peers.common()
	u.Possible = max(u.Active, common)
	switch newest := n.peers.newest(); {
	case u.Possible > u.Active:
		u.Detail = "activate it with onced upgrade finish; until then you can roll back to the previous version"
		if !u.Held && u.Active < fsm.ClosedLevel {
			rises = since.Add(n.cfg.levelAfter)
			u.RisesAt = idem.Timestamp(rises)
		}
	case newest > u.Active:
		u.Detail = n.peers.behind(newest)
	}
	return u, rises
}

// raiseLevel runs on the leader. It activates a level once every node has known it
// for so long that nobody will want to go back.
func (n *Node) raiseLevel(ctx context.Context) {
	for !sleep(ctx, pingEvery) {
		if n.leads() != nil {
			continue
		}
		u, rises := n.upgrade()
		if rises.IsZero() || time.Now().Before(rises) {
			continue
		}
		call, cancel := context.WithTimeout(ctx, defaultBudget)
		_, err := n.proposeEntries(call, []*fsm.Command{{
			Op: fsmpb.Op_OP_LEVEL, Level: min(u.Possible, fsm.ClosedLevel), Actor: n.cfg.NodeID, Reason: "every node has known it for " + n.cfg.levelAfter.String(),
		}}, allResponses)
		cancel()
		if err != nil {
			n.log.Warn("the feature level could not be raised", "error", err)
		}
	}
}
