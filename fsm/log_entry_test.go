package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"github.com/onced/onced/fsm/fsmpb"
)

// sampleEntryPerOp returns an entry for each op, with every field that belongs to it.
func sampleEntryPerOp() map[string]*Entry {
	policy := &fsmpb.PolicyPatch{
		Preset: proto.String("gateway"), TtlUs: proto.Int64(1000), RetentionUs: proto.Int64(0),
		LeaseUs: proto.Int64(2000), MaxLeaseUs: proto.Int64(3000), RerunOnLeaseExpiry: proto.Bool(true),
		RerunOnExpired: proto.Bool(false), RejectDuplicates: proto.Bool(true), Redact: proto.Bool(false),
		MaxResponseBytes: proto.Int64(4), MaxRecords: proto.Int64(5), MaxBytes: proto.Int64(6),
		FingerprintWindowUs: proto.Int64(7), Caller: proto.String("none"),
	}

	commands := map[string]*Command{
		"reserve": {
			Op: fsmpb.Op_OP_RESERVE, Key: key1, Operation: "pay", RequestDigest: digestA, AttemptId: "attempt-0000000001",
			NotAfterUs: int64(t0) + 5, TtlUs: 6, LeaseUs: 7, CorrelationId: "corr",
		},
		"reserve_fingerprint": {Op: fsmpb.Op_OP_RESERVE, Fingerprint: "trade:kraken:BTC-USD:BUY:1:live", AttemptId: "attempt-0000000002"},
		"commit": {
			Op: fsmpb.Op_OP_COMMIT, Key: key1, Token: 1 << 60, Response: []byte(`{"a":"ü"}`), HasResponse: true,
			OutcomeDigest: "o1", Redacted: []string{"/a", "/b"}, ExpectedVersion: 3, CorrelationId: "corr",
		},
		"commit_encrypted": {
			Op: fsmpb.Op_OP_COMMIT, Key: key1, Token: 1, Response: []byte{1, 0xff, 0}, HasResponse: true, OutcomeDigest: "o1",
			EncryptionKey: 1 << 63, ClearSize: 2,
		},
		"settle_encrypted":       importCmd(settlementWithFakeCiphertext(importedOutcome(key1, verdictCommitted, "o1"), encKeyA)),
		"reserve_keyless":        {Op: fsmpb.Op_OP_RESERVE, Key: key1, AttemptId: "attempt-0000000001", LacksEncryptionKey: true},
		"reserve_sent_key":       {Op: fsmpb.Op_OP_RESERVE, Key: key1, AttemptId: "attempt-0000000001", SentKey: "order 7/é"},
		"reserve_digest_version": {Op: fsmpb.Op_OP_RESERVE, Key: key1, AttemptId: "attempt-0000000001", DigestVersion: 2},
		"forget":                 {Op: fsmpb.Op_OP_FORGET, BeforeUs: int64(t0), FromKey: key1, Limit: 500, Reason: "space", NotAfterUs: 9},
		"abandon":                {Op: fsmpb.Op_OP_ABANDON, Key: key1, AttemptId: "attempt-0000000001", FormerKeys: []string{"former-0001"}, Generation: 2},
		"encryption_key":         {Op: fsmpb.Op_OP_ENCRYPTION_KEY, EncryptionKey: encKeyA, Force: true, Credential: "admin", NotAfterUs: 9},
		"commit_omitted":         {Op: fsmpb.Op_OP_COMMIT, Key: key1, Token: 1, ResponseOmitted: true, OutcomeDigest: "o1"},
		"fail":                   {Op: fsmpb.Op_OP_FAIL, Key: key1, Token: 2, ErrorCode: "declined", OutcomeDigest: "o2"},
		"release":                {Op: fsmpb.Op_OP_RELEASE, Key: key1, Token: 3, Reason: "never sent", Actor: "gw"},
		"extend":                 {Op: fsmpb.Op_OP_EXTEND, Key: key1, Token: 4, LeaseUs: 9},
		"cancel":                 {Op: fsmpb.Op_OP_CANCEL, Key: key1, Reason: "withdrawn", NotAfterUs: 9},
		"resolve": {
			Op: fsmpb.Op_OP_RESOLVE, Key: key1, Token: 5, Verdict: fsmpb.Verdict_VERDICT_NOT_APPLIED, Reason: "looked", Actor: "ann",
		},
		"namespace_put":    {Op: fsmpb.Op_OP_NAMESPACE_PUT, AttemptId: "c1", ExpectedVersion: 2, Policy: policy},
		"namespace_delete": {Op: fsmpb.Op_OP_NAMESPACE_DELETE, AttemptId: "c2", Force: true},
		"node_info": {Op: fsmpb.Op_OP_NODE_INFO, Node: &fsmpb.Node{
			Id: "n1", Instance: "i", HttpAddress: "127.0.0.1:1", PeerAddress: "127.0.0.1:2", Version: "v1",
		}},
		"token_put": {
			Op: fsmpb.Op_OP_TOKEN_PUT, Grant: newTestCredential("gateway", RoleWrite, "secret", "orders", "payments"), ExpectedVersion: 4, Credential: "admin",
		},
		"token_delete": {Op: fsmpb.Op_OP_TOKEN_DELETE, Grant: &fsmpb.Credential{Name: "gateway"}, ExpectedVersion: 4, Credential: "admin"},
		"node_wish": {
			Op: fsmpb.Op_OP_NODE_WISH, Node: &fsmpb.Node{Id: "n4", PeerAddress: "127.0.0.1:3"}, Wish: fsmpb.NodeWish_NODE_WISH_VOTER,
			Join: &fsmpb.Secret{Sha256: hashJoinToken("token"), EndsAtUs: int64(t0) + 9},
		},
		"node_join":  {Op: fsmpb.Op_OP_NODE_JOIN, Node: &fsmpb.Node{Id: "n4", Instance: "i"}, Join: &fsmpb.Secret{Sha256: hashJoinToken("token")}},
		"node_drain": {Op: fsmpb.Op_OP_NODE_DRAIN, Node: &fsmpb.Node{Id: "n4"}, Hold: true},
		"sweep":      {Op: fsmpb.Op_OP_SWEEP, Limit: 100},
		"tick":       {Op: fsmpb.Op_OP_TICK, CheckIndex: 9, CheckHash: 1 << 63},
		"replays": {Op: fsmpb.Op_OP_REPLAYS, Replays: &fsmpb.ReplayBatch{
			NodeId: "n1", Sequence: 3, Counts: []*fsmpb.ReplayCount{{Namespace: "default", Key: key1, Token: 5, Count: 6, LastUs: 7}},
		}},
		"init":  {Op: fsmpb.Op_OP_INIT, ClusterId: "c"},
		"level": {Op: fsmpb.Op_OP_LEVEL, Level: 2, Force: true, Reason: "all nodes are new", Actor: "ann", NotAfterUs: 9},
		"hold":  {Op: fsmpb.Op_OP_LEVEL, Hold: true},
		"doubt": {Op: fsmpb.Op_OP_DOUBT, Key: key1, Token: 6, Reason: "the answer was cut"},
		"reserve_gateway": {
			Op: fsmpb.Op_OP_RESERVE, Key: key1, AttemptId: "attempt-0000000003", Holder: "host, 1, v1", CredentialDigest: "cred",
			CallerEpoch: 2, FormerKeys: []string{"order-1", "order-2"}, KeyBornUs: int64(t0),
		},
		"namespace_hold": {Op: fsmpb.Op_OP_NAMESPACE_HOLD, AttemptId: "c3", Reason: "the first import", Actor: "ann", NotAfterUs: 9},
		"namespace_open": {Op: fsmpb.Op_OP_NAMESPACE_OPEN, AttemptId: "c4", Reason: "all is in", Actor: "ann", ExpectedVersion: 3},
		"namespace_lead": {Op: fsmpb.Op_OP_NAMESPACE_PUT, AttemptId: "c5", Policy: &fsmpb.PolicyPatch{BirthLeadUs: proto.Int64(60_000_000)}},
		"settle": {Op: fsmpb.Op_OP_SETTLE, Reason: "from Redis", Actor: "ann", Settlements: []*fsmpb.Settlement{
			importedOutcome(key1, fsmpb.Verdict_VERDICT_COMMITTED, "o1"),
			{
				Key: "order-00000002", Verdict: fsmpb.Verdict_VERDICT_FAILED, ResponseOmitted: true,
				OutcomeDigest: "o2", Redacted: []string{"/a"}, ErrorCode: "declined",
			},
		}},
		"redact":          {Op: fsmpb.Op_OP_REDACT, Key: key1, Reason: "it names a person", Actor: "ann"},
		"release_unbound": {Op: fsmpb.Op_OP_RELEASE, Key: key1, Token: 3, Unbound: true},
		"resolve_sure": {
			Op: fsmpb.Op_OP_RESOLVE, Key: key1, Token: 5, Verdict: fsmpb.Verdict_VERDICT_NOT_APPLIED,
			Sure: true, Reason: "looked", Actor: "ann",
		},
	}

	out := make(map[string]*Entry, len(commands))
	for name, c := range commands {
		c.Namespace = "default"
		out[name] = &Entry{TimeUs: int64(t0), LeaseTimeUs: int64(leaseBase), Commands: []*Command{c}}
	}
	return out
}

