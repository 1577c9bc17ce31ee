package identity

import (
	"encoding/hex"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/fsowner"
	"github.com/onced/onced/internal/history"
)

// FileName is the name of the identity in the data directory.
const FileName = "identity.json"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Identity says who this node is. It is kept outside the log: an empty log must not
// pass for a new node, nor a wiped disk for the old one.
type Identity struct {
	ClusterID string `json:"clusterId"` // empty until the first log entry has set it
	NodeID    string `json:"nodeId"`
	// Instance is random and made with the data directory. The same node id with
	// another instance means another disk.
	Instance string `json:"instance"`
	// Initialised means that raft may have run here. While it is false, this id and
	// instance have certainly never voted.
	Initialised bool     `json:"initialised"`
	Members     []Member `json:"members"`
	// Level is the feature level of the data (0: the first). LevelVersion is the
	// version that this node ran when it reached that level. Later versions must
	// not move either field: older versions read them first.
	Level        uint32 `json:"level,omitzero"`
	LevelVersion string `json:"levelVersion,omitzero"`
	// RestoredFrom lists the ids of the clusters that this one was made from, by
	// restores or recoveries.
	RestoredFrom string `json:"restoredFrom,omitzero"`
	// Restored means that this disk was made from a backup or an archive, and not by a recovery.
	Restored bool `json:"restored,omitzero"`
	// FormerMembers are those of the cluster that this disk was restored or recovered from.
	FormerMembers []Member `json:"formerMembers,omitzero"`
	// Successor is the id of a cluster that was made from this one. Once it is set, the
	// node does not start.
	Successor string `json:"successor,omitzero"`
	// Instances has the known instance of each node id, including this node's.
	Instances map[string]string `json:"instances"`
	// Came is the log index at which a node's instance joined, if that was after
	// the first start. Removed means that the instance was removed since.
	Came    map[string]uint64 `json:"came,omitzero"`
	Removed map[string]bool   `json:"removed,omitzero"`
	// Joined is the Came of this node. Joining means that it was admitted and may
	// have no data yet. Until it has, an empty log is not a loss.
	Joined  uint64 `json:"joined,omitzero"`
	Joining bool   `json:"joining,omitzero"`
	// Unchecked has, for each externalWitnessFile or archive that could not be compared when the node took
	// part, where the data ended then, or else allStartsChecked. OldCopy is set once such a source has objected:
	// then the node does not start.
	Unchecked map[string]uint64 `json:"unchecked,omitempty"`
	OldCopy   LogLoss           `json:"oldCopy,omitzero"`
	// Witnesses has a record of each externalWitnessFile that the node has written.
	Witnesses   map[string]history.WitnessRecord `json:"witnesses,omitempty"`
	EmptyStarts history.EmptyStarts              `json:"emptyStarts,omitempty"`
	// Origin is zero in a cluster that was founded, or restored by version 0.4.0 or older.
	Origin ForkPoint      `json:"origin,omitzero"`
	Uptime history.Uptime `json:"runs,omitzero"`
	// LogAhead is how far log time is ahead of the clock, as after --not-before.
	LogAhead fsm.Time `json:"logAheadUs,omitzero"`
	// Successors were found in the archive. Unlike Successor, they can be overruled.
	Successors []history.ClusterCreation `json:"successors,omitempty"`
	// Readdressed is zero unless an operator has given the members new addresses.
	Readdressed AddressOverrides `json:"readdressed,omitzero"`

	// The fields below are not in the file.
	Knows    uint32  `json:"-"` // the highest feature level of this version
	Progress uint64  `json:"-"` // the last log entry that this node has
	Witness  Witness `json:"-"` // what this node knows of the others' disks; nil: nothing
}

// Witness knows how much of the log the disks of the nodes have had.
type Witness interface {
	HighestIndexOfNode(id, instance string) uint64
}

// witnessedIndex returns the highest index that a disk is known to have had.
func (id Identity) witnessedIndex(node, instance string) uint64 {
	if id.Witness == nil {
		return 0
	}
	return id.Witness.HighestIndexOfNode(node, instance)
}

// Clone returns a copy whose members and maps may be changed.
func (id Identity) Clone() Identity {
	id.Members = slices.Clone(id.Members)
	id.Instances = maps.Clone(id.Instances)
	if id.Instances == nil {
		id.Instances = map[string]string{}
	}
	id.Came, id.Removed = maps.Clone(id.Came), maps.Clone(id.Removed)
	id.Unchecked, id.Witnesses = maps.Clone(id.Unchecked), maps.Clone(id.Witnesses)
	return id
}

