package compat

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/prototext"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/encryption"
)

// archiveWriter applies a script to a state on a disk, and archives it.
type archiveWriter struct {
	t       *testing.T
	to      target.Target
	states  *storage.States
	machine *fsm.Machine
	keyFile string
	key     encryption.Key // the current one

	now      time.Time
	index    uint64
	pending  []raft.Log // not archived yet
	ops      map[fsmpb.Op]bool
	expected archiveExpectations
}

var fixtureOwner = archive.Owner{ClusterID: strings.Repeat("c0ffee00", 4), Instance: strings.Repeat("01", 16)}

// writeArchive fills dir with an archive, its key file, and archived.json. The segments have every
// type of entry and every operation.
func writeArchive(t *testing.T, dir string) {
	store := must(storage.Open(storage.Options{
		Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler), RaftLogger: hclog.NewNullLogger(),
		StallAfter: time.Hour, OnDamage: func(err error) { panic(err) },
	}))(t)
	defer store.Close()
	w := &archiveWriter{
		t: t, to: must(target.Open(filepath.Join(dir, "archive")))(t),
		states: store.States, machine: must(store.OpenState())(t),
		now: time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC), ops: map[fsmpb.Op]bool{},
		expected: archiveExpectations{Hashes: map[uint64]string{}, Responses: map[string]string{}},
	}

	w.applyCommandsBeforeBase()
	w.writeBase()
	w.applyKeyCommands()
	w.writeSegment(true)
	w.applyClusterCommands()
	w.writeSegment(false)
	w.applyNamespaceCommands()
	w.writeSegment(true)
	w.applyRulesOfLevel9()
	w.writeSegment(true)

	for op, name := range fsmpb.Op_name {
		if op != 0 && !w.ops[fsmpb.Op(op)] {
			t.Errorf("no segment has %s: add it to the script", name)
		}
	}

	w.expected.Last = w.index
	must(0, os.WriteFile(filepath.Join(dir, "keys"), []byte(w.keyFile), 0o600))(t)
	must(0, os.WriteFile(filepath.Join(dir, "archived.json"), must(json.MarshalIndent(w.expected, "", " "))(t), 0o600))(t)
}

func (w *archiveWriter) applyCommandsBeforeBase() {
	w.applyTextCommand("", `op: OP_INIT cluster_id: %q`, fixtureOwner.ClusterID)
	w.applyTextCommand("", `op: OP_LEVEL level: %d`, fsm.Level-1)
	w.applyTextCommand("", `op: OP_NODE_INFO node {id: "n1" instance: %q peer_address: "n1:4748"}`, fixtureOwner.Instance)
	w.applyTextCommand("", `op: OP_NAMESPACE_PUT namespace: "brief" `+
		`policy {ttl_us: 60000000 retention_us: 60000000 lease_us: 5000000 max_lease_us: 10000000}`)
	w.applyTextCommand("order-clear", `op: OP_COMMIT token: %d outcome_digest: "o" has_response: true response: "{}"`, w.reserve("order-clear", ""))
	w.applyTextCommand("order-brief", `op: OP_COMMIT namespace: "brief" token: %d outcome_digest: "o"`,
		w.reserve("order-brief", `namespace: "brief"`))
	w.applyTextCommand("order-erased", `op: OP_COMMIT token: %d outcome_digest: "o" has_response: true response: "{}"`,
		w.reserve("order-erased", `operation: "POST /customers/7"`))
	w.applyTextCommand("order-erased", `op: OP_REDACT reason: "before the level rises"`)
	w.reserve("order-across", "")
	w.rotateEncryptionKey()
	w.commitEncrypted("order-in-the-base")
}