func mustEncodeEntry(tb testing.TB, e *Entry) []byte {
	tb.Helper()
	b, err := EncodeEntry(e)
	if err != nil {
		tb.Fatal(err)
	}
	return b
}

func TestEntryRoundTrip(t *testing.T) {
	t.Parallel()
	for name, e := range sampleEntryPerOp() {
		got, err := DecodeEntry(mustEncodeEntry(t, e))
		if err != nil || !proto.Equal(got, e) {
			t.Errorf("entry %s after a round trip = %v, %v; want %v", name, got, err, e)
		}
	}
	if e, err := DecodeEntry(mustEncodeEntry(t, &Entry{})); err != nil || len(e.Commands) != 0 {
		t.Errorf("round trip of an empty entry: error = %v, want no error and no commands", err)
	}
}

// Every flipped bit and every cut of an entry is refused.
func TestDamagedLogEntryIsRefused(t *testing.T) {
	t.Parallel()
	b := mustEncodeEntry(t, sampleEntryPerOp()["commit"])
	refused := func(b []byte, want ...error) {
		t.Helper()
		e, err := DecodeEntry(b)
		check := CheckEntry(b)
		if e != nil || err == nil || check == nil {
			t.Fatalf("damaged log entry %x: DecodeEntry = %v, CheckEntry = %v; want both to refuse it", b, err, check)
		}
		for _, w := range want {
			if errors.Is(err, w) && errors.Is(check, w) {
				return
			}
		}
		t.Fatalf("damaged log entry: DecodeEntry = %v, CheckEntry = %v; want %v from both", err, check, want)
	}

	for i := range b {
		for bit := range 8 {
			bad := append([]byte(nil), b...)
			bad[i] ^= 1 << bit
			refused(bad, ErrDamaged)
		}
		refused(b[:i], ErrDamaged)
	}
	refused(append(append([]byte(nil), b...), 0), ErrDamaged)

	later := append([]byte{entryVersion + 1}, b[1:]...) // undamaged, in a future format
	binary.BigEndian.PutUint32(later[1:], entryChecksum(later))
	refused(later, ErrUnknownFormat)
	if CheckEntry(b) != nil {
		t.Fatal("CheckEntry refuses the undamaged entry")
	}
}

