package respond

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A client that reads slowly leaves messages in memory. So the messages of Store.Watch, and
// responses with one pair, have no copies of large values. They refer to the values in the state.

// Field numbers of the messages in a WatchResponse, and of their parts.
const (
	eventsField, typeField, kvField, prevField = 2, 1, 2, 3
	valueField                                 = 2
	// kvsField is the field with the pairs in a RangeResponse.
	kvsField = 2
)

// encodeWatch encodes a message of a watch. It returns false if no value is large, so that the
// protobuf library can encode the message.
func encodeWatch(m *metasrvpb.WatchResponse) (mem.BufferSlice, bool) {
	large := false
	for _, e := range m.GetEvents() {
		large = large || len(e.GetKv().GetValue()) > MaxCopiedBytes || len(e.GetPrevKv().GetValue()) > MaxCopiedBytes
	}
	if !large {
		return nil, false
	}
	head, err := proto.Marshal(&metasrvpb.WatchResponse{Header: m.GetHeader(), Revision: m.GetRevision()})
	if err != nil {
		return nil, false
	}
	w := bufferChain{last: head}
	for _, e := range m.GetEvents() {
		kv, prev := encodePairPrefix(e.GetKv()), encodePairPrefix(e.GetPrevKv())
		kind := protowire.AppendVarint(protowire.AppendTag(nil, typeField, protowire.VarintType), uint64(e.GetType()))
		size := len(kind) + pairLength(kvField, e.GetKv(), kv) + pairLength(prevField, e.GetPrevKv(), prev)
		w.last = protowire.AppendVarint(protowire.AppendTag(w.last, eventsField, protowire.BytesType), uint64(size))
		w.last = append(w.last, kind...)
		w.addPair(kvField, e.GetKv(), kv)
		w.addPair(prevField, e.GetPrevKv(), prev)
	}
	return w.end(), true
}

// encodeRange encodes a response with one pair, without a copy of its value. It returns false if
// the protobuf library can encode the response. Larger responses are encoded by a Page.
func encodeRange(m *metasrvpb.RangeResponse) (mem.BufferSlice, bool) {
	if len(m.GetKvs()) != 1 || len(m.GetKvs()[0].GetValue()) <= MaxCopiedBytes {
		return nil, false
	}
	head, err := proto.Marshal(&metasrvpb.RangeResponse{Header: m.GetHeader(), More: m.GetMore(), Count: m.GetCount()})
	if err != nil {
		return nil, false
	}
	w, kv := bufferChain{last: head}, m.GetKvs()[0]
	w.addPair(kvsField, kv, encodePairPrefix(kv))
	return w.end(), true
}

// encodePairPrefix returns the encoding of a pair up to the content of its value, which comes last.
func encodePairPrefix(p *metasrvpb.KeyValue) []byte {
	if p == nil {
		return nil
	}
	b, err := proto.Marshal(&metasrvpb.KeyValue{Key: p.GetKey(), CreateRevision: p.GetCreateRevision(), ModRevision: p.GetModRevision(), Version: p.GetVersion()})
	if err != nil {
		return nil // these fields have no strings, so that can't happen
	}
	return protowire.AppendVarint(protowire.AppendTag(b, valueField, protowire.BytesType), uint64(len(p.GetValue())))
}

// pairLength returns the length of a field with a pair.
func pairLength(field protowire.Number, p *metasrvpb.KeyValue, fields []byte) int {
	if p == nil {
		return 0
	}
	return protowire.SizeTag(field) + protowire.SizeBytes(len(fields)+len(p.GetValue()))
}

// bufferChain builds an encoded message as a list of buffers, so that large values are not copied.
type bufferChain struct {
	done mem.BufferSlice
	last []byte
}

func (w *bufferChain) addPair(field protowire.Number, p *metasrvpb.KeyValue, fields []byte) {
	if p == nil {
		return
	}
	value := p.GetValue()
	w.last = protowire.AppendVarint(protowire.AppendTag(w.last, field, protowire.BytesType), uint64(len(fields)+len(value)))
	w.last = append(w.last, fields...)
	if len(value) <= MaxCopiedBytes {
		w.last = append(w.last, value...)
		return
	}
	w.done = append(w.done, mem.SliceBuffer(w.last), mem.SliceBuffer(value))
	w.last = nil
}

func (w *bufferChain) end() mem.BufferSlice {
	if len(w.last) > 0 {
		w.done = append(w.done, mem.SliceBuffer(w.last))
	}
	return w.done
}
