package main

import (
	"io"
	"os"
	"os/exec"
	"testing"
	"testing/synctest"

	"github.com/onced/onced/internal/localcluster"
)

func currentProcessAsProgram() *program {
	return &program{Process: &localcluster.Process{Cmd: &exec.Cmd{Process: &os.Process{Pid: os.Getpid()}}}}
}

func TestNetworkFaultThatHitsNoTrafficIsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{callers: newCallers(1, nil, nil, io.Discard)}
		for _, kind := range []string{"cut", "isolate", "reset", "hangup"} {
			if proof, err := injectorsByKind[kind](faultInjection{
				r,
				fault{kind: kind},
				[]*program{currentProcessAsProgram()},
			}, t.Context()); err == nil {
				t.Errorf("the fault %s without traffic reported %q, want an error", kind, proof)
			}
		}
	})
}