func (w *archiveWriter) applyKeyCommands() {
	w.applyTextCommand("", `op: OP_INIT cluster_id: %q`, fixtureOwner.ClusterID)
	w.applyTextCommand("", `op: OP_LEVEL level: %d`, fsm.Level)
	across, _ := w.machine.Record("default", "order-across")
	w.applyTextCommand("order-across", `op: OP_EXTEND token: %d lease_us: 20000000`, across.Token)
	w.applyTextCommand("order-across", `op: OP_FAIL token: %d outcome_digest: "o" error_code: "declined"`, across.Token)

	w.commitEncrypted("order-first-key")
	w.rotateEncryptionKey()
	w.commitEncrypted("order-second-key")

	w.applyTextCommand("order-released", `op: OP_RELEASE token: %d`, w.reserve("order-released", `sent_key: "order 7"`))
	doubted := w.reserve("order-doubted", "")
	w.applyTextCommand("order-doubted", `op: OP_DOUBT token: %d`, doubted)
	w.recordStateHash()
	w.applyTextCommand("order-doubted", `op: OP_RESOLVE token: %d verdict: VERDICT_COMMITTED outcome_digest: "o" reason: "it was charged"`, doubted)
	w.applyTextCommand("order-redriven", `op: OP_DOUBT token: %d`, w.reserve("order-redriven", `redrive_for_us: 600000000 caller_epoch: 1`))
	w.reserve("order-redriven", `redrive_for_us: 600000000 caller_epoch: 1`)

	declined := w.reserve("order-unbound", "")
	w.applyTextCommand("order-unbound", `op: OP_DOUBT token: %d`, declined)
	w.applyTextCommand("order-unbound", `op: OP_RESOLVE token: %d verdict: VERDICT_NOT_APPLIED sure: true reason: "declined"`, declined)
	w.applyTextCommand("order-unbound", `op: OP_RESOLVE token: %d verdict: VERDICT_NOT_APPLIED unbound: true reason: "another card"`, declined)

	w.applyTextCommand("order-cancelled", `op: OP_CANCEL`)
	w.reserve("order-abandoned", "")
	w.applyTextCommand("order-abandoned", `op: OP_ABANDON request_digest: "sha256-0" attempt_id: "attempt-%012d"`, w.index)
	w.applyTextCommand("order-clear", `op: OP_REDACT reason: "a secret"`)
	w.applyTextCommand("", `op: OP_RESERVE fingerprint: "trade:x" request_digest: "sha256-0" attempt_id: "attempt-of-a-trade"`)
	replayed, _ := w.machine.Record("default", "order-clear")
	w.applyTextCommand("", `op: OP_REPLAYS replays {node_id: "n1" sequence: 1 `+
		`counts {namespace: "default" key: "order-clear" token: %d count: 2}}`, replayed.Token)
}

func (w *archiveWriter) applyClusterCommands() {
	secret := strings.Repeat("s", sha256.Size)
	w.applyTextCommand("", `op: OP_TOKEN_PUT grant {name: "admin" role: ROLE_ADMIN namespaces: "*" secrets {sha256: %q}}`, strings.ToUpper(secret))
	w.applyTextCommand("", `op: OP_TOKEN_PUT grant {name: "shop" role: ROLE_WRITE namespaces: "default" secrets {sha256: %q}}`, secret)
	w.applyTextCommand("", `op: OP_TOKEN_DELETE grant {name: "shop"} expected_version: %d`, w.machine.Credentials().ByName("shop").Version)

	w.applyTextCommand("", `op: OP_NODE_WISH wish: NODE_WISH_VOTER node {id: "n2" peer_address: "n2:4748"} `+
		`join {sha256: %q ends_at_us: %d}`, secret, w.now.Add(time.Hour).UnixMicro())
	w.applyTextCommand("", `op: OP_NODE_JOIN node {id: "n2" instance: "i2" peer_address: "n2:4748"} join {sha256: %q}`, secret)
	servers := []raft.Server{{ID: "n1", Address: "n1:4748"}, {ID: "n2", Address: "n2:4748"}}
	w.appendLogEntry(raft.LogConfiguration, raft.EncodeConfiguration(raft.Configuration{Servers: servers}))
	w.machine.Apply(w.index, &fsm.Entry{})
	w.recordStateHash()
	w.applyTextCommand("", `op: OP_NODE_INFO node {id: "n2" instance: "i2" peer_address: "n2:4748" version: "1"}`)
	w.applyTextCommand("", `op: OP_NODE_DRAIN node {id: "n2"} hold: true`)

	w.applyTextCommand("", `op: OP_TICK`)
	w.applyTextCommand("", `op: OP_TICK check_index: %d check_hash: %d`, w.index, w.machine.StateHash())
	w.appendLogEntry(raft.LogNoop, nil)
	w.appendLogEntry(raft.LogBarrier, nil)
}