// IsMember reports whether Members has that node.
func (id Identity) IsMember(nodeID string) bool {
	return slices.ContainsFunc(id.Members, func(m Member) bool { return m.ID == nodeID })
}

// UpdatePeerDisksFromLog updates the known disks from the nodes in the log.
func (id *Identity) UpdatePeerDisksFromLog(nodes []*fsmpb.NodeState) {
	for _, x := range nodes {
		node := x.Node
		if node.Id == id.NodeID || node.Instance == "" {
			continue
		}
		// After a crash the state is older than this file until a leader is elected. With
		// the disks of that time, the nodes would refuse each other and never elect one.
		if x.Joined < id.Came[node.Id] && node.Instance != id.Instances[node.Id] {
			continue
		}
		id.Instances[node.Id] = node.Instance
		if x.Joined > 0 {
			id.Came = WithMapEntry(id.Came, node.Id, x.Joined)
		}
		// Until the new disk has joined, an invitation leaves the former one known.
		if x.Wish == fsmpb.NodeWish_NODE_WISH_OUT || x.Join != nil && x.Joined == 0 {
			id.Removed = WithMapEntry(id.Removed, node.Id, true)
		} else {
			delete(id.Removed, node.Id)
		}
	}
}

// WithMapEntry sets an entry of one of the maps in an Identity, which may be nil, and returns the map.
func WithMapEntry[V any](m map[string]V, key string, value V) map[string]V {
	if m == nil {
		m = map[string]V{}
	}
	m[key] = value
	return m
}

// envelope is the content of identity.json. A damaged file must not be believed:
// a node that forgets an instance would let a wiped disk vote.
type envelope struct {
	Format   int            `json:"format"`
	Identity jsontext.Value `json:"identity"`
	CRC32C   string         `json:"crc32c"` // of the identity member, without white space
}

const fileFormat = 1

// Store holds the identity in memory and in its file.
type Store struct {
	path     string        // empty: in memory only
	progress func() uint64 // returns Identity.Progress; nil: 0
	witness  Witness       // Identity.Witness

	writing    sync.Mutex // orders the updates; get does not wait for their disk
	identityMu sync.Mutex // guards current
	current    Identity
}

// Open reads the identity in dir, or creates one on the first start, with a
// random instance and not initialised. If dir is empty, it is kept in memory. It
// must be called before storage.Open, which refuses data without an identity.
func Open(dir, nodeID string, members []Member, rand io.Reader) (*Store, error) {
	fresh := func() (Identity, error) {
		var b [16]byte
		if _, err := io.ReadFull(rand, b[:]); err != nil {
			return Identity{}, fmt.Errorf("cluster: no randomness for the instance: %w", err)
		}
		instance := hex.EncodeToString(b[:])
		return Identity{
			NodeID: nodeID, Instance: instance, Members: slices.Clone(members),
			Instances: map[string]string{nodeID: instance},
		}, nil
	}
	if dir == "" {
		id, err := fresh()
		return &Store{current: id}, err
	}

	if err := fsowner.MkdirAll(dir, 0o700); err != nil {
		return nil, storage.Refusef("data directory %s cannot be created: %w", dir, err)
	}
	s := &Store{path: filepath.Join(dir, FileName)}
	id, err := ReadFile(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		// Two processes that start at once must not both create one.
		unlock, err := storage.Lock(dir)
		if err != nil {
			return nil, err
		}
		defer unlock()
		return s, s.create(dir, fresh)
	}

	if refusal := storage.RefuseIfForbidden(err); refusal != nil {
		return nil, refusal
	}
	if err != nil {
		return nil, storage.Refusef("%s is damaged (%w): restore a good copy. If there is none: %s",
			s.path, err, storage.SeeDamaged)
	}
	if id.NodeID != nodeID {
		return nil, storage.Refusef("data directory %s belongs to node %s, not to %s: "+
			"use its own directory, or set --node-id %s", dir, id.NodeID, nodeID, id.NodeID)
	}

	s.current = id
	if !id.Initialised {
		// The list can be corrected until raft has run. After that the log has the
		// members.
		return s, s.Update(func(id *Identity) { id.Members = slices.Clone(members) })
	}
	return s, nil
}

