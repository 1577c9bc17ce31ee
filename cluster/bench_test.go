package cluster

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
)

var benchKeys atomic.Uint64

func benchKey() string { return fmt.Sprintf("bench-%034d", benchKeys.Add(1)) }

// benchmarkParallelCalls makes b.N calls from callers goroutines.
func benchmarkParallelCalls(b *testing.B, callers int, call func(caller int)) {
	b.Helper()
	b.ReportAllocs()
	b.ResetTimer()
	var left atomic.Int64
	left.Store(int64(b.N))
	var done sync.WaitGroup
	for i := range callers {
		done.Add(1)
		go func() {
			defer done.Done()
			for left.Add(-1) >= 0 {
				call(i)
			}
		}()
	}
	done.Wait()
	b.StopTimer()
}

// BenchmarkPropose decides reserves of new keys, on one node and on three nodes
// over loopback. The calls go to the leader, or to all nodes. Allocations and
// entries are those of all nodes together.
func BenchmarkPropose(b *testing.B) {
	for _, store := range []string{"memory", "disk"} {
		for _, size := range []int{1, 3} {
			for _, at := range []string{"leader", "all"}[:min(size, 2)] {
				for _, callers := range []int{1, 64, 256} {
					b.Run(fmt.Sprintf("store=%s/nodes=%d/at=%s/callers=%d", store, size, at, callers), func(b *testing.B) {
						dir := ""
						if store != "memory" {
							dir = b.TempDir()
						}
						c := startTestCluster(b, size, dir, nil)
						nodes := c.nodes
						if at == "leader" {
							nodes = nodes[c.leaderIndex() : c.leaderIndex()+1]
						}
						before := c.totalProposedEntries()
						benchmarkParallelCalls(b, callers, func(i int) { mustPropose(b, nodes[i%len(nodes)], reserveCmd(benchKey())) })
						b.ReportMetric(float64(c.totalProposedEntries()-before)/float64(b.N), "entries/op")
					})
				}
			}
		}
	}
}

// BenchmarkLocalReplay answers duplicates of settled keys from memory, among 100,000 records.
func BenchmarkLocalReplay(b *testing.B) {
	c := startTestCluster(b, 1, "", nil)
	n := c.nodes[0]

	const keys = 100_000
	var names []string
	for len(names) < keys {
		var reserves, commits []*fsm.Command
		for range 500 {
			names = append(names, benchKey())
			reserves = append(reserves, reserveCmd(names[len(names)-1]))
		}
		d, err := n.Propose(b.Context(), reserves, 0)
		if err != nil {
			b.Fatal(err)
		}
		for i, r := range d.Results {
			commits = append(commits, commitCmd(reserves[i].Key, r.Record.Token))
		}
		if _, err := n.Propose(b.Context(), commits, 0); err != nil {
			b.Fatal(err)
		}
	}

	for _, callers := range []int{1, 64} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			local := n.localResponses.Load()
			var next atomic.Uint64
			ctx, cancel := context.WithTimeout(b.Context(), time.Hour)
			defer cancel()
			benchmarkParallelCalls(b, callers, func(int) {
				c := reserveCmd(names[next.Add(1)*7919%keys])
				if d, err := n.Propose(ctx, []*fsm.Command{c}, 0); err != nil || d.Results[0].Outcome != fsm.OutcomeReplayed {
					b.Errorf("duplicate of a settled key: %+v, %v, want replayed", d, err)
				}
			})
			if n.localResponses.Load()-local < uint64(b.N) {
				b.Error("some duplicates were not replayed from memory")
			}
		})
	}
}

// BenchmarkForwardedBatchEncoding encodes and decodes the messages between a follower and the leader
// about a full batch. One operation is one command there and back.
func BenchmarkForwardedBatchEncoding(b *testing.B) {
	for _, size := range []int{1, 32, proposal.MaxForwardCommands} {
		b.Run(fmt.Sprintf("commands=%d", size), func(b *testing.B) {
			req := &peerpb.Propose{BudgetUs: 5_000_000}
			d := &fsm.Decision{Index: 1 << 20, Time: 1 << 50}
			for range size {
				cmd := reserveCmd(benchKey())
				req.Commands = append(req.Commands, cmd)
				d.Results = append(d.Results, fsm.Result{Outcome: fsm.OutcomeReserved, Record: &fsm.Record{
					Namespace: cmd.Namespace, Key: cmd.Key, RequestDigest: cmd.RequestDigest, AttemptID: cmd.AttemptId,
					Attempt: 1, Version: 1, Token: 1 << 50, CreatedAt: 1 << 50, ClaimedAt: 1 << 50, LeaseExpiresAt: 1 << 50,
				}})
			}

			b.ReportAllocs()
			for i := 0; i < b.N; i += size {
				frame, err := transport.AppendFrame(nil, &peerpb.Request{Id: 1, Body: &peerpb.Request_Propose{Propose: req}}, transport.MaxFrame)
				if err != nil {
					b.Fatal(err)
				}
				if err := transport.ReadFrame(bytes.NewReader(frame), &peerpb.Request{}, transport.MaxFrame); err != nil {
					b.Fatal(err)
				}

				frame, err = transport.AppendFrame(nil, &peerpb.Response{
					Id: 1, Body: &peerpb.Response_Decision{Decision: decisionToProto(d)},
				}, transport.MaxFrame)
				if err != nil {
					b.Fatal(err)
				}
				var resp peerpb.Response
				if err := transport.ReadFrame(bytes.NewReader(frame), &resp, transport.MaxFrame); err != nil {
					b.Fatal(err)
				}
				if o := outcomeFromLeaderResponse(&resp); len(o.Decision.Results) != size {
					b.Fatalf("decoded outcome = %+v, want %d results", o, size)
				}
			}
		})
	}
}
