package main

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

func TestRound(t *testing.T) {
	all, old := faultCatalogue(allGuards), []string{"node1", "node2", "node3", "gateway1", "python1"}
	of := func(seed uint64) []fault { return scheduleRound(rand.New(rand.NewPCG(seed, 0)), all, old) }
	for seed := range uint64(20) {
		faults := of(seed)
		if !slices.Equal(faults, of(seed)) || slices.Equal(faults, of(seed+1)) {
			t.Fatal("the seed does not decide the faults")
		}
		names := "callers,nginx,gateway,service,python,typescript,orm,java,ledger,leader,follower"
		for kind := range injectorsByKind {
			if kind != "outage" { // it comes once in a run
				names += "," + kind
			}
		}
		if _, err := chooseFaults(faults, names); err != nil {
			t.Fatal(err)
		}
		finish := slices.IndexFunc(faults, func(f fault) bool { return f.kind == "finish" })
		if before, _ := chooseFaults(faults[:finish], "upgrade"); len(before) != 5 {
			t.Fatalf("upgrades before the step that finishes them = %v, want all 5", before)
		}
	}
	if _, err := chooseFaults(all, "kill,pasue"); err == nil {
		t.Error("a misspelt fault is accepted")
	}
}

func TestEveryGuardIsHit(t *testing.T) {
	for _, guard := range allGuards {
		if _, err := chooseFaults(faultCatalogue(allGuards), "kill:"+guard+",pause:"+guard+",isolate:"+guard+",deploy:"+guard); err != nil {
			t.Error(err)
		}
	}
}

func TestChooseGuards(t *testing.T) {
	if guards, err := chooseGuards("java,gateway"); err != nil || !slices.Equal(guards, []string{"gateway", "java"}) {
		t.Errorf("chooseGuards of java,gateway = %v, %v, want [gateway java]", guards, err)
	}
	for _, list := range []string{"java", "gateway,jvaa", "gateway,gateway", ","} {
		if _, err := chooseGuards(list); err == nil {
			t.Errorf("chooseGuards(%q) succeeded, want an error", list)
		}
	}
}

func TestGuardWithoutBatchesIsFound(t *testing.T) {
	const metrics = `onced_requests_total{namespace="gateway",operation="batch",outcome="batch"} 10
onced_requests_total{namespace="python",operation="batch",outcome="batch"} 0
onced_requests_total{namespace="typescript",operation="batch",outcome="invalid_request"} 7
`
	if got := withoutBatches([]string{"gateway", "python", "typescript"}, metrics); !slices.Equal(got, []string{"python", "typescript"}) {
		t.Errorf("namespaces without batches = %v, want [python typescript]", got)
	}
}

func thisProcess() *program {
	return &program{Process: &localcluster.Process{Cmd: &exec.Cmd{Process: &os.Process{Pid: os.Getpid()}}}}
}

func TestFaultWithoutEffectFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{callers: newCallers(1, nil, nil, io.Discard)}
		for _, kind := range []string{"cut", "isolate", "reset", "hangup"} {
			if proof, err := injectorsByKind[kind](faultInjection{r, fault{kind: kind}, []*program{thisProcess()}}, t.Context()); err == nil {
				t.Errorf("the fault %s without traffic reported %q, want an error", kind, proof)
			}
		}
	})
}

func TestRouteWithoutProgressFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCallers(1, burstRoutes(allGuards), nil, io.Discard)
		for _, via := range c.burst {
			c.recordResponse(c.nextOrder(via), response{Recorded: true, Replayed: via == route{"python", redrivenPath}}, time.Now())
		}
		if err := c.awaitProgress(t.Context()); err == nil || !strings.Contains(err.Error(), "python/redriven") {
			t.Errorf("awaitProgress while python/redriven only replays = %v, want an error that names the route", err)
		}
	})
}

func TestCut(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	port, err := localcluster.FreePorts(2)
	must(err)
	r := &rig{nextPort: port}
	server := r.addProgram("echo", 1)
	listener, err := net.Listen("tcp", server.links[0].back)
	must(err)
	defer listener.Close()
	go func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			go io.Copy(c, c)
		}
	}()
	go server.links[0].serve(t.Context().Done())
	var c net.Conn
	must(awaitSuccess(t.Context(), "the link", func(context.Context) error {
		c, err = net.Dial("tcp", server.links[0].front)
		return err
	}))
	defer c.Close()
	must(c.SetDeadline(time.Now().Add(waitTimeout)))
	servers, b := &partitionSide{programs: []*program{server}}, []byte{1}

	r.network.startPartition(newPartitionSide(), servers, false) // from somebody else
	c.Write(b)
	_, err = c.Read(b)
	must(err)
	r.network.heal()

	for _, reset := range []bool{false, true} {
		calls, cut := server.calls.Load(), r.network.startPartition(servers, newPartitionSide(thisProcess()), reset)
		c.Write(b)
		must(waitUntil(t.Context(), "the cut", func() bool { return cut.held.Load() == 1 }))
		arrived := server.calls.Load() > calls
		r.network.heal()
		if _, err := c.Read(b); arrived != reset || (err != nil) != reset {
			t.Errorf("partition with reset = %v: call arrived = %v, read error = %v, want both only with reset",
				reset, arrived, err)
		}
	}
}
