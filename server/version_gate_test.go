package server

import (
	"iter"
	"slices"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv/internal/devtools/released"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// A member stops at a command with a field that it doesn't know. So each field and enum value that
// a release lacks must make its command need a later version than the release has.
func TestNewFieldsOfCommandsHaveVersionGates(t *testing.T) {
	m := machine.New(Appliers()...)
	gated := 0
	for _, release := range released.All() {
		for number := range storagepb.CommandKind_name {
			kind := storagepb.CommandKind(number)
			payload := m.NewPayload(kind)
			if payload == nil {
				continue
			}
			for sample := range samples(payload.ProtoReflect(), nil) {
				lacks := release.FirstUnknownName(sample.Interface())
				if lacks == "" {
					continue
				}
				gated++
				if needs := m.RequiredVersion(kind, sample.Interface()); needs <= release.Version {
					t.Errorf("%s with %s is proposed at cluster version %d, but members of %s don't know that: gate it with state.WithRequiredVersion",
						kind, lacks, needs, release.Commit)
				}
			}
		}
	}
	if gated == 0 {
		t.Error("no command has anything that a release lacks")
	}
}

// samples returns messages of the type of m in which one field is set, at any depth. An enum field
// is set to each of its values. within has the types of the enclosing messages.
func samples(m protoreflect.Message, within []protoreflect.FullName) iter.Seq[protoreflect.Message] {
	return func(yield func(protoreflect.Message) bool) {
		name, fields := m.Descriptor().FullName(), m.Descriptor().Fields()
		if !yield(m.New()) || slices.Contains(within, name) {
			return
		}
		for i := range fields.Len() {
			field := fields.Get(i)
			for _, value := range sampleValues(m, field, append(slices.Clip(within), name)) {
				sample := m.New()
				switch {
				case field.IsList():
					sample.Mutable(field).List().Append(value)
				case field.IsMap():
					sample.Mutable(field).Map().Set(field.MapKey().Default().MapKey(), value)
				default:
					sample.Set(field, value)
				}
				if !yield(sample) {
					return
				}
			}
		}
	}
}

// sampleValues returns values for a field of m, or for the elements of a list or a map.
func sampleValues(m protoreflect.Message, field protoreflect.FieldDescriptor, within []protoreflect.FullName) (values []protoreflect.Value) {
	zero := m.NewField(field)
	switch {
	case field.IsList():
		zero = zero.List().NewElement()
	case field.IsMap():
		zero, field = zero.Map().NewValue(), field.MapValue()
	}
	switch zero := zero.Interface().(type) {
	case protoreflect.Message:
		for sample := range samples(zero, within) {
			values = append(values, protoreflect.ValueOfMessage(sample))
		}
		return values
	case protoreflect.EnumNumber:
		for i := range field.Enum().Values().Len() {
			values = append(values, protoreflect.ValueOfEnum(field.Enum().Values().Get(i).Number()))
		}
		return values
	}
	nonZero := map[protoreflect.Kind]protoreflect.Value{
		protoreflect.BoolKind: protoreflect.ValueOfBool(true), protoreflect.StringKind: protoreflect.ValueOfString("x"),
		protoreflect.BytesKind: protoreflect.ValueOfBytes([]byte("x")),
		protoreflect.Int32Kind: protoreflect.ValueOfInt32(1), protoreflect.Int64Kind: protoreflect.ValueOfInt64(1),
		protoreflect.Uint32Kind: protoreflect.ValueOfUint32(1), protoreflect.Uint64Kind: protoreflect.ValueOfUint64(1),
		protoreflect.Fixed64Kind: protoreflect.ValueOfUint64(1),
		protoreflect.FloatKind:   protoreflect.ValueOfFloat32(1), protoreflect.DoubleKind: protoreflect.ValueOfFloat64(1),
	}
	return []protoreflect.Value{nonZero[field.Kind()]}
}
