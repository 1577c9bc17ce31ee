package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/cluster/storage"
)

// snapshotPatience is how long the receiver of a snapshot may read nothing. It syncs as
// it reads, and a transfer that is given up starts from its first byte.
const snapshotPatience = 30 * time.Second

// receiverTimeout is how long the receiver has to say whether it can take a snapshot.
const receiverTimeout = 500 * time.Millisecond

// InstallSnapshot implements raft.Transport. It reads the state only for a node that responds
// and has enough free space, and sends it over a connection of its own.
func (t raftTransport) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	transfer, live := data.(*storage.Transfer)
	if live {
		format, err := t.negotiateSnapshotFormat(target)
		if err == nil {
			args.Size, err = transfer.BeginFor(t.n.ctx, format)
		}
		if err != nil {
			return err
		}
	}
	own := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Logger: hclog.NewNullLogger(), Timeout: snapshotPatience,
		Stream: snapshotStreamLayer{&raftStreamLayer{n: t.n, done: make(chan struct{})}},
	})
	defer own.Close()
	err := own.InstallSnapshot(id, target, args, resp, data)
	if live && err == nil && resp.Success {
		transfer.Installed(func() uint64 { return t.n.Followers().CommitIndexes()[string(id)] })
	}
	return err
}

// negotiateSnapshotFormat returns an error unless the node can take a snapshot, and the format in
// which it takes the files of a state. Nothing in those would stop a node that lacks a
// feature level, so such a node gets records.
func (t raftTransport) negotiateSnapshotFormat(target raft.ServerAddress) (format uint32, err error) {
	ctx, cancel := context.WithTimeout(t.n.ctx, t.n.dialAndHelloTimeout()+receiverTimeout)
	defer cancel()
	resp, err := t.n.Call(ctx, string(target), &peerpb.Request{
		Body: &peerpb.Request_Ping{Ping: &peerpb.Ping{OffersSnapshot: true}},
	})
	switch pong := resp.GetPong(); {
	case pong == nil:
	case !pong.Votes():
		err = errors.New("the node can store nothing: " + pong.Role)
	case pong.Level >= t.n.cfg.Level:
		format = pong.CheckpointFormat
	}
	return format, err
}

// snapshotStreamLayer opens connections for snapshots, and accepts none.
type snapshotStreamLayer struct{ *raftStreamLayer }

// Dial implements raft.StreamLayer.
func (l snapshotStreamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := l.raftStreamLayer.Dial(address, timeout)
	if err == nil {
		setTCPUserTimeout(c.(*trackedConn).raw, snapshotPatience)
	}
	return c, err
}
