package rollback

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/latest"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/history"
)

// startReadTimeout is how long a start waits for one source of evidence. Then it goes on without it.
const startReadTimeout = 3 * time.Second

// The sources of evidence that a start may have to do without. These are the keys of identity.Identity.Unchecked
// and identity.Identity.Witnesses, so they are stored.
const (
	sourceWitnessFile = "witness-file"
	sourceBackupDir   = "backup-dir"
	sourceArchive     = "archive"
)

// Config is what a Checker needs of its node's settings. cluster.Config describes each.
type Config struct {
	NodeID, DataDir string
	Members         []identity.Member
	PeerAdvertise   string
	Wall            func() time.Time

	WitnessFile       string
	WitnessDisposable bool
	TrustedIndex      uint64

	BackupDir    string
	BackedUp     uint64
	NewestBackup func(dir string) (uint64, error)

	Archive           target.Target // nil: none
	IgnoredSuccessors []string
}

// Host is what a Checker needs of its node.
type Host interface {
	StartTask(func(context.Context)) // runs a goroutine until the node closes
	SetWarnings(source string, warnings ...idem.Warning)
	HaltWith(*storage.HaltError)
	IsHalted() bool

	RaftStarted() bool
	IsCaughtUpWithLeader() bool // it knows a leader, and has caught up with one
	AppliedIndex() uint64
	LogTime() (now fsm.Time, known bool)

	Network() *transport.Network // nil during CheckStoredEvidence
}

// Checker keeps a node from taking part with old data, with which keys would run twice. Data
// is old if it ends before an entry that the node has confirmed (an old copy), or if its cluster was
// replaced by a restored or recovered one (a successor). cluster/ROLLBACK.md lists every wait and refusal.
//
// Old data looks valid from inside, so the evidence comes from outside: from witness files, from the
// archive, and from the other nodes. A goroutine that has read a file or the archive posts what it found.
// DecideFromEvidence passes the posted values to the pure function history.Decide, and does no I/O. What
// another node says in a handshake is acted on at once, by the handshakeHandler or by CheckWithPeers.
//
// Node.open and Node.startRaft call these methods, in this order:
//
//  1. CheckStoredEvidence, before the port between nodes is open. It refuses, or sets IsWaitingForWitness.
//  2. RecordDowntimeStart, if the node has an archive.
//  3. CheckWithPeers, once the port is open, except at a first start.
//  4. StartWatchingEvidence.
//  5. AwaitWitnessOrLeaderApproval, in the background and only if IsWaitingForWitness.
//  6. RecordStartEndingWitnessWait, right before raft starts, except at a first start.
//  7. StartRecordingEvidence, once raft runs.
//
// Besides, the handshakeHandler calls IsWaitingForWitness and UptimeForPeers in each handshake, the
// archive's writer calls checkBeforeArchiveWrite before each object, and a backup calls SaveWitnessInBackupDir.
// The peer monitor adds to the Witness, and the log's cleanup reads it.
//
// Its goroutines are tasks of the node, and end with it. StartWatchingEvidence starts
// runExternalWitnessSync and watchExternalWitnessFailures for each external witness, and two that poll the
// archive. StartRecordingEvidence starts runLocalWitnessWriter and trackUptimeWithQuorum.
//
// A source may hang for ever. So the locks that are held during a call to one (externalWitnessFile.mu,
// archive.mu, family.mu and family.announceMu) are never taken by a handshake, a ping or a proposal.
// None of these four is taken under another. Under them come uncheckedMu or uptimeMu, and under those
// the identity's locks. witness.mu guards only a map.
//
// These hold at all times:
//   - While IsWaitingForWitness, raft does not run, and the node accepts no raft connection and writes no
//     external witness. Only a witness makes it wait; the archive never does.
//   - A source is read before it is written, so the node never overwrites the proof of a rollback.
//   - A node that goes on without a source stores where its data ended, in identity.Identity.Unchecked. If that
//     source appears later, it is compared with that index, and can still halt the node.
//   - A refusal that the next start might not find again is stored in the identity.
type Checker struct {
	cfg           Config
	host          Host
	id            *identity.Store
	log           *slog.Logger
	archiveWriter *archive.Writer // nil without an archive

	waiting atomic.Bool // see IsWaitingForWitness

	witness           *Witness
	localWitnessLoss  history.Loss // what the witness file in the data directory showed at the start
	externalWitnesses []*externalWitnessFile
	uncheckedMu       sync.Mutex // keeps their evidence and identity.Identity.Unchecked in step

	archive archiveRollbackEvidence
	family  otherClustersInArchive

	// The identity has the uptime too, but a full disk must not make the node forget a pause.
	uptime   latest.Value[history.Uptime]
	uptimeMu sync.Mutex // orders its changes
}

