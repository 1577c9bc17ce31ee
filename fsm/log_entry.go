package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/onced/onced/fsm/fsmpb"
)

// Entry is one log entry: commands that are decided in order, at one time.
type Entry = fsmpb.Entry

// Command is one request to the machine. fsm.proto says which fields belong to
// which Op. Values are validated before they enter the log, but Apply accepts any
// content.
type Command = fsmpb.Command

// Tokenless reports whether c has no token that would make a late copy of it
// harmless. Such commands carry the deadline of their call in NotAfterUs, and do
// nothing if they are applied after it (docs/reference/semantics.md, section 3).
func Tokenless(c *Command) bool {
	switch c.Op {
	case fsmpb.Op_OP_RESERVE, fsmpb.Op_OP_CANCEL, fsmpb.Op_OP_NAMESPACE_PUT, fsmpb.Op_OP_NAMESPACE_DELETE,
		fsmpb.Op_OP_LEVEL, fsmpb.Op_OP_TOKEN_PUT, fsmpb.Op_OP_TOKEN_DELETE,
		fsmpb.Op_OP_NODE_WISH, fsmpb.Op_OP_NODE_JOIN, fsmpb.Op_OP_NODE_DRAIN,
		fsmpb.Op_OP_NAMESPACE_HOLD, fsmpb.Op_OP_NAMESPACE_OPEN, fsmpb.Op_OP_SETTLE, fsmpb.Op_OP_REDACT,
		fsmpb.Op_OP_ENCRYPTION_KEY, fsmpb.Op_OP_FORGET:
		return true
	}
	return false
}

var (
	// ErrDamaged means that stored bytes are not what was written.
	ErrDamaged = errors.New("fsm: damaged data")
	// ErrUnknownFormat means that the bytes are undamaged, but were written by a
	// version that knows more than this one.
	ErrUnknownFormat = errors.New("fsm: unknown format or operation")
)

// An entry in the log has one byte of format version, the CRC32C of that byte and
// the payload (big-endian), and the payload, a protobuf Entry.
const (
	entryVersion = 1
	entryHead    = 1 + crc32.Size
)

// EncodeEntry returns e as the log stores it. It refuses everything that
// DecodeEntry refuses, such as an unknown op, and texts that are not UTF-8. So
// nothing that would halt a node gets into the log.
func EncodeEntry(e *Entry) ([]byte, error) {
	if err := checkKnownEntryFields(e); err != nil {
		return nil, err
	}
	size := entryHead
	for _, c := range e.GetCommands() {
		size += estimateCommandSize(c)
	}
	b, err := appendLogEntryProtobuf(append(make([]byte, 0, size), entryVersion, 0, 0, 0, 0), e)
	if err != nil {
		return nil, fmt.Errorf("fsm: encode entry: %w", err)
	}
	binary.BigEndian.PutUint32(b[1:], entryChecksum(b))
	return b, nil
}

// DecodeEntry parses what EncodeEntry returned. The entry does not refer to b. The
// error is ErrDamaged or ErrUnknownFormat, and the node that reads it from its log
// must halt. A field that this version does not know is ErrUnknownFormat: if the
// node ignored it, it would decide differently from the node that wrote it.
func DecodeEntry(b []byte) (*Entry, error) { return new(EntryDecoder).Decode(b) }

// EntryDecoder decodes one entry after the other into the same memory.
type EntryDecoder struct{ commands []Command }

// Decode is DecodeEntry, but the next call overwrites the commands. What they refer to
// stays valid, and Apply keeps no more than that.
func (d *EntryDecoder) Decode(b []byte) (*Entry, error) {
	if err := CheckEntry(b); err != nil {
		return nil, err
	}
	e, err := d.readEntry(b[entryHead:])
	switch {
	case errors.Is(err, errUnknownField):
		return nil, fmt.Errorf("%w: entry: %v", ErrUnknownFormat, err)
	case err != nil:
		return nil, fmt.Errorf("%w: entry: %v", ErrDamaged, err)
	}
	for _, c := range e.Commands {
		if err := checkKnownCommandFields(c); err != nil {
			return nil, err
		}
	}
	return e, nil
}