func addEntryHeader(payload []byte) []byte {
	b := append([]byte{entryVersion, 0, 0, 0, 0}, payload...)
	binary.BigEndian.PutUint32(b[1:], entryChecksum(b))
	return b
}

// An entry of a later version halts the node. It is never applied in part.
func TestLogEntryOfALaterVersionIsRefused(t *testing.T) {
	t.Parallel()
	field := protowire.AppendVarint(protowire.AppendTag(nil, 900, protowire.VarintType), 1)
	for name, e := range map[string]*Entry{
		"op 0":    {Commands: []*Command{{}}},
		"op 900":  {Commands: []*Command{{Op: 900}}},
		"op -1":   {Commands: []*Command{{Op: -1}}},
		"verdict": {Commands: []*Command{{Op: fsmpb.Op_OP_RESOLVE, Verdict: 4}}},
		"nil":     {Commands: []*Command{nil}},
	} {
		payload, err := proto.Marshal(e)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := DecodeEntry(addEntryHeader(payload)); !errors.Is(err, ErrUnknownFormat) {
			t.Errorf("%s: DecodeEntry = %v, want ErrUnknownFormat", name, err)
		}
		if CheckEntry(addEntryHeader(payload)) != nil {
			t.Errorf("%s: CheckEntry refuses the entry, want it to check only the version and checksum", name)
		}
		if _, err := EncodeEntry(e); !errors.Is(err, ErrUnknownFormat) {
			t.Errorf("%s: EncodeEntry = %v, want ErrUnknownFormat", name, err)
		}
	}

	all := sampleEntryPerOp()
	for name, m := range map[string]func() (*Entry, proto.Message){
		"entry":   func() (*Entry, proto.Message) { e := all["tick"]; return e, e },
		"command": func() (*Entry, proto.Message) { e := all["sweep"]; return e, e.Commands[0] },
		"policy":  func() (*Entry, proto.Message) { e := all["namespace_put"]; return e, e.Commands[0].Policy },
		"node":    func() (*Entry, proto.Message) { e := all["node_info"]; return e, e.Commands[0].Node },
		"batch":   func() (*Entry, proto.Message) { e := sampleEntryPerOp()["replays"]; return e, e.Commands[0].Replays },
		"outcome": func() (*Entry, proto.Message) { e := all["settle"]; return e, e.Commands[0].Settlements[1] },
		"count":   func() (*Entry, proto.Message) { e := all["replays"]; return e, e.Commands[0].Replays.Counts[0] },
	} {
		e, part := m()
		part.ProtoReflect().SetUnknown(field)
		payload, err := proto.Marshal(e)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := DecodeEntry(addEntryHeader(payload)); !errors.Is(err, ErrUnknownFormat) {
			t.Errorf("unknown field in the %s: DecodeEntry = %v, want ErrUnknownFormat", name, err)
		}
	}

	if _, err := DecodeEntry(addEntryHeader([]byte{0xff})); !errors.Is(err, ErrDamaged) {
		t.Errorf("payload that is not protobuf: DecodeEntry = %v, want ErrDamaged", err)
	}
	if _, err := EncodeEntry(&Entry{Commands: []*Command{reserveCmd("\xff", "a")}}); err == nil {
		t.Error("a text that is no UTF-8 gets into the log")
	}
	if _, err := EncodeEntry(nil); err != nil {
		t.Errorf("EncodeEntry(nil) = %v, want no error", err)
	}
}

