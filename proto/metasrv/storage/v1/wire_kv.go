package storagepb

import (
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/proto/metasrv/storage/wire"
)

// WireSize implements state.CodedByHand.
func (m *Put) WireSize() (int, bool) {
	if m == nil || len(m.ProtoReflect().GetUnknown()) > 0 {
		return 0, false
	}
	return wire.SizeBytes(m.Key) + wire.SizeBytes(m.Value) + wire.SizeBool(m.PrevKv) + wire.SizeVarint(m.Holder), true
}

// AppendWire implements state.CodedByHand.
func (m *Put) AppendWire(b []byte) []byte {
	b = wire.AppendBytes(b, 1, m.Key)
	b = wire.AppendBytes(b, 2, m.Value)
	b = wire.AppendBool(b, 3, m.PrevKv)
	return wire.AppendVarint(b, 4, m.Holder)
}

// DecodeWire implements state.CodedByHand.
func (m *Put) DecodeWire(b []byte) bool {
	r := wire.Read(b)
	m.Key = r.Bytes(1)
	m.Value = r.Bytes(2)
	m.PrevKv = r.Bool(3)
	m.Holder = r.Varint(4)
	return r.Done()
}

// LeftToProtobuf implements state.CodedByHand.
func (m *Put) LeftToProtobuf() []proto.Message { return nil }

// ShareWith makes other a shallow copy of m. It returns false if other is not a *KvResult. It is a
// fast path for state.Result.Decode, which runs for every write.
func (m *KvResult) ShareWith(other proto.Message) bool {
	to, ok := other.(*KvResult)
	if ok {
		to.Success, to.Deleted, to.Prev = m.GetSuccess(), m.GetDeleted(), m.GetPrev()
	}
	return ok
}