func (s *Store) create(dir string, fresh func() (Identity, error)) error {
	if id, err := ReadFile(s.path); err == nil {
		return storage.Refusef("data directory %s is just being set up by another process, as node %s", dir, id.NodeID)
	}
	if err := RefuseDataWithoutIdentity(dir); err != nil {
		return err
	}
	id, err := fresh()
	if err != nil {
		return err
	}
	if err := WriteFile(s.path, id); err != nil {
		return storage.Refusef("%s cannot be written: %w", s.path, err)
	}
	s.current = id
	return nil
}

// InMemory returns a store of id that has no file.
func InMemory(id Identity) *Store { return &Store{current: id} }

// SetKnownLevel sets Identity.Knows. Call it before other goroutines use the store.
func (s *Store) SetKnownLevel(level uint32) { s.current.Knows = level }

// SetProgressSource says where Identity.Progress comes from. Call it before other goroutines use the store.
func (s *Store) SetProgressSource(progress func() uint64) { s.progress = progress }

// SetWitness says what handshakes tell other nodes about their disks. Call it before other goroutines use the store.
func (s *Store) SetWitness(w Witness) { s.witness = w }

// Get returns a copy of the identity.
func (s *Store) Get() Identity {
	var progress uint64
	if s.progress != nil {
		progress = s.progress()
	}
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	id := s.current.Clone()
	id.Progress, id.Witness = progress, s.witness
	return id
}

// Update changes the identity, durably before it returns. After an error nothing
// has changed. If f changes nothing, nothing is written.
func (s *Store) Update(f func(*Identity)) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	next := s.current.Clone()
	f(&next)
	if reflect.DeepEqual(next.Clone(), s.current.Clone()) {
		return nil
	}
	if s.path != "" {
		if err := WriteFile(s.path, next); err != nil {
			return fmt.Errorf("cluster: %s cannot be written: %w", s.path, err)
		}
	}
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	s.current = next.Clone()
	return nil
}

// ReadFile reads an identity, and returns an error if it is damaged.
func ReadFile(path string) (Identity, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return Identity{}, err
	}

	var doc envelope
	if err := json.Unmarshal(b, &doc, json.RejectUnknownMembers(true)); err != nil {
		return Identity{}, fmt.Errorf("not an identity: %w", err)
	}
	if doc.Format != fileFormat {
		return Identity{}, fmt.Errorf("format %d is not known to this version", doc.Format)
	}
	if err := doc.Identity.Compact(); err != nil {
		return Identity{}, fmt.Errorf("not an identity: %w", err)
	}
	if sum := checksum(doc.Identity); sum != doc.CRC32C {
		return Identity{}, fmt.Errorf("checksum %s, expected %q", sum, doc.CRC32C)
	}

	var id Identity // ignores members that a later version has added
	if err := json.Unmarshal(doc.Identity, &id); err != nil {
		return Identity{}, fmt.Errorf("not an identity: %w", err)
	}
	if id.NodeID == "" || id.Instance == "" {
		return Identity{}, errors.New("no node id or instance in it")
	}
	return id.Clone(), nil
}

func checksum(b []byte) string { return fmt.Sprintf("%08x", crc32.Checksum(b, castagnoli)) }

// WriteFile replaces the file atomically: new file, fsync, rename, fsync of the
// directory. Without the last, a power cut could bring the old file back.
func WriteFile(path string, id Identity) error {
	inner, err := json.Marshal(id, json.Deterministic(true))
	if err != nil {
		return err
	}
	b, err := json.Marshal(envelope{fileFormat, inner, checksum(inner)}, jsontext.Multiline(true))
	if err != nil {
		return err
	}
	return fsowner.ReplaceFile(path, append(b, '\n'), fsowner.ReplaceOptions{})
}

// LogLoss is a history.Loss in the identity.
type LogLoss struct {
	Had uint64 `json:"had"`
	Has uint64 `json:"has"`
}

// ForkPoint is where and when a restored or recovered cluster began. A node that joins learns it from the archive.
type ForkPoint struct {
	Fork history.Fork `json:"fork"`
	Date fsm.Time     `json:"dateUs,omitzero"`
}

// RandomHex returns n bytes of r in hexadecimal, for the id of a cluster or an instance. It panics if r fails.
func RandomHex(r io.Reader, n int) string {
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		panic("cluster: the random source failed: " + err.Error())
	}
	return hex.EncodeToString(b)
}
