package cluster

import (
	"bytes"
	"errors"
	"maps"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/internal/lab/nodetest"
)

// These tests check the library itself, for what docs/internals/raft.md says that we rely on.

// ownLeaderTerm and the commit notifier read term and commit index, and then the state. If raft took another leader's
// values first, a deposed leader would act in a term that it never led.
func TestRaftLeaderStepsDownBeforeItTakesALaterTerm(t *testing.T) {
	t.Parallel()
	for name, depose := range map[string]func(leader, follower *bareRaft, later uint64) error{
		"an append": func(leader, _ *bareRaft, later uint64) error {
			return leader.receiveAppend(later, leader.LastIndex(), leader.LastIndex())
		},
		"a request for a vote": func(leader, _ *bareRaft, later uint64) error { return leader.receiveVoteRequest(later) },
		"a snapshot": func(leader, _ *bareRaft, later uint64) error {
			return leader.receiveSnapshot(later, leader.LastIndex())
		},
		"a follower's reply": func(leader, follower *bareRaft, later uint64) error {
			leader.transport.Disconnect("n3") // or it might win again with that vote
			return follower.receiveAppend(later, 1, 0)
		},
		"a request to campaign": func(leader, _ *bareRaft, _ uint64) error {
			leader.transport.DisconnectAll() // or it would win
			request := &raft.TimeoutNowRequest{RPCHeader: headerOfN3}
			return leader.caller().TimeoutNow(leader.id, leader.transport.LocalAddr(), request, new(raft.TimeoutNowResponse))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				leader, n2, n3 := startBareRafts(t, "")
				failAppends(n2, n3)
				leader.startApply("only another leader commits this")
				term, commit := leader.CurrentTerm(), leader.CommitIndex()

				// Both checks run inside raft's own steps. It stores a term just before it takes it, and calls an
				// observer's filter just before its state changes.
				leader.setHooks(bareRaftHooks{beforeSetting: func() {
					if leader.State() == raft.Leader {
						t.Error("raft stores a later term while it leads, want it to step down first")
					}
				}})
				observer := raft.NewObserver(nil, false, func(*raft.Observation) bool {
					c, now := leader.CommitIndex(), leader.CurrentTerm()
					if leader.State() == raft.Leader && (now != term || c != commit) {
						t.Errorf("raft still leads with term %d and commit index %d, want its own %d and %d", now, c, term, commit)
					}
					return false
				})
				leader.RegisterObserver(observer)
				defer leader.DeregisterObserver(observer)

				leader.must(depose(leader, n2, term+5))
				leader.await("a later term", func() bool { return leader.CurrentTerm() > term })
				if leader.State() == raft.Leader {
					t.Errorf("raft leads in term %d, in which it was not elected", leader.CurrentTerm())
				}
			})
		})
	}
}

