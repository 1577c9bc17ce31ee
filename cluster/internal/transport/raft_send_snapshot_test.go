package transport

import (
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/lab/nodetest"
)

type endlessReader struct{}

func (endlessReader) Read(b []byte) (int, error) { return len(b), nil }

// It takes real TCP: the kernel ends a connection whose window stays closed.
func TestASnapshotTransferSurvivesAPauseOfTheReceiver(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	nodes := newTestNodes(t, 2)
	args := &raft.InstallSnapshotRequest{Size: 64 << 20}
	var response raft.InstallSnapshotResponse
	sent := make(chan error, 1)
	go func() {
		sent <- nodes[0].net.RaftTransport().InstallSnapshot("n2", raft.ServerAddress(nodes[1].addr()),
			args, &response, io.LimitReader(endlessReader{}, args.Size))
	}()

	call := nodetest.Receive(t, nodes[1].net.RaftTransport().Consumer())
	time.Sleep(2 * ackTimeout) // the receiver's disk pauses
	received, err := io.Copy(io.Discard, call.Reader)
	call.Respond(&raft.InstallSnapshotResponse{Success: received == args.Size}, err)

	if err := nodetest.Receive(t, sent); err != nil || !response.Success {
		t.Errorf("snapshot to a receiver that pauses: %d of %d bytes arrived, sender's err = %v; want all and no error",
			received, args.Size, err)
	}
}
