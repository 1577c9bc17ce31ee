package events

import (
	"fmt"
	"testing"
	"time"
)

var matchAllEvents = func(*Event) bool { return true }

func allowAllNamespaces(string) bool { return true }

func TestOverwrittenEventsAreCountedAsMissed(t *testing.T) {
	t.Parallel()
	l := New()
	l.Begin(1)
	reader, whole := l.Read(nil)
	if !whole {
		t.Error("Read(nil) reports a gap, want none for a reader of new events only")
	}

	for i := range ringSize + 10 {
		l.mu.Lock()
		l.add(&Event{ID: ID{Index: uint64(i + 2)}, Kind: Granted, Key: fmt.Sprint(i), Count: 1})
		l.mu.Unlock()
	}
	found, missed, _ := reader.Next(ringSize, matchAllEvents)
	if len(found) == 0 {
		t.Fatalf("after the ring overflowed: no event found, want %d", ringSize)
	}
	if missed != 10 || len(found) != ringSize || found[0].Key != "10" ||
		found[len(found)-1].Key != fmt.Sprint(ringSize+9) {
		t.Errorf("after the ring overflowed: %d events missed and %d found from key %s, want 10, and %d from key 10",
			missed, len(found), found[0].Key, ringSize)
	}

	for from, want := range map[uint64]bool{3: false, 12: true, ringSize: true, ringSize + 11: true, ringSize + 50: true} {
		r, whole := l.Read(&ID{Index: from})
		found, _, _ := r.Next(ringSize, matchAllEvents)
		if whole != want {
			t.Errorf("Read after index %d: whole = %v, want %v", from, whole, want)
		}
		if whole && len(found) > 0 && found[0].ID.Index != from+1 {
			t.Errorf("Read after index %d: first event = %v, want the next index", from, found[0].ID)
		}
	}
}

// After a restart or an installed snapshot, a node does not know the earlier
// events.
func TestEventLogReportsAGapBeforeItsFirstIndex(t *testing.T) {
	t.Parallel()
	l := New()
	l.Begin(100)
	if _, whole := l.Read(&ID{Index: 50}); whole {
		t.Error("Read after index 50 reports no gap, though the log begins at 100")
	}
	if _, whole := l.Read(&ID{Index: 100}); !whole {
		t.Error("Read after index 100 reports a gap, though the log begins there")
	}
	reader, _ := l.Read(nil)
	l.Begin(200)
	if _, missed, _ := reader.Next(1, matchAllEvents); missed != UnknownMissedCount {
		t.Errorf("missed events after a snapshot = %d, want UnknownMissedCount", missed)
	}
}

// An event that counts several keys had the holder of the first one, although the
// others had died, too.
func TestMergedEventOfSeveralHoldersNamesNone(t *testing.T) {
	t.Parallel()
	m, l := newTestStateMachine(), New()
	for _, holder := range []string{"gw-1", "gw-2"} {
		c := reserveCommand("order-of-"+holder, time.Second)
		c.Holder, c.Operation = holder, "charge"
		m.applyAndLogEvents(l, c)
	}
	m.now = m.now.Add(time.Minute)
	m.applyAndLogEvents(l, reserveCommand("order-0003", time.Hour))
	_, notable, _ := l.Activity(m.now, allowAllNamespaces)
	if len(notable) != 1 || notable[0].Count != 2 || notable[0].Holder != "" || notable[0].Operation != "charge" {
		t.Errorf("notable events = %+v, want one for 2 keys of charge, without a holder", notable)
	}
}