// A caller is told that a rejected command has certainly done nothing.
func TestRaftRejectsOnlyEntriesThatItHasNotAppended(t *testing.T) {
	t.Parallel()
	cutOffUntil := func(state raft.RaftState) func(*bareRaft) {
		return func(leader *bareRaft) {
			leader.transport.DisconnectAll()
			leader.await("the state "+state.String(), func() bool { return leader.State() == state })
		}
	}
	for name, c := range map[string]struct {
		leadersDisk func([]*raft.Log) error
		meanwhile   func(leader *bareRaft) // while the first entry is under way
		want        error                  // of the second entry
	}{
		"a follower":  {meanwhile: cutOffUntil(raft.Follower), want: raft.ErrNotLeader},
		"a candidate": {meanwhile: cutOffUntil(raft.Candidate), want: raft.ErrNotLeader},
		"a deposed leader": {
			meanwhile: func(leader *bareRaft) { leader.must(leader.receiveAppend(leader.CurrentTerm()+1, 1, 0)) },
			want:      raft.ErrNotLeader,
		},
		"a failed write": {leadersDisk: func([]*raft.Log) error { return errors.New("the disk fails") }, want: raft.ErrNotLeader},
		"a slow write":   {leadersDisk: func([]*raft.Log) error { time.Sleep(2 * enqueueTimeout); return nil }, want: raft.ErrEnqueueTimeout},
		"a transfer": {
			meanwhile: func(leader *bareRaft) { leader.LeadershipTransferToServer("n2", "n2") },
			want:      raft.ErrLeadershipTransferInProgress,
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				leader, n2, n3 := startBareRafts(t, "")
				failAppends(n2, n3)
				leader.setHooks(bareRaftHooks{beforeAppend: c.leadersDisk})
				first := leader.startApply("first")
				if c.meanwhile != nil {
					c.meanwhile(leader)
					synctest.Wait()
				}
				if err := nodetest.Receive(t, leader.startApply("second")); !errors.Is(err, c.want) || proposal.FateOfRaftError(err) != proposal.Rejected {
					t.Errorf("second entry: err = %v, want it rejected with %q", err, c.want)
				}

				// An entry that raft had only put aside would be appended now.
				time.Sleep(2 * enqueueTimeout)
				for _, b := range []*bareRaft{leader, n2, n3} {
					b.setHooks(bareRaftHooks{})
				}
				leader.lead(n2, n3)
				if leader.hasAppended("second") {
					t.Error("raft has appended the second entry, which it rejected")
				}
				if err := nodetest.Receive(t, first); !leader.hasAppended("first") || proposal.FateOfRaftError(err) == proposal.Rejected {
					t.Errorf("first entry: appended = %t, err = %v; want it appended, and not rejected", leader.hasAppended("first"), err)
				}
			})
		})
	}
}

// The archive copies the log up to AppliedIndex, and a restore applies all that it has copied.
func TestRaftAppliedIndexCoversOnlyCommittedEntries(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		leader, n2, n3 := startBareRafts(t, "")
		term, committed := leader.CurrentTerm(), leader.LastIndex()+1
		check := func(who string, b *bareRaft, lowest uint64) {
			t.Helper()
			synctest.Wait()
			if applied, last := b.AppliedIndex(), b.LastIndex(); applied < lowest || applied > committed || last != committed+1 {
				t.Errorf("%s: AppliedIndex = %d of %d entries, want %d to %d of %d", who, applied, last, lowest, committed, committed+1)
			}
		}

		// n2 stores the first entry when the leader already has the second, which no follower stores.
		failAppends(n3)
		leaderHasBoth := make(chan struct{})
		n2.setHooks(bareRaftHooks{beforeAppend: func([]*raft.Log) error { nodetest.Receive(t, leaderHasBoth); return nil }})
		first := leader.startApply("committed")
		leader.startApply("uncommitted")
		failAppends(n2)
		close(leaderHasBoth)
		leader.must(nodetest.Receive(t, first))
		check("the leader", leader, committed)

		leader.stop()
		n3.setHooks(bareRaftHooks{})
		entries := leader.appendedEntries()
		n3.must(n3.receiveAppend(term, committed-1, committed, &entries[committed-1], &entries[committed]))
		check("a follower", n3, committed)

		leader.start()
		check("after a restart", leader, 0)

		leader.must(leader.receiveSnapshot(term+1, committed))
		check("after a snapshot", leader, committed)
	})
}

