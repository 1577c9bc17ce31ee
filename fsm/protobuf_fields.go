package fsm

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// protoFieldReader iterates over the fields of a protobuf message without the reflection of
// the protobuf package, which takes several times as long. It refuses only what
// that package refuses, too, or treats as an unknown field.
type protoFieldReader struct {
	b    []byte
	text string // the same as b; needed only to read texts
	err  error  // the first error, which ends the iteration

	n    protowire.Number
	kind protowire.Type
	v    uint64 // value of a number
	part []byte // value of anything else
	at   int    // offset after the field
}

var (
	errUnknownField = errors.New("a field is unknown")
	errNotUTF8      = errors.New("a text is not UTF-8")
)

// next moves to the next field. It returns false at the end, and after an error.
func (f *protoFieldReader) next() bool {
	if f.err != nil || f.at == len(f.b) {
		return false
	}

	var size int
	f.n, f.kind, size = protowire.ConsumeTag(f.b[f.at:])
	if size >= 0 {
		f.at += size
		switch f.kind {
		case protowire.VarintType:
			f.v, size = protowire.ConsumeVarint(f.b[f.at:])
		case protowire.Fixed64Type:
			f.v, size = protowire.ConsumeFixed64(f.b[f.at:])
		case protowire.BytesType:
			f.part, size = protowire.ConsumeBytes(f.b[f.at:])
		default: // no message has such a field
			size = protowire.ConsumeFieldValue(f.n, f.kind, f.b[f.at:])
		}
	}
	if size < 0 {
		f.err = protowire.ParseError(size)
		return false
	}

	f.at += size
	return true
}

func (f *protoFieldReader) expectWireType(kind protowire.Type) bool {
	if f.kind != kind {
		f.failUnknownField()
	}
	return f.kind == kind
}

// failUnknownField refuses the present field.
func (f *protoFieldReader) failUnknownField() { f.err = errUnknownField }

func (f *protoFieldReader) varint() uint64 {
	f.expectWireType(protowire.VarintType)
	return f.v
}

func (f *protoFieldReader) bool() bool { return f.varint() != 0 }

func (f *protoFieldReader) fixed64() uint64 {
	f.expectWireType(protowire.Fixed64Type)
	return f.v
}

// bytes returns the field's part of the message, without a copy.
func (f *protoFieldReader) bytes() []byte {
	if !f.expectWireType(protowire.BytesType) {
		return nil
	}
	return f.part[:len(f.part):len(f.part)]
}

func (f *protoFieldReader) string() string {
	if !f.expectWireType(protowire.BytesType) {
		return ""
	}
	s := f.text[f.at-len(f.part) : f.at]
	if !utf8.ValidString(s) {
		f.err = errNotUTF8
	}
	return s
}

// mergeMessage merges the present field into p.
func (f *protoFieldReader) mergeMessage(p proto.Message) {
	if !f.expectWireType(protowire.BytesType) {
		return
	}
	if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(f.part, p); err != nil {
		f.err = fmt.Errorf("a message in it: %w", err)
	}
}

// readMessageField merges the present field into p, or into a new message if p is nil.
func readMessageField[T any, P interface {
	*T
	proto.Message
}](f *protoFieldReader, p P) P {
	if p == nil {
		p = new(T)
	}
	f.mergeMessage(p)
	return p
}

func appendTextField(b []byte, n protowire.Number, s string) []byte {
	if s == "" {
		return b
	}
	return protowire.AppendString(protowire.AppendTag(b, n, protowire.BytesType), s)
}

func appendUintField(b []byte, n protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, n, protowire.VarintType), v)
}

func appendFixed64Field(b []byte, n protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendFixed64(protowire.AppendTag(b, n, protowire.Fixed64Type), v)
}

func appendBoolField(b []byte, n protowire.Number, v bool) []byte {
	return appendUintField(b, n, protowire.EncodeBool(v))
}

func appendBytesField(b []byte, n protowire.Number, part []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, n, protowire.BytesType), part)
}

// appendMessageField appends p as field n. It returns the error before if that is not nil, and
// otherwise the error of the encoding.
func appendMessageField(b []byte, n protowire.Number, p proto.Message, before error) ([]byte, error) {
	part, err := proto.MarshalOptions{Deterministic: true}.Marshal(p)
	if before != nil {
		err = before
	}
	return appendBytesField(b, n, part), err
}

// mustMarshal returns p as it is stored in an engine and in a snapshot.
func mustMarshal(p proto.Message) []byte {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(p)
	if err != nil { // a text that is not UTF-8; such texts never enter the log
		panic("fsm: " + err.Error())
	}
	return b
}

func hasUnknownFields(p proto.Message) bool { return len(p.ProtoReflect().GetUnknown()) > 0 }