func (w *archiveWriter) applyNamespaceCommands() {
	w.applyTextCommand("", `op: OP_NAMESPACE_PUT namespace: "moved"`)
	w.applyTextCommand("", `op: OP_NAMESPACE_HOLD namespace: "moved" reason: "an import"`)
	w.applyTextCommand("", `op: OP_SETTLE namespace: "moved" reason: "an import" `+
		`settlements {key: "order-imported" verdict: VERDICT_COMMITTED outcome_digest: "o"}`)
	w.applyTextCommand("", `op: OP_NAMESPACE_OPEN namespace: "moved" reason: "imported"`)
	w.recordStateHash()
	w.applyTextCommand("", `op: OP_NAMESPACE_DELETE namespace: "moved" force: true`)

	w.applyTextCommand("", `op: OP_NAMESPACE_PUT namespace: "shop" policy {ttl_us: 60000000 retention_us: 60000000}`)
	w.applyTextCommand("order-earlier", `op: OP_COMMIT namespace: "shop" token: %d outcome_digest: "o"`,
		w.reserve("order-earlier", `namespace: "shop"`))
	w.applyTextCommand("", `op: OP_NAMESPACE_PUT namespace: "shop" policy {keep_forever: true}`)
	w.applyTextCommand("order-kept", `op: OP_COMMIT namespace: "shop" token: %d outcome_digest: "o"`, w.reserve("order-kept", `namespace: "shop"`))

	w.now = w.now.Add(10 * time.Minute)
	if swept := w.applyTextCommand("", `op: OP_SWEEP limit: 100`); swept.Removed == 0 || swept.Kept != 2 {
		w.t.Errorf("the sweep removed %d records and kept %d, want some removed and 2 kept", swept.Removed, swept.Kept)
	}
	if forgot := w.applyTextCommand("", `op: OP_FORGET namespace: "shop" before_us: %d from_key: "order-k" limit: 10 reason: "old"`,
		w.now.UnixMicro()); forgot.Removed != 1 {
		w.t.Errorf("the forget removed %d records, want 1", forgot.Removed)
	}
	w.reserve("order-running", "")
}

func (w *archiveWriter) applyRulesOfLevel9() {
	w.applyTextCommand("", `op: OP_NAMESPACE_PUT namespace: "new" `+
		`policy {max_response_bytes_if_new: 262144 keep_forever_if_new: true ttl_us: 60000000}`)
	w.applyTextCommand("", `op: OP_NAMESPACE_PUT namespace: "new" policy {max_response_bytes: 1048576 caller: "cookie:größe"}`)
	w.applyTextCommand("order-versioned", `op: OP_COMMIT namespace: "new" token: %d outcome_digest: "o"`,
		w.reserve("order-versioned", `namespace: "new" digest_version: 1 operation: "POST /customers/7"`))
	w.applyTextCommand("order-versioned", `op: OP_REDACT namespace: "new" reason: "a person"`)

	refused := w.reserve("order-refused", "")
	w.applyTextCommand("order-refused", `op: OP_DOUBT token: %d unbound: true`, refused)
	w.recordStateHash()
	w.applyTextCommand("order-refused", `op: OP_RESOLVE token: %d verdict: VERDICT_NOT_APPLIED sure: true reason: "a 401"`, refused)
	w.reserve("00000000-03e8-7000-8000-000000000000", `namespace: "brief"`) // a UUIDv7 of 1970

	w.applyTextCommand("order-longer", `op: OP_COMMIT namespace: "brief" token: %d outcome_digest: "o"`,
		w.reserve("order-longer", `namespace: "brief"`))
	w.applyTextCommand("", `op: OP_NAMESPACE_PUT namespace: "brief" policy {ttl_us: 3600000000}`)
	w.now = w.now.Add(10 * time.Minute)
	w.applyTextCommand("", `op: OP_SWEEP limit: 100`)
	if _, stays := w.machine.Record("brief", "order-longer"); !stays {
		w.t.Error("the sweep removed a record whose namespace has a longer ttl by now, want it to stay")
	}
}

