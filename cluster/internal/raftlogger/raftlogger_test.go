package raftlogger

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/lab/testio"
)

func TestHclogAdapterPassesLevelsAndFieldsToSlog(t *testing.T) {
	t.Parallel()
	var buf bytes.Buffer
	l := New(slog.New(slog.NewTextHandler(&buf, nil)))
	l.Named("transport").With("peer", "n2").Warn("slow", "error", errors.New("late"), "servers", hclog.Fmt("%d of %d", 2, 3), "odd")
	l.Debug("not wanted at this level")
	l.Error("not wanted at a stop", "error", &net.OpError{Op: "read", Err: net.ErrClosed})
	for _, want := range []string{"level=WARN", "msg=slow", "component=transport", "peer=n2", "error=late", `servers="2 of 3"`, "odd"} {
		if !strings.Contains(buf.String(), want) {
			t.Errorf("raft's warning lacks %q in slog's output: %s", want, buf.String())
		}
	}
	if strings.Contains(buf.String(), "not wanted") {
		t.Errorf("a debug message, or a connection that the node has closed, was logged at level info: %s", buf.String())
	}
}

// A real warning of raft: a transport that hides pre-vote.
func TestRaftWarnReachesSlog(t *testing.T) {
	t.Parallel()
	var buf testio.Buffer
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = "n1", New(slog.New(slog.NewTextHandler(&buf, nil)))
	_, inner := raft.NewInmemTransport("")
	mem := raft.NewInmemStore()
	r, err := raft.NewRaft(c, noopFSM{}, mem, mem, raft.NewInmemSnapshotStore(), struct{ raft.Transport }{inner})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Shutdown().Error(); err != nil {
		t.Fatal(err)
	}
	if got := buf.String(); !strings.Contains(got, "level=WARN") || !strings.Contains(got, "pre-vote is disabled") {
		t.Fatalf("slog's output is %q, want raft's warning that pre-vote is disabled", got)
	}
}

// noopFSM is a state machine that stores nothing.
type noopFSM struct{}

func (noopFSM) Apply(*raft.Log) any { return nil }

func (noopFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("none") }

func (noopFSM) Restore(io.ReadCloser) error { return nil }
