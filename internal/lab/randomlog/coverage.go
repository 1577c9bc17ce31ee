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
func (cov Coverage) Add(c *fsm.Command) {
	cov[c.Op.String()] = true
	cov.addFields(c.ProtoReflect())
}

func (cov Coverage) addFields(m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		cov[string(f.FullName())] = true
		switch {
		case f.Message() == nil:
		case f.IsList():
			for i := range v.List().Len() {
				cov.addFields(v.List().Get(i).Message())
			}
		default:
			cov.addFields(v.Message())
		}
		return true
	})
}

// Missing returns the operations and fields of commands in fsm.proto that were never used.
func (cov Coverage) Missing() []string {
	names := protoFieldNamesOf(new(fsm.Command).ProtoReflect().Descriptor())
	for number, name := range fsmpb.Op_name {
		if fsm.KnownOp(fsmpb.Op(number)) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return cov[name] })
}

func protoFieldNamesOf(m protoreflect.MessageDescriptor) (names []string) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		names = append(names, string(f.FullName()))
		if f.Message() != nil {
			names = append(names, protoFieldNamesOf(f.Message())...)
		}
	}
	return names
}
