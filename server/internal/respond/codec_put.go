package respond

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The messages of Store.Put are encoded and decoded by hand. The metasrv leader needs about 20 µs
// for a put, and the protobuf library would take 1.5 µs of this time. Unusual messages are left to
// the library.

// decodePut decodes a request into m, which must be empty. It copies the key and the value. It
// returns false if the protobuf library must decode the request.
func decodePut(b []byte, m *metasrvpb.PutRequest) bool {
	var header, key, value []byte
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return false
		}
		b = b[n:]
		switch {
		case kind == protowire.VarintType && field == 4:
			var v uint64
			v, n = protowire.ConsumeVarint(b)
			m.PrevKv = v != 0
		// A second header would have to be merged.
		case kind == protowire.BytesType && field == 1 && header == nil:
			header, n = protowire.ConsumeBytes(b)
		case kind == protowire.BytesType && field == 2:
			key, n = protowire.ConsumeBytes(b)
		case kind == protowire.BytesType && field == 3:
			value, n = protowire.ConsumeBytes(b)
		default:
			return false
		}
		if n < 0 {
			return false
		}
		b = b[n:]
	}
	if header != nil {
		m.Header = &metasrvpb.RequestHeader{}
		if err := proto.Unmarshal(header, m.Header); err != nil {
			return false
		}
	}
	extra := make([]byte, len(key)+len(value))
	n := copy(extra, key)
	copy(extra[n:], value)
	m.Key, m.Value = extra[:n:n], extra[n:]
	return true
}

// maxMember is the longest member id in bytes for which encodePut writes a header. It keeps the
// length of the header below 128, so that the length takes one byte.
const maxMember = 64

// encodePut returns an encoded response. It returns false if the protobuf library must encode it.
func encodePut(m *metasrvpb.PutResponse) ([]byte, bool) {
	h := m.GetHeader()
	if h == nil || m.PrevKv != nil || h.Error != nil || h.AgeMs != nil || len(h.Member) > maxMember ||
		len(m.ProtoReflect().GetUnknown()) > 0 || len(h.ProtoReflect().GetUnknown()) > 0 {
		return nil, false
	}
	const most = 8*(2+10) + maxMember
	var extra [most]byte
	b := extra[:0]
	b = appendNumber(b, 1, h.ProtocolVersion)
	b = appendNumber(b, 2, h.ClusterId)
	b = appendNumber(b, 20, h.Revision)
	if h.Member != "" {
		b = protowire.AppendString(protowire.AppendTag(b, 21, protowire.BytesType), h.Member)
	}
	b = appendNumber(b, 24, h.ClusterIncarnation)
	b = appendNumber(b, 26, h.ClusterGeneration)
	b = appendNumber(b, 27, h.ClusterRestoredAtMs)
	if h.MembersDigest != 0 {
		b = protowire.AppendFixed32(protowire.AppendTag(b, 28, protowire.Fixed32Type), h.MembersDigest)
	}
	out := make([]byte, 0, 3+len(b))
	return protowire.AppendBytes(protowire.AppendTag(out, 1, protowire.BytesType), b), true
}

// appendNumber appends a varint field. It omits the field if v is 0.
func appendNumber(b []byte, field protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}
