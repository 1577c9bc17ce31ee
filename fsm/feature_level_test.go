package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/onced/onced/fsm/fsmpb"
)

// TestEveryNewOpAndFieldHasAFeatureLevel checks that everything in a command that level 1 lacks
// is in the table of features: a version that knows only level 1 halts at it.
// The files testdata/level_N.txt of closed levels must never change.
func TestEveryNewOpAndFieldHasAFeatureLevel(t *testing.T) {
	t.Parallel()
	commands := map[string]*Command{}
	for op := range fsmpb.Op_name {
		commands[fsmpb.Op(op).String()] = &Command{Op: fsmpb.Op(op)}
	}
	for v := range fsmpb.Verdict_name {
		commands[fsmpb.Verdict(v).String()] = &Command{Verdict: fsmpb.Verdict(v)}
	}
	visitCommandFields(func() (*Command, protoreflect.Message) {
		c := new(Command)
		return c, c.ProtoReflect()
	}, func(name string, c *Command) { commands[name] = c })

	for level := uint32(1); level <= ClosedLevel; level++ {
		var names []string
		for name, c := range commands {
			if need := LevelOf(c); need <= level {
				names = append(names, name)
			} else if need > Level {
				t.Errorf("%s needs level %d, which this version does not know", name, need)
			}
		}
		slices.Sort(names)

		closed := strings.Fields(string(readOrCreateGoldenFile(t, fmt.Sprintf("level_%d.txt", level),
			[]byte(strings.Join(names, "\n")+"\n"))))
		for name, c := range commands {
			if slices.Contains(closed, name) != (LevelOf(c) <= level) {
				t.Errorf("%s needs level %d, and level %d is closed: what is new must be in the table of features "+
					"(fsm/feature_level.go), with the level that is open", name, LevelOf(c), level)
			}
		}
	}
}

// visitCommandFields visits every field that a command can have, also in its messages, with
// a command that has only that field. at returns a new command and the message in
// it to visit.
func visitCommandFields(at func() (*Command, protoreflect.Message), visit func(name string, c *Command)) {
	_, m := at()
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		part := func() (*Command, protoreflect.Message) {
			c, m := at()
			if f.IsList() {
				return c, m.Mutable(f).List().AppendMutable().Message()
			}
			return c, m.Mutable(f).Message()
		}
		if f.Kind() == protoreflect.MessageKind {
			visitCommandFields(part, visit)
			continue
		}

		c, m := at()
		one := map[protoreflect.Kind]protoreflect.Value{
			protoreflect.StringKind: protoreflect.ValueOfString("x"), protoreflect.BytesKind: protoreflect.ValueOfBytes([]byte("x")),
			protoreflect.BoolKind: protoreflect.ValueOfBool(true), protoreflect.EnumKind: protoreflect.ValueOfEnum(1),
			protoreflect.Int64Kind: protoreflect.ValueOfInt64(1), protoreflect.Uint64Kind: protoreflect.ValueOfUint64(1),
			protoreflect.Uint32Kind: protoreflect.ValueOfUint32(1), protoreflect.Fixed64Kind: protoreflect.ValueOfUint64(1),
		}[f.Kind()]
		if f.IsList() {
			m.Mutable(f).List().Append(one)
		} else {
			m.Set(f, one)
		}
		visit(string(f.FullName().Parent().Name())+"."+string(f.Name()), c)
	}
}

func TestFeatureLevelRisesUnlessHeldAndNeverFalls(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	levelCmd := func(level uint32, force bool) *Command {
		return &Command{Op: fsmpb.Op_OP_LEVEL, Level: level, Force: force, Actor: "ann"}
	}
	hold := &Command{Op: fsmpb.Op_OP_LEVEL, Hold: true}
	assertLevel := func(level uint32, held bool) {
		t.Helper()
		for _, m := range []*Machine{tm.m, loadSnapshot(t, snapshotOf(t, tm.m))} {
			if m.Level() != level || m.LevelHeld() != held || m.StateHash() != tm.m.StateHash() {
				t.Errorf("level %d, held %v; want %d, %v", m.Level(), m.LevelHeld(), level, held)
			}
		}
		again, whole, err := Open(tm.m.store.engine)
		if err != nil || !whole {
			t.Fatalf("reopening the state: found %v, error %v; want it found", whole, err)
		}
		if again.Level() != level || again.LevelHeld() != held ||
			again.StateHash() != tm.m.StateHash() {
			t.Errorf("reopened state: level %d, held %v; want level %d, held %v and the same hash",
				again.Level(), again.LevelHeld(), level, held)
		}
	}

	before := tm.m.StateHash()
	tm.mustApply(levelCmd(1, false))
	assertLevel(1, false)
	tm.mustApply(hold)
	assertLevel(1, true)
	tm.mustApply(levelCmd(2, false)) // a hold prevents it
	assertLevel(1, true)
	tm.mustApply(levelCmd(2, true))
	assertLevel(2, false)
	tm.mustApply(levelCmd(1, true))
	assertLevel(2, false)
	tm.mustApply(hold)
	tm.mustApply(levelCmd(2, true)) // a hold can be undone
	assertLevel(2, false)
	if tm.m.StateHash() == before {
		t.Error("the level is not in the state hash")
	}

	tm.mustRefuse("invalid_request", &Command{Op: fsmpb.Op_OP_LEVEL})
	tm.mustRefuse("invalid_request", &Command{Op: fsmpb.Op_OP_LEVEL, Level: 3, Hold: true})

	var trail []string
	for _, e := range tm.m.Audit(0, 100) {
		trail = append(trail, e.Action+" "+e.Detail)
	}
	if got := strings.Join(trail, "; "); got != "level held at 1; level from 1 to 2; level held at 2; level no longer held at 2" {
		t.Errorf("audit trail = %q, want the hold at 1, the rise to 2, the hold at 2 and its end", got)
	}
}