// Store.Installed runs inside Restore, and deletes the entries that the newest stored snapshot does not prove.
// It would delete an entry that was appended meanwhile. A leader may have counted those above the snapshot.
func TestRaftStoresASnapshotFirstAndKeepsTheLogStillUntilItIsRestored(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		leader, follower, _ := startBareRafts(t, "")
		leader.stop()
		const snapshot, last = 5, 10
		term := follower.CurrentTerm()
		for index := follower.LastIndex() + 1; index <= last; index++ {
			follower.must(follower.receiveAppend(term, index-1, 0, &raft.Log{Index: index, Term: term}))
		}
		conf := follower.ReloadableConfig()
		conf.TrailingLogs = 0 // so that only the snapshot limits raft's compaction
		follower.must(follower.ReloadConfig(conf))

		restoring := make(chan struct{})
		follower.setHooks(bareRaftHooks{inRestore: func() {
			if list, err := follower.memory.Snapshots.List(); err != nil || len(list) != 1 || list[0].Index != snapshot {
				t.Errorf("in Restore: snapshots = %v, err = %v; want the one at index %d", list, err, snapshot)
			}
			before := len(follower.appendedEntries())
			close(restoring)
			time.Sleep(10 * time.Minute)
			if n := len(follower.appendedEntries()) - before; n > 0 {
				t.Errorf("raft has appended %d entries during Restore, want none", n)
			}
		}})
		appended := make(chan error, 1)
		go func() {
			nodetest.Receive(t, restoring)
			appended <- follower.receiveAppend(term, last, 0, &raft.Log{Index: last + 1, Term: term})
		}()
		follower.must(follower.receiveSnapshot(term, snapshot))
		if err := nodetest.Receive(t, appended); err != nil {
			t.Errorf("the append that came during Restore: err = %v, want it stored afterwards", err)
		}

		for index := uint64(snapshot + 1); index <= last+1; index++ {
			if err := follower.logs.GetLog(index, new(raft.Log)); err != nil {
				t.Errorf("entry %d, above the snapshot at %d: err = %v, want it kept", index, snapshot, err)
			}
		}
	})
}

// Our stable store writes only the keys that it knows to the disk.
func TestRaftStoresOnlyTheThreeKeysThatSurviveARestart(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		n1, _, _ := startBareRafts(t, t.TempDir())
		n1.must(nodetest.Receive(t, n1.startApply("a command")))
		n1.must(n1.DemoteVoter("n2", 0, 0).Error())
		n1.must(n1.Snapshot().Error())
		later, last := n1.CurrentTerm()+1, n1.LastIndex()
		n1.must(n1.receiveVoteRequest(later))
		n1.must(n1.receiveAppend(later, last, last+1, &raft.Log{Index: last + 1, Term: later, Type: raft.LogNoop}))
		n1.must(n1.receiveSnapshot(later, last+1))
		n1.stop()

		n1.openStores()
		if keys := slices.Sorted(maps.Keys(n1.settings)); len(keys) != 3 {
			t.Errorf("raft has stored the keys %q, want three", keys)
		}
		for key, want := range n1.settings {
			if got, err := n1.stable.Get([]byte(key)); !bytes.Equal(got, want) {
				t.Errorf("%s after a restart = %q, err = %v; want %q", key, got, err, want)
			}
		}
	})
}

// Our log keeps its checksum in Extensions, and drops AppendedAt and any field that raft may add.
func TestRaftNeedsOnlyIndexTermTypeAndDataOfAnEntry(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		n1, n2, n3 := startBareRafts(t, t.TempDir())
		n1.transport.Disconnect("n3") // it will get these entries from the disk
		n1.must(nodetest.Receive(t, n1.startApply("a command")))
		n1.must(n1.AddNonvoter("n4", "n4", 0, 0).Error())
		entries, members := n1.appendedEntries(), n1.GetConfiguration().Configuration()
		for _, l := range entries {
			if want := (raft.Log{Index: l.Index, Term: l.Term, Type: l.Type, Data: l.Data, AppendedAt: l.AppendedAt}); !reflect.DeepEqual(l, want) {
				t.Errorf("raft has made the entry %+v, want no further field set than in %+v", l, want)
			}
		}

		n1.stop()
		n1.start()
		n1.must(n1.receiveAppend(n1.CurrentTerm(), 1, 0, &entries[1]))
		if last := n1.LastIndex(); last != uint64(len(entries)) {
			t.Errorf("after a restart and a repeated append, the log has %d entries, want all %d", last, len(entries))
		}

		n1.lead(n2, n3)
		for _, b := range []*bareRaft{n1, n2, n3} {
			if got, want := b.appliedCommands(), [][]byte{b.entryData("a command")}; !reflect.DeepEqual(got, want) {
				t.Errorf("after the leader's restart, %s has applied %q, want %q", b.id, got, want)
			}
			if got := b.GetConfiguration().Configuration(); !reflect.DeepEqual(got, members) {
				t.Errorf("after the leader's restart, %s has the members %v, want %v", b.id, got, members)
			}
		}
	})
}
