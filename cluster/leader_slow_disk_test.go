package cluster

import (
	"testing"
	"time"

	"github.com/onced/onced/cluster/internal/health"
)

func TestASlowLeaderHandsOver(t *testing.T) {
	for _, sync := range []time.Duration{300 * time.Millisecond, 700 * time.Millisecond} {
		t.Run(sync.String(), func(t *testing.T) {
			inWard(t, 3, func(t *testing.T, w *ward) {
				began := time.Now()
				w.beds[w.lead].sync.Store(int64(sync))
				for quick := false; !quick; {
					took, granted := w.claim(w.other(1))
					quick = granted && took < health.SlowSync
					if time.Since(began) > 20*time.Second {
						t.Fatalf("a claim still takes %v after 20 s, want the leader with the slow disk to hand over",
							took)
					}
				}
				t.Logf("quick again after %v", time.Since(began))
				w.sawDrop(w.lead, "hands over leadership: a sync takes "+sync.String())
				w.keepsGranting(10*time.Second, w.other(1), w.other(2))
				w.statusNames(w.other(1), w.lead, "has a slow disk: a sync takes "+sync.String())

				w.beds[w.lead].sync.Store(0)
				time.Sleep(20 * time.Second)
				if status := w.nodes[w.other(1)].Status(t.Context()); status.Quorum.CanLose != 1 {
					t.Errorf("the idle cluster has not noticed that the disk has recovered: %+v", status.Nodes)
				}
			})
		})
	}
}

func TestALeaderSaysThatItsDiskSilencedIt(t *testing.T) {
	inWard(t, 3, func(t *testing.T, w *ward) {
		w.nodes[w.lead].store.Stalls.Add(1)
		time.Sleep(2 * time.Second)
		w.sawDrop(w.lead, "its disk did not respond in time")
	})
}

// Every write would still wait for a slow disk.
func TestASlowLeaderStaysWithoutAFasterMajority(t *testing.T) {
	for name, third := range map[string]func(w *ward){
		"the third node is down": func(w *ward) { w.crash(w.other(2)) },
		"the third node is slow": func(w *ward) { w.beds[w.other(2)].sync.Store(int64(health.SlowSync)) },
	} {
		t.Run(name, func(t *testing.T) {
			inWard(t, 3, func(t *testing.T, w *ward) {
				w.keepsGranting(2*time.Second, w.lead)
				third(w)
				w.beds[w.lead].sync.Store(int64(2 * health.SlowSync))
				w.keepsGranting(4*health.SlowFor, w.other(1))
				w.leaderStayed()
			})
		})
	}
}