func (w *archiveWriter) reserve(key, fields string) (token uint64) {
	w.t.Helper()
	return w.applyTextCommand(key, `op: OP_RESERVE request_digest: "sha256-0" attempt_id: "attempt-%012d" %s`, w.index+1, fields).Record.Token
}

func (w *archiveWriter) rotateEncryptionKey() {
	w.key = encryption.NewKey()
	w.keyFile += w.key.Line(w.now)
	w.applyTextCommand("", `op: OP_ENCRYPTION_KEY encryption_key: %d`, uint64(w.key.ID()))
}

func (w *archiveWriter) commitEncrypted(key string) {
	record := &fsm.Record{Namespace: "default", Key: key, Token: w.reserve(key, "")}
	response := fmt.Sprintf(`{"receipt":%q}`, key)
	w.expected.Responses[key] = response
	w.apply(&fsm.Command{
		Op: fsmpb.Op_OP_COMMIT, Namespace: "default", Key: key, Token: record.Token, OutcomeDigest: "o",
		HasResponse: true, Response: w.key.Encrypt(encryptionBindingOf(record), encryption.Content{Response: []byte(response)}),
		EncryptionKey: uint64(w.key.ID()), ClearSize: int64(len(response)),
	})
}

// applyTextCommand applies a command that is given as text.
func (w *archiveWriter) applyTextCommand(key, format string, args ...any) fsm.Result {
	w.t.Helper()
	c := new(fsm.Command)
	must(0, prototext.Unmarshal(fmt.Appendf(nil, format, args...), c))(w.t)
	c.Key = key
	if c.Namespace == "" {
		c.Namespace = "default"
	}
	return w.apply(c)
}

func (w *archiveWriter) apply(c *fsm.Command) fsm.Result {
	w.t.Helper()
	w.now = w.now.Add(time.Second)
	e := &fsm.Entry{TimeUs: w.now.UnixMicro(), LeaseTimeUs: int64(w.index+1) * 1e6, LeaseTerm: 1, Commands: []*fsm.Command{c}}
	w.appendLogEntry(raft.LogCommand, must(fsm.EncodeEntry(e))(w.t))
	w.ops[c.Op] = true
	result := w.machine.Apply(w.index, e)[0]
	if result.Code != "" {
		w.t.Errorf("the command %v was refused with %s: %s", c, result.Code, result.Detail)
	}
	return result
}

func (w *archiveWriter) appendLogEntry(kind raft.LogType, data []byte) {
	w.index++
	w.pending = append(w.pending, raft.Log{Index: w.index, Term: 1, Type: kind, Data: data})
}

func (w *archiveWriter) recordStateHash() {
	w.expected.Hashes[w.index] = fmt.Sprintf("%016x", w.machine.StateHash())
}

func (w *archiveWriter) writeBase() {
	files := must(w.states.Files())(w.t)
	defer files.Close()
	list := files.List()
	list.Instance, list.NodeID = fixtureOwner.Instance, "n1"
	for i, f := range list.Files {
		file := must(files.Open(f.Name))(w.t)
		content := must(io.ReadAll(file))(w.t)
		_ = file.Close()
		list.Files[i].SHA256 = fmt.Sprintf("%x", sha256.Sum256(content))
		w.putObject(fixtureOwner.File(list.Files[i].SHA256), content)
	}
	w.putObject(list.Name(), list.Encode())
	w.recordStateHash()
	w.pending = nil
	clear(w.ops)
}

func (w *archiveWriter) writeSegment(withHash bool) {
	s := &archive.Segment{Owner: fixtureOwner, Time: w.machine.Now(), Entries: w.pending}
	if withHash {
		s.StateHash = w.machine.StateHash()
	}
	w.putObject(s.Name(), s.Encode())
	w.recordStateHash()
	w.pending = nil
}

func (w *archiveWriter) putObject(name archive.Name, content []byte) {
	must(0, w.to.Put(w.t.Context(), name.String(), bytes.NewReader(content), int64(len(content))))(w.t)
}