// New returns the checker of a node, and makes the archive's writer ask it before
// each object. writer is nil if the node has no archive.
func New(
	cfg Config, host Host, id *identity.Store, writer *archive.Writer, log *slog.Logger,
) *Checker {
	c := &Checker{cfg: cfg, host: host, id: id, log: log, archiveWriter: writer}
	if c.hasArchive() {
		writer.SetAdmitFunc(c.checkBeforeArchiveWrite)
	}
	return c
}

// Witness returns what the node knows of all disks. It is nil until CheckStoredEvidence.
func (c *Checker) Witness() *Witness { return c.witness }

func (c *Checker) hasArchive() bool { return c.archiveWriter != nil }

// IsWaitingForWitness reports whether the node must not take part yet, because it lacks a witness. c may be nil.
func (c *Checker) IsWaitingForWitness() bool { return c != nil && c.waiting.Load() }

// CheckStoredEvidence compares the data with the identity, the witness files and the archive.
func (c *Checker) CheckStoredEvidence(ctx context.Context) error {
	if err := c.openWitnesses(context.WithoutCancel(ctx)); err != nil {
		return err
	}
	c.readArchiveEvidenceAtStart(ctx)
	decision := c.DecideFromEvidence(false)
	if err := c.rememberAndReturnRefusal(decision); err != nil {
		return err
	}
	self := c.id.Get()
	if self.Initialised && decision.Action == history.Serve && decision.Reason != "" {
		c.log.Warn(decision.Reason)
	}
	c.uptime.Set(self.Uptime)
	c.waiting.Store(self.Initialised && decision.Action == history.Wait)
	return nil
}

// CheckWithPeers does the checks of a start that need the other nodes. firstRound limits the first
// question to them.
func (c *Checker) CheckWithPeers(ctx, firstRound context.Context) error {
	if err := c.askPeersForObjections(firstRound); err != nil {
		return err
	}
	return c.checkRelatedClustersAtStart(ctx)
}

// StartWatchingEvidence starts the goroutines that read the external witnesses and the archive again.
func (c *Checker) StartWatchingEvidence() {
	for _, ext := range c.externalWitnesses {
		c.host.StartTask(func(ctx context.Context) { c.watchExternalWitnessFailures(ctx, ext) })
		c.host.StartTask(func(ctx context.Context) { c.runExternalWitnessSync(ctx, ext) })
	}
	if c.hasArchive() {
		c.startPollingArchive()
	}
}

// StartRecordingEvidence starts the goroutines that record evidence for later starts. raft must run.
func (c *Checker) StartRecordingEvidence() {
	if c.hasArchive() {
		c.host.StartTask(c.trackUptimeWithQuorum)
	}
	c.host.StartTask(c.runLocalWitnessWriter)
}

// updateIdentityOrWarn stores a change that the node can do without. It only logs a failure.
func (c *Checker) updateIdentityOrWarn(change func(*identity.Identity)) {
	if err := c.id.Update(change); err != nil {
		c.log.Warn("cannot note what the node knows of its archive: the next start may misjudge a restored cluster", "error", err)
	}
}
