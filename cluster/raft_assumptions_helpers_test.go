package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

// bareRaft is raft with our settings, but without a Node, whose safeguards would hide what raft does.
// It is raft's state machine, and records what raft stores. It needs virtual time.
type bareRaft struct {
	*raft.Raft
	t         *testing.T
	id        raft.ServerID
	transport *raft.InmemTransport
	memory    *storage.Memory
	dir       string         // if set, log, term and vote are in our stores there
	disk      *storage.Store // open while raft runs on dir
	logs      raft.LogStore
	stable    raft.StableStore

	mu       sync.Mutex // guards the rest
	hooks    bareRaftHooks
	appended []raft.Log        // all that raft has tried to store
	settings map[string][]byte // the last value of each key that raft has stored
	applied  [][]byte
}

// bareRaftHooks run on raft's own goroutines. Each may be nil.
type bareRaftHooks struct {
	beforeAppend  func([]*raft.Log) error
	beforeSetting func()
	inRestore     func()
}

// startBareRafts returns three voters that have committed their whole logs. Only the first one
// campaigns, so it leads whenever it can. With a dir, that one uses our stores on the disk.
func startBareRafts(t *testing.T, dir string) (n1, n2, n3 *bareRaft) {
	t.Helper()
	var members raft.Configuration
	var all []*bareRaft
	for _, id := range []raft.ServerID{"n1", "n2", "n3"} {
		address, transport := raft.NewInmemTransport(raft.ServerAddress(id))
		members.Servers = append(members.Servers, raft.Server{ID: id, Address: address})
		all = append(all, &bareRaft{t: t, id: id, transport: transport, memory: storage.NewMemory(), settings: map[string][]byte{}})
	}
	n1, n2, n3 = all[0], all[1], all[2]
	n1.dir = dir
	for _, b := range all {
		b.start()
		t.Cleanup(b.stop)
		b.must(b.BootstrapCluster(members).Error())
	}
	n1.lead(n2, n3)
	return n1, n2, n3
}

func (b *bareRaft) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatalf("%s failed: %v", b.id, err)
	}
}

func (b *bareRaft) openStores() {
	b.t.Helper()
	b.logs, b.stable = b.memory.Logs, b.memory.Stable
	if b.dir == "" {
		return
	}
	disk, err := storage.Open(storage.Options{
		Dir: b.dir, Logger: slog.New(slog.DiscardHandler), RaftLogger: hclog.NewNullLogger(),
		OnDamage: func(err error) { b.t.Errorf("the store of %s halts: %v", b.id, err) },
	})
	b.must(err)
	b.disk, b.logs, b.stable = disk, disk.Logs, disk.Stable
}

func (b *bareRaft) start() {
	b.t.Helper()
	b.openStores()
	node := &Node{cfg: Config{NodeID: string(b.id), Multiplier: 1, SnapshotThreshold: 1000}, log: slog.New(slog.DiscardHandler)}
	conf := node.raftConfig()
	if b.id != "n1" {
		conf.HeartbeatTimeout, conf.ElectionTimeout = time.Hour, time.Hour
	}
	b.applied = nil

	r, err := raft.NewRaft(conf, bareRaftFSM{b}, bareRaftLog{b.logs, b}, bareRaftStable{b.stable, b},
		b.memory.Snapshots, unpipelinedTransport{b.transport})
	b.must(err)
	b.Raft = r
}

// stop also disconnects b.
func (b *bareRaft) stop() {
	b.t.Helper()
	b.must(b.Shutdown().Error())
	if b.disk != nil {
		b.must(b.disk.Close())
		b.disk = nil
	}
}

// lead connects n1 to these followers, and waits until they have applied all that it has.
func (b *bareRaft) lead(followers ...*bareRaft) {
	b.t.Helper()
	for _, f := range followers {
		b.transport.Connect(f.transport.LocalAddr(), f.transport)
	}
	b.await("the lead, and followers that have applied its log", func() bool {
		lags := func(f *bareRaft) bool { return f.AppliedIndex() != b.LastIndex() }
		return b.State() == raft.Leader && !lags(b) && !slices.ContainsFunc(followers, lags)
	})
}

func (b *bareRaft) await(what string, reached func() bool) {
	b.t.Helper()
	deadline := time.Now().Add(time.Minute)
	for synctest.Wait(); !reached(); synctest.Wait() {
		if time.Now().After(deadline) {
			b.t.Fatalf("%s has waited a minute for %s: it is %v in term %d, and has applied %d of %d entries",
				b.id, what, b.State(), b.CurrentTerm(), b.AppliedIndex(), b.LastIndex())
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (b *bareRaft) setHooks(hooks bareRaftHooks) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.hooks = hooks
}

func (b *bareRaft) currentHooks() bareRaftHooks {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.hooks
}

// failAppends makes the logs of these nodes take no entries. They still respond to heartbeats.
func failAppends(nodes ...*bareRaft) {
	for _, b := range nodes {
		b.setHooks(bareRaftHooks{beforeAppend: func([]*raft.Log) error { return errors.New("the disk fails") }})
	}
}

// entryData returns a command that our log accepts.
func (b *bareRaft) entryData(key string) []byte {
	b.t.Helper()
	data, err := fsm.EncodeEntry(&fsm.Entry{TimeUs: 1, Commands: []*fsm.Command{commitCmd(key, 1)}})
	b.must(err)
	return data
}

// startApply returns once raft has done all that it can do at once with a new entry.
func (b *bareRaft) startApply(key string) <-chan error {
	data, result := b.entryData(key), make(chan error, 1)
	go func() { result <- b.Apply(data, enqueueTimeout).Error() }()
	synctest.Wait()
	return result
}

func (b *bareRaft) appendedEntries() []raft.Log {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.appended)
}

func (b *bareRaft) hasAppended(key string) bool {
	data := b.entryData(key)
	return slices.ContainsFunc(b.appendedEntries(), func(l raft.Log) bool { return bytes.Equal(l.Data, data) })
}

func (b *bareRaft) appliedCommands() [][]byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.applied)
}

