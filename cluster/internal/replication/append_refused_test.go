package replication

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestRefusedEntriesGiveRaftAnErrorAndAnEmptySuccessInTurn(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		for i, want := range []appendResult{{failed: true}, {term: 3, success: true, counted: 0}, {failed: true}} {
			result := l.startAppend(raft.AppendEntriesRequest{Term: 3, Entries: []*raft.Log{{Index: 1, Term: 3}}})
			l.expectAppend("append to a full disk", appendSummary{entries: 1}).Respond(&raft.AppendEntriesResponse{Term: 3}, nil)
			if got := result(); got != want {
				t.Errorf("refusal %d: raft learns %+v, want %+v", i+1, got, want)
			}
		}
	})
}
