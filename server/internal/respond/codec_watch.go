package respond

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// This file encodes watch and single-key responses so that they reference large values in the state
// without copying them. Slow clients would otherwise pin the copies in memory.

// Protobuf field numbers of WatchResponse, WatchEvent and KeyValue.
const (
	eventsFieldNumber, typeFieldNumber, kvFieldNumber, prevKVFieldNumber = 2, 1, 2, 3
	valueFieldNumber                                                     = 2
	// kvsFieldNumber is the field number of RangeResponse.Kvs.
	kvsFieldNumber = 2
)

// encodeWatch encodes m without copying its large values. It returns false if there are none, and
// the caller should use the standard encoder.
func encodeWatch(m *metasrvpb.WatchResponse) (mem.BufferSlice, bool) {
	large := false
	for _, e := range m.GetEvents() {
		large = large || len(e.GetKv().GetValue()) > ZeroCopyThresholdBytes || len(e.GetPrevKv().GetValue()) > ZeroCopyThresholdBytes
	}
	if !large {
		return nil, false
	}
	head, err := proto.Marshal(&metasrvpb.WatchResponse{Header: m.GetHeader(), Revision: m.GetRevision()})
	if err != nil {
		return nil, false
	}
	w := bufferChain{tail: head}
	for _, e := range m.GetEvents() {
		kv, prev := encodePairPrefix(e.GetKv()), encodePairPrefix(e.GetPrevKv())
		kind := protowire.AppendVarint(protowire.AppendTag(nil, typeFieldNumber, protowire.VarintType), uint64(e.GetType()))
		size := len(kind) + pairFieldSize(kvFieldNumber, e.GetKv(), kv) + pairFieldSize(prevKVFieldNumber, e.GetPrevKv(), prev)
		w.tail = protowire.AppendVarint(protowire.AppendTag(w.tail, eventsFieldNumber, protowire.BytesType), uint64(size))
		w.tail = append(w.tail, kind...)
		w.addPair(kvFieldNumber, e.GetKv(), kv)
		w.addPair(prevKVFieldNumber, e.GetPrevKv(), prev)
	}
	return w.finish(), true
}

// encodeRange encodes a response with a single large value without copying that value. It returns
// false for all other responses.
func encodeRange(m *metasrvpb.RangeResponse) (mem.BufferSlice, bool) {
	if len(m.GetKvs()) != 1 || len(m.GetKvs()[0].GetValue()) <= ZeroCopyThresholdBytes {
		return nil, false
	}
	head, err := proto.Marshal(&metasrvpb.RangeResponse{Header: m.GetHeader(), More: m.GetMore(), Count: m.GetCount()})
	if err != nil {
		return nil, false
	}
	w, kv := bufferChain{tail: head}, m.GetKvs()[0]
	w.addPair(kvsFieldNumber, kv, encodePairPrefix(kv))
	return w.finish(), true
}

// encodePairPrefix encodes all of p except the bytes of its value, which the caller must append.
func encodePairPrefix(p *metasrvpb.KeyValue) []byte {
	if p == nil {
		return nil
	}
	b, err := proto.Marshal(&metasrvpb.KeyValue{Key: p.GetKey(), CreateRevision: p.GetCreateRevision(), ModRevision: p.GetModRevision(), Version: p.GetVersion(), Holder: p.Holder})
	if err != nil {
		return nil // unreachable: only invalid strings make Marshal fail
	}
	return protowire.AppendVarint(protowire.AppendTag(b, valueFieldNumber, protowire.BytesType), uint64(len(p.GetValue())))
}

// pairFieldSize returns the encoded size of p, including the tag for the given field number. prefix
// is the result of encodePairPrefix(p).
func pairFieldSize(field protowire.Number, p *metasrvpb.KeyValue, prefix []byte) int {
	if p == nil {
		return 0
	}
	return protowire.SizeTag(field) + protowire.SizeBytes(len(prefix)+len(p.GetValue()))
}

// bufferChain builds an encoded message as a list of buffers, so that large values are not copied.
type bufferChain struct {
	buffers mem.BufferSlice
	tail    []byte
}

func (w *bufferChain) addPair(field protowire.Number, p *metasrvpb.KeyValue, prefix []byte) {
	if p == nil {
		return
	}
	value := p.GetValue()
	w.tail = protowire.AppendVarint(protowire.AppendTag(w.tail, field, protowire.BytesType), uint64(len(prefix)+len(value)))
	w.tail = append(w.tail, prefix...)
	if len(value) <= ZeroCopyThresholdBytes {
		w.tail = append(w.tail, value...)
		return
	}
	w.buffers = append(w.buffers, mem.SliceBuffer(w.tail), mem.SliceBuffer(value))
	w.tail = nil
}

func (w *bufferChain) finish() mem.BufferSlice {
	if len(w.tail) > 0 {
		w.buffers = append(w.buffers, mem.SliceBuffer(w.tail))
	}
	return w.buffers
}