// headerOfN3 is that of all calls which a test makes itself.
var headerOfN3 = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n3"), Addr: []byte("n3")}

// caller returns a patient transport by which the test calls b.
func (b *bareRaft) caller() *raft.InmemTransport {
	_, caller := raft.NewInmemTransportWithTimeout("n3", time.Hour)
	caller.Connect(b.transport.LocalAddr(), b.transport)
	return caller
}

// receiveAppend gives b entries that follow its entry at previous.
func (b *bareRaft) receiveAppend(term, previous, commit uint64, entries ...*raft.Log) error {
	var before raft.Log
	if err := b.logs.GetLog(previous, &before); err != nil {
		return err
	}
	var response raft.AppendEntriesResponse
	err := b.caller().AppendEntries(b.id, b.transport.LocalAddr(), &raft.AppendEntriesRequest{
		RPCHeader: headerOfN3, Term: term, PrevLogEntry: previous, PrevLogTerm: before.Term, LeaderCommitIndex: commit, Entries: entries,
	}, &response)
	return errorUnlessAccepted(err, response.Success)
}

// receiveSnapshot gives b a snapshot that ends with its entry at index.
func (b *bareRaft) receiveSnapshot(term, index uint64) error {
	var last raft.Log
	if err := b.logs.GetLog(index, &last); err != nil {
		return err
	}
	var response raft.InstallSnapshotResponse
	err := b.caller().InstallSnapshot(b.id, b.transport.LocalAddr(), &raft.InstallSnapshotRequest{
		RPCHeader: headerOfN3, SnapshotVersion: raft.SnapshotVersionMax, Term: term, LastLogIndex: index, LastLogTerm: last.Term,
		Configuration: raft.EncodeConfiguration(b.GetConfiguration().Configuration()), ConfigurationIndex: 1,
	}, &response, bytes.NewReader(nil))
	return errorUnlessAccepted(err, response.Success)
}

// receiveVoteRequest asks as the target of a leadership transfer does, because a leader refuses other candidates.
func (b *bareRaft) receiveVoteRequest(term uint64) error {
	var response raft.RequestVoteResponse
	err := b.caller().RequestVote(b.id, b.transport.LocalAddr(), &raft.RequestVoteRequest{
		RPCHeader: headerOfN3, Term: term, LastLogTerm: term - 1, LastLogIndex: b.LastIndex(), LeadershipTransfer: true,
	}, &response)
	return errorUnlessAccepted(err, response.Granted)
}

func errorUnlessAccepted(err error, accepted bool) error {
	if err == nil && !accepted {
		return errors.New("it has refused the call")
	}
	return err
}

// unpipelinedTransport refuses the pipeline, as ours does.
type unpipelinedTransport struct{ *raft.InmemTransport }

func (unpipelinedTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

type bareRaftLog struct {
	raft.LogStore
	b *bareRaft
}

func (s bareRaftLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s bareRaftLog) StoreLogs(logs []*raft.Log) error {
	s.b.mu.Lock()
	for _, l := range logs {
		s.b.appended = append(s.b.appended, *l)
	}
	s.b.mu.Unlock()
	if hook := s.b.currentHooks().beforeAppend; hook != nil {
		if err := hook(logs); err != nil {
			return err
		}
	}
	return s.LogStore.StoreLogs(logs)
}

type bareRaftStable struct {
	raft.StableStore
	b *bareRaft
}

func (s bareRaftStable) Set(key, value []byte) error {
	s.recordSetting(key, value)
	return s.StableStore.Set(key, value)
}

func (s bareRaftStable) SetUint64(key []byte, value uint64) error {
	s.recordSetting(key, binary.BigEndian.AppendUint64(nil, value))
	return s.StableStore.SetUint64(key, value)
}

func (s bareRaftStable) recordSetting(key, value []byte) {
	if hook := s.b.currentHooks().beforeSetting; hook != nil {
		hook()
	}
	s.b.mu.Lock()
	defer s.b.mu.Unlock()
	s.b.settings[string(key)] = value
}

// bareRaftFSM is also its own snapshot, which is empty.
type bareRaftFSM struct{ b *bareRaft }

func (f bareRaftFSM) Apply(l *raft.Log) any {
	f.b.mu.Lock()
	defer f.b.mu.Unlock()
	f.b.applied = append(f.b.applied, l.Data)
	return nil
}

func (f bareRaftFSM) Restore(io.ReadCloser) error {
	if hook := f.b.currentHooks().inRestore; hook != nil {
		hook()
	}
	return nil
}

func (bareRaftFSM) StoreConfiguration(uint64, raft.Configuration) {}
func (f bareRaftFSM) Snapshot() (raft.FSMSnapshot, error)         { return f, nil }
func (bareRaftFSM) Persist(sink raft.SnapshotSink) error          { return sink.Close() }
func (bareRaftFSM) Release()                                      {}

// noopFSM is a state machine that stores nothing.
type noopFSM struct{}

func (noopFSM) Apply(*raft.Log) any { return nil }

func (noopFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("none") }

func (noopFSM) Restore(io.ReadCloser) error { return nil }
