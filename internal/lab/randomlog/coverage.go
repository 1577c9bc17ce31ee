package randomlog

import (
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// Coverage is the set of operations and fields that commands have used.
type Coverage map[string]bool

// Add adds the operation of c, and every field that is set in it or in its messages.
func (used Coverage) Add(c *fsm.Command) {
	used[c.Op.String()] = true
	used.addFields(c.ProtoReflect())
}

func (used Coverage) addFields(m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		used[string(f.FullName())] = true
		switch {
		case f.Message() == nil:
		case f.IsList():
			for i := range v.List().Len() {
				used.addFields(v.List().Get(i).Message())
			}
		default:
			used.addFields(v.Message())
		}
		return true
	})
}

// Missing returns the operations and fields of commands in fsm.proto that were never used.
func (used Coverage) Missing() []string {
	names := fieldsOf(new(fsm.Command).ProtoReflect().Descriptor())
	for number, name := range fsmpb.Op_name {
		if fsm.KnownOp(fsmpb.Op(number)) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return used[name] })
}

func fieldsOf(m protoreflect.MessageDescriptor) (names []string) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		names = append(names, string(f.FullName()))
		if f.Message() != nil {
			names = append(names, fieldsOf(f.Message())...)
		}
	}
	return names
}