// The entries that we encode by hand are identical with those of the protobuf
// package, and are decoded alike, whichever fields of fsm.proto a command has.
func TestEntryEncodingMatchesTheProtobufLibrary(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		e := &Entry{
			TimeUs: rapid.Int64().Draw(rt, "time"), LeaseTimeUs: rapid.Int64().Draw(rt, "lease time"), LeaseTerm: rapid.Uint64().Draw(rt, "term"),
		}
		for range rapid.IntRange(0, 3).Draw(rt, "commands") {
			c := new(Command)
			setRandomFields(rt, c.ProtoReflect())
			c.Op = fsmpb.Op(rapid.IntRange(1, int(fsmpb.Op_OP_INIT)).Draw(rt, "op"))
			c.Verdict = fsmpb.Verdict(rapid.IntRange(0, 3).Draw(rt, "verdict"))
			e.Commands = append(e.Commands, c)
		}
		want, err := proto.MarshalOptions{Deterministic: true}.Marshal(e)
		if err != nil {
			rt.Fatal(err)
		}
		got := mustEncodeEntry(t, e)
		if !bytes.Equal(got[entryHead:], want) {
			rt.Fatalf("EncodeEntry = %x\nwant the same as protobuf:\n%x", got[entryHead:], want)
		}
		if again, err := DecodeEntry(got); err != nil || !proto.Equal(again, e) {
			rt.Fatalf("entry after a round trip: error = %v\n got %v\nwant %v", err, again, e)
		}
	})
}

// setRandomFields sets random fields of m to random values.
func setRandomFields(rt *rapid.T, m protoreflect.Message) {
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		switch {
		case !rapid.Bool().Draw(rt, f.TextName()):
		case f.IsList():
			for range rapid.IntRange(0, 3).Draw(rt, "n") {
				m.Mutable(f).List().Append(randomFieldValue(rt, f, m.Mutable(f).List().NewElement()))
			}
		default:
			m.Set(f, randomFieldValue(rt, f, m.NewField(f)))
		}
	}
}

