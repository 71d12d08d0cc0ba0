package kv

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/proto/metasrv/storage/wire"
)

// Pair is a key-value pair with its revisions and version. Its byte slices must not be modified.
type Pair struct {
	Key, Value []byte
	// CreateRevision is the revision at which the key was most recently created.
	CreateRevision uint64
	// ModRevision is the revision of the last write.
	ModRevision uint64
	// Version is 1 when the key is created, and increases with each later write.
	Version uint64
	// Holder is the holder of package lock with which the key expires, or 0.
	Holder uint64
}

func (p *Pair) size() int { return len(p.Key) + len(p.Value) }

func (p *Pair) toProto() *storagepb.KvPair {
	return &storagepb.KvPair{
		Key: p.Key, Value: p.Value, CreateRevision: p.CreateRevision, ModRevision: p.ModRevision, Version: p.Version, Holder: p.Holder,
	}
}

// Protobuf field numbers of storagepb.KvRecord. Records are encoded by hand for speed, because
// every put reads and writes one. The encoding is identical to that of package proto.
const (
	createField  = 1
	modField     = 2
	versionField = 3
	valueField   = 4
	holderField  = 5
)

// encodeRecord encodes p as a KvRecord. It copies the value, so that the record doesn't pin the
// whole raft log entry in memory.
func encodeRecord(p *Pair) []byte {
	size := wire.SizeVarint(p.CreateRevision) + wire.SizeVarint(p.ModRevision) + wire.SizeVarint(p.Version) + wire.SizeBytes(p.Value) + wire.SizeVarint(p.Holder)
	b := make([]byte, 0, size)
	b = wire.AppendVarint(b, createField, p.CreateRevision)
	b = wire.AppendVarint(b, modField, p.ModRevision)
	b = wire.AppendVarint(b, versionField, p.Version)
	b = wire.AppendBytes(b, valueField, p.Value)
	return wire.AppendVarint(b, holderField, p.Holder)
}

// decodeRecord decodes the KvRecord b into p, leaving p.Key unchanged. p.Value aliases b. Like
// state.Decode, it rejects unknown fields.
func decodeRecord(b []byte, p *Pair) error {
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return fmt.Errorf("decode record: %w", protowire.ParseError(n))
		}
		b = b[n:]
		switch {
		case field == valueField && kind == protowire.BytesType:
			p.Value, n = protowire.ConsumeBytes(b)
		case field == createField && kind == protowire.VarintType:
			p.CreateRevision, n = protowire.ConsumeVarint(b)
		case field == modField && kind == protowire.VarintType:
			p.ModRevision, n = protowire.ConsumeVarint(b)
		case field == versionField && kind == protowire.VarintType:
			p.Version, n = protowire.ConsumeVarint(b)
		case field == holderField && kind == protowire.VarintType:
			p.Holder, n = protowire.ConsumeVarint(b)
		default:
			return fmt.Errorf("decode record: field %d is unknown to this version of metasrv", field)
		}
		if n < 0 {
			return fmt.Errorf("decode record: %w", protowire.ParseError(n))
		}
		b = b[n:]
	}
	return nil
}