// CheckEntry checks only the checksum and the format version of an entry. In every
// version, also later ones, an entry begins with these five bytes.
func CheckEntry(b []byte) error {
	switch {
	case len(b) < entryHead:
		return fmt.Errorf("%w: entry of %d bytes", ErrDamaged, len(b))
	case binary.BigEndian.Uint32(b[1:]) != entryChecksum(b):
		return fmt.Errorf("%w: entry checksum", ErrDamaged)
	case b[0] != entryVersion: // the checksum is right, so another version wrote it
		return fmt.Errorf("%w: entry format %d", ErrUnknownFormat, b[0])
	}
	return nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func entryChecksum(b []byte) uint32 {
	return crc32.Update(crc32.Update(0, castagnoli, b[:1]), castagnoli, b[entryHead:])
}

// checkKnownEntryFields refuses operations and fields of later versions.
func checkKnownEntryFields(e *Entry) error {
	if hasUnknownFields(e) {
		return fmt.Errorf("%w: unknown field in an entry", ErrUnknownFormat)
	}
	for _, c := range e.GetCommands() {
		if c != nil && hasUnknownFields(c) {
			return fmt.Errorf("%w: unknown field in a command", ErrUnknownFormat)
		}
		if err := checkKnownCommandFields(c); err != nil {
			return err
		}
	}
	return nil
}

// KnownOp reports whether this version knows op.
func KnownOp(op fsmpb.Op) bool {
	_, ok := fsmpb.Op_name[int32(op)]
	return ok && op != fsmpb.Op_OP_UNSPECIFIED
}

// checkKnownCommandFields refuses an unknown operation, and unknown fields in the messages
// inside c. The caller checks the fields of c itself.
func checkKnownCommandFields(c *Command) error {
	switch {
	case !KnownOp(c.GetOp()):
		return fmt.Errorf("%w: op %d", ErrUnknownFormat, c.GetOp())
	case c.Verdict < 0 || c.Verdict > fsmpb.Verdict_VERDICT_NOT_APPLIED:
		return fmt.Errorf("%w: verdict %d", ErrUnknownFormat, c.Verdict)
	case c.Policy != nil && hasUnknownFields(c.Policy),
		c.Node != nil && hasUnknownFields(c.Node),
		c.Replays != nil && hasUnknownFields(c.Replays):
		return fmt.Errorf("%w: unknown field in a part of a command", ErrUnknownFormat)
	}
	if c.Grant != nil && (hasUnknownFields(c.Grant) ||
		slices.ContainsFunc(c.Grant.Secrets, func(s *fsmpb.Secret) bool { return hasUnknownFields(s) })) {
		return fmt.Errorf("%w: unknown field in a credential", ErrUnknownFormat)
	}
	if slices.ContainsFunc(c.Settlements, func(s *fsmpb.Settlement) bool {
		return hasUnknownFields(s) || s.Verdict < 0 || s.Verdict > fsmpb.Verdict_VERDICT_NOT_APPLIED
	}) {
		return fmt.Errorf("%w: unknown field in a settlement", ErrUnknownFormat)
	}
	for _, count := range c.Replays.GetCounts() {
		if hasUnknownFields(count) {
			return fmt.Errorf("%w: unknown field in a replay count", ErrUnknownFormat)
		}
	}
	return nil
}

// Every node reads every command, so entries are encoded and decoded without the
// reflection of the protobuf package. The bytes are the same (fsm.proto, messages
// Entry and Command), and it is several times faster.

// appendLogEntryProtobuf appends e, as protobuf's deterministic encoding does.
func appendLogEntryProtobuf(b []byte, e *Entry) ([]byte, error) {
	b = appendUintField(b, 1, uint64(e.GetTimeUs()))
	var one []byte
	for _, c := range e.GetCommands() {
		var err error
		if one, err = appendCommandProtobuf(one[:0], c); err != nil {
			return nil, err
		}
		b = appendBytesField(b, 2, one)
	}
	b = appendUintField(b, 3, uint64(e.GetLeaseTimeUs()))
	return appendUintField(b, 4, e.GetLeaseTerm()), nil
}

func appendCommandProtobuf(b []byte, c *Command) ([]byte, error) {
	b = appendUintField(b, 1, uint64(c.Op))
	b = appendTextField(b, 2, c.Namespace)
	b = appendTextField(b, 3, c.Key)
	b = appendTextField(b, 4, c.Fingerprint)
	b = appendTextField(b, 5, c.Operation)
	b = appendTextField(b, 6, c.RequestDigest)
	b = appendTextField(b, 7, c.AttemptId)
	b = appendFixed64Field(b, 8, c.Token)
	b = appendUintField(b, 9, uint64(c.NotAfterUs))
	b = appendUintField(b, 10, uint64(c.TtlUs))
	b = appendUintField(b, 11, uint64(c.LeaseUs))

	if len(c.Response) > 0 {
		b = appendBytesField(b, 12, c.Response)
	}
	b = appendBoolField(b, 13, c.HasResponse)
	b = appendBoolField(b, 14, c.ResponseOmitted)
	b = appendTextField(b, 15, c.OutcomeDigest)
	for _, p := range c.Redacted {
		b = protowire.AppendString(protowire.AppendTag(b, 16, protowire.BytesType), p)
	}
	b = appendTextField(b, 17, c.ErrorCode)

	b = appendUintField(b, 18, c.ExpectedVersion)
	b = appendTextField(b, 19, c.Reason)
	b = appendTextField(b, 20, c.Actor)
	b = appendUintField(b, 21, uint64(c.Verdict))
	b = appendTextField(b, 22, c.CorrelationId)

	var err error
	if c.Policy != nil {
		b, err = appendMessageField(b, 23, c.Policy, err)
	}
	b = appendBoolField(b, 24, c.Force)
	if c.Node != nil {
		b, err = appendMessageField(b, 25, c.Node, err)
	}
	b = appendUintField(b, 26, uint64(c.Limit))
	if c.Replays != nil {
		b, err = appendMessageField(b, 27, c.Replays, err)
	}
	b = appendUintField(b, 28, c.CheckIndex)
	b = appendFixed64Field(b, 29, c.CheckHash)
	b = appendTextField(b, 30, c.ClusterId)

	b = appendTextField(b, 31, c.Holder)
	b = appendTextField(b, 32, c.CredentialDigest)
	b = appendUintField(b, 33, uint64(c.CallerEpoch))
	for _, k := range c.FormerKeys {
		b = protowire.AppendString(protowire.AppendTag(b, 34, protowire.BytesType), k)
	}
	b = appendUintField(b, 35, uint64(c.KeyBornUs))
	b = appendBoolField(b, 36, c.Unbound)
	b = appendBoolField(b, 37, c.Sure)

	b = appendUintField(b, 38, uint64(c.Level))
	b = appendBoolField(b, 39, c.Hold)
	b = appendTextField(b, 40, c.Credential)
	if c.Grant != nil {
		b, err = appendMessageField(b, 41, c.Grant, err)
	}
	b = appendUintField(b, 42, uint64(c.Wish))
	if c.Join != nil {
		b, err = appendMessageField(b, 43, c.Join, err)
	}

	for _, s := range c.Settlements {
		b, err = appendMessageField(b, 50, s, err)
	}
	b = appendTextField(b, 60, c.Probe)
	b = appendTextField(b, 61, c.Traceparent)
	b = appendUintField(b, 70, uint64(c.RedriveForUs))
	b = appendBoolField(b, 71, c.AllAttempts)
	b = appendFixed64Field(b, 100, c.EncryptionKey)
	b = appendUintField(b, 101, uint64(c.ClearSize))
	b = appendBoolField(b, 102, c.LacksEncryptionKey)
	b = appendTextField(b, 110, c.SentKey)
	b = appendUintField(b, 111, c.Generation)
	b = appendUintField(b, 130, uint64(c.DigestVersion))
	b = appendUintField(b, 131, uint64(c.BeforeUs))
	b = appendTextField(b, 132, c.FromKey)

	if err == nil && !isCommandValidUTF8(c) {
		err = errNotUTF8
	}
	return b, err
}

// estimateCommandSize estimates the encoded size of c: a little more than most commands
// need, and too little for a few.
func estimateCommandSize(c *Command) int {
	return 40 + len(c.Namespace) + len(c.Key) + len(c.Operation) + len(c.RequestDigest) +
		len(c.AttemptId) + len(c.Response) + len(c.OutcomeDigest) + len(c.CorrelationId) +
		len(c.Holder) + len(c.CredentialDigest) + len(c.Traceparent) + len(c.SentKey)
}

func isCommandValidUTF8(c *Command) bool {
	for _, s := range [...]string{
		c.Namespace, c.Key, c.Fingerprint, c.Operation, c.RequestDigest, c.AttemptId,
		c.OutcomeDigest, c.ErrorCode, c.Reason, c.Actor, c.CorrelationId, c.ClusterId,
		c.Holder, c.CredentialDigest, c.Credential, c.Probe, c.Traceparent, c.SentKey, c.FromKey,
	} {
		if !utf8.ValidString(s) {
			return false
		}
	}
	invalid := func(s string) bool { return !utf8.ValidString(s) }
	return !slices.ContainsFunc(c.Redacted, invalid) && !slices.ContainsFunc(c.FormerKeys, invalid)
}

// readEntry parses an entry. Its commands share one allocation, so a reference to
// one keeps all of them in memory.
func (d *EntryDecoder) readEntry(b []byte) (*Entry, error) {
	n := 0
	for f := (protoFieldReader{b: b}); f.next(); {
		if f.n == 2 {
			n++
		}
	}
	clear(d.commands)
	d.commands = slices.Grow(d.commands[:0], n)[:n]
	e := &Entry{Commands: make([]*Command, 0, n)}

	f := protoFieldReader{b: b}
	for f.next() {
		switch f.n {
		case 1:
			e.TimeUs = int64(f.varint())
		case 2:
			c := &d.commands[len(e.Commands)]
			e.Commands = append(e.Commands, c)
			if b := f.bytes(); f.err == nil {
				f.err = parseCommandProtobuf(b, c)
			}
		case 3:
			e.LeaseTimeUs = int64(f.varint())
		case 4:
			e.LeaseTerm = f.varint()
		default:
			f.failUnknownField()
		}
	}
	return e, f.err
}

// parseCommandProtobuf parses a command into c, which must be empty. All its texts share one
// allocation.
func parseCommandProtobuf(b []byte, c *Command) error {
	f := protoFieldReader{b: b, text: string(b)}
	for f.next() {
		switch f.n {
		case 1:
			c.Op = fsmpb.Op(f.varint())
		case 2:
			c.Namespace = f.string()
		case 3:
			c.Key = f.string()
		case 4:
			c.Fingerprint = f.string()
		case 5:
			c.Operation = f.string()
		case 6:
			c.RequestDigest = f.string()
		case 7:
			c.AttemptId = f.string()
		case 8:
			c.Token = f.fixed64()
		case 9:
			c.NotAfterUs = int64(f.varint())
		case 10:
			c.TtlUs = int64(f.varint())
		case 11:
			c.LeaseUs = int64(f.varint())
		case 12:
			c.Response = bytes.Clone(f.bytes())
		case 13:
			c.HasResponse = f.bool()
		case 14:
			c.ResponseOmitted = f.bool()
		case 15:
			c.OutcomeDigest = f.string()
		default:
			readRareCommandField(&f, c)
		}
	}
	return f.err
}

// readRareCommandField parses the fields that frequent commands do not have.
func readRareCommandField(f *protoFieldReader, c *Command) {
	switch f.n {
	case 16:
		c.Redacted = append(c.Redacted, f.string())
	case 17:
		c.ErrorCode = f.string()
	case 18:
		c.ExpectedVersion = f.varint()
	case 19:
		c.Reason = f.string()
	case 20:
		c.Actor = f.string()
	case 21:
		c.Verdict = fsmpb.Verdict(f.varint())
	case 22:
		c.CorrelationId = f.string()
	case 23:
		c.Policy = readMessageField(f, c.Policy)
	case 24:
		c.Force = f.bool()
	case 25:
		c.Node = readMessageField(f, c.Node)
	case 26:
		c.Limit = uint32(f.varint())
	case 27:
		c.Replays = readMessageField(f, c.Replays)
	case 28:
		c.CheckIndex = f.varint()
	case 29:
		c.CheckHash = f.fixed64()
	case 30:
		c.ClusterId = f.string()
	case 31:
		c.Holder = f.string()
	case 32:
		c.CredentialDigest = f.string()
	case 33:
		c.CallerEpoch = uint32(f.varint())
	case 34:
		c.FormerKeys = append(c.FormerKeys, f.string())
	case 35:
		c.KeyBornUs = int64(f.varint())
	case 36:
		c.Unbound = f.bool()
	case 37:
		c.Sure = f.bool()
	case 38:
		c.Level = uint32(f.varint())
	case 39:
		c.Hold = f.bool()
	case 40:
		c.Credential = f.string()
	case 41:
		c.Grant = readMessageField(f, c.Grant)
	case 42:
		c.Wish = fsmpb.NodeWish(f.varint())
	case 43:
		c.Join = readMessageField(f, c.Join)
	case 50:
		c.Settlements = append(c.Settlements, readMessageField[fsmpb.Settlement](f, nil))
	case 60:
		c.Probe = f.string()
	case 61:
		c.Traceparent = f.string()
	case 70:
		c.RedriveForUs = int64(f.varint())
	case 71:
		c.AllAttempts = f.bool()
	case 100:
		c.EncryptionKey = f.fixed64()
	case 101:
		c.ClearSize = int64(f.varint())
	case 102:
		c.LacksEncryptionKey = f.bool()
	case 110:
		c.SentKey = f.string()
	case 111:
		c.Generation = f.varint()
	case 130:
		c.DigestVersion = uint32(f.varint())
	case 131:
		c.BeforeUs = int64(f.varint())
	case 132:
		c.FromKey = f.string()
	default:
		f.failUnknownField()
	}
}