func randomFieldValue(rt *rapid.T, f protoreflect.FieldDescriptor, empty protoreflect.Value) protoreflect.Value {
	switch f.Kind() {
	case protoreflect.MessageKind:
		setRandomFields(rt, empty.Message())
		return empty
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(rapid.String().Draw(rt, "text"))
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes(rapid.SliceOf(rapid.Byte()).Draw(rt, "bytes"))
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(rapid.Bool().Draw(rt, "bool"))
	case protoreflect.EnumKind:
		return empty // set by the caller
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(rapid.Int64().Draw(rt, "int"))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(rapid.Uint32().Draw(rt, "uint"))
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOfUint64(rapid.Uint64().Draw(rt, "uint"))
	}
	rt.Fatalf("the test cannot draw a value for a field of kind %v", f.Kind())
	return empty
}

// Commands without a token carry the deadline of their call.
func TestTokenlessIsTrueForCallsWithoutAFencingToken(t *testing.T) {
	t.Parallel()
	for name, e := range sampleEntryPerOp() {
		c := e.Commands[0]
		want := c.Op == fsmpb.Op_OP_RESERVE || c.Op == fsmpb.Op_OP_CANCEL || strings.HasPrefix(name, "namespace") || strings.HasPrefix(name, "token") ||
			strings.HasPrefix(name, "node") && name != "node_info" || c.Op == fsmpb.Op_OP_LEVEL || c.Op == fsmpb.Op_OP_SETTLE || name == "redact" ||
			c.Op == fsmpb.Op_OP_ENCRYPTION_KEY || c.Op == fsmpb.Op_OP_FORGET
		if Tokenless(c) != want {
			t.Errorf("Tokenless(%s) = %t, want %t", name, !want, want)
		}
	}
}

// If an entry can be decoded, protobuf decodes it to the same, and it can be
// encoded and decoded again without a change. If it cannot, protobuf fails, too, or
// finds unknown parts, and the error is one of the two.
func FuzzDecodeEntry(f *testing.F) {
	for _, e := range sampleEntryPerOp() {
		b := mustEncodeEntry(f, e)
		f.Add(b)
		f.Add(b[entryHead:])
	}
	for _, command := range [][]byte{
		{0x12, 1, 0xff},                          // not UTF-8
		{0x08, 1, 0x08, 2},                       // a field twice
		{0x82, 0x02, 0},                          // a field of a later version
		{0x0d, 1, 2, 3, 4}, {0x13, 0x14}, {0x13}, // other wire types: a number, a group, a part of a group
		{0x62, 0, 0x82, 1, 0},                         // empty response, empty path
		{0xca, 1, 2, 0x0a, 0, 0xca, 1, 3, 0x12, 1, 1}, // two nodes are one
		{0xca, 1, 2, 0x30, 1},                         // a later version's node
		{0xda, 1, 4, 0x1a, 2, 0x30, 1},                // and its replay counts
		{0x0a, 0x81, 0x00, 'a', 0x80}, {0x07}, {0x00}, // 1 in too many bytes, and cut off; no fields
	} {
		command = append([]byte{0x08, 1}, command...)
		f.Add(append([]byte{0x12, byte(len(command))}, command...))
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		for _, b := range [][]byte{b, addEntryHeader(b)} { // also with a correct checksum
			e, err := DecodeEntry(b)
			if CheckEntry(b) == nil {
				p := new(Entry)
				reads := proto.Unmarshal(b[entryHead:], p) == nil && checkKnownEntryFields(p) == nil
				if reads != (err == nil) || reads && !proto.Equal(e, p) {
					t.Fatalf("DecodeEntry = %v, %v\nwant the same as protobuf:\n%v", e, err, p)
				}
			}
			if err != nil {
				if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrUnknownFormat) {
					t.Fatalf("DecodeEntry: error = %v, want ErrDamaged or ErrUnknownFormat", err)
				}
				continue
			}

			raw := mustEncodeEntry(t, e)
			if want, _ := (proto.MarshalOptions{Deterministic: true}).Marshal(e); !bytes.Equal(raw[entryHead:], want) {
				t.Fatalf("EncodeEntry = %x\nwant the same as protobuf:\n%x", raw[entryHead:], want)
			}
			again, err := DecodeEntry(raw)
			if err != nil || !proto.Equal(e, again) {
				t.Fatalf("entry after a round trip = %v, %v; want %v", again, err, e)
			}
		}
	})
}
