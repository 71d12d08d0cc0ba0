package sharedlog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// maxRecordBytes is the size at which a new record begins. Reads decode whole records.
const maxRecordBytes = 256 << 10

// ErrDamaged means that an entry can't be read, or has a wrong checksum.
var ErrDamaged = errors.New("the log is damaged")

var (
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
	errChecksum = errors.New("wrong checksum")
)

// header begins a record, which replaces the entries after previous by count entries of one epoch.
type header struct {
	id ID
	// serial orders the records. A record keeps it when it moves to another segment.
	serial       uint64
	previous     datanode.Position
	epoch, count uint64
}

func (h *header) fields() [7]*uint64 {
	return [...]*uint64{(*uint64)(&h.id.Region), (*uint64)(&h.id.Replica), &h.serial, &h.previous.Epoch, &h.previous.Seq, &h.epoch, &h.count}
}

func (h *header) end() datanode.Position {
	return datanode.Position{Epoch: h.epoch, Seq: h.previous.Seq + h.count}
}

// record is a header and its entries. data is their encoding, and at is its place once it is
// stored.
type record struct {
	header
	entries []*datanodepb.Entry
	data    []byte
	at      location
	// index is its index in the segments, once it is stored.
	index uint64
}

// splitIntoRecords returns at least one record, without serial numbers and data.
func splitIntoRecords(id ID, previous datanode.Position, entries []*datanodepb.Entry) (records []record) {
	for len(entries) > 0 || len(records) == 0 {
		h, size := header{id: id, previous: previous, epoch: previous.Epoch}, 0
		for _, e := range entries {
			if h.count > 0 && (e.GetEpoch() != h.epoch || size >= maxRecordBytes) {
				break
			}
			h.epoch, h.count, size = e.GetEpoch(), h.count+1, size+EntrySize(e)
		}
		records = append(records, record{header: h, entries: entries[:h.count]})
		previous, entries = h.end(), entries[h.count:]
	}
	return records
}

func (r *record) encode() (err error) {
	body := &datanodepb.Entries{Entries: r.entries}
	data := make([]byte, crc32.Size, crc32.Size+len(r.fields())*binary.MaxVarintLen64+proto.Size(body))
	for _, field := range r.fields() {
		data = binary.AppendUvarint(data, *field)
	}
	if data, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(data, body); err != nil {
		return err
	}
	r.data = withChecksum(data)
	return nil
}

func decodeHeader(data []byte) (h header, body []byte, err error) {
	if body, err = verified(data); err != nil {
		return h, nil, err
	}
	for _, field := range h.fields() {
		value, n := binary.Uvarint(body)
		if n <= 0 {
			return h, nil, io.ErrUnexpectedEOF
		}
		*field, body = value, body[n:]
	}
	return h, body, nil
}

// withChecksum sets the first bytes of data to the checksum of the others.
func withChecksum(data []byte) []byte {
	binary.BigEndian.PutUint32(data, crc32.Checksum(data[crc32.Size:], castagnoli))
	return data
}

// verified undoes withChecksum.
func verified(data []byte) ([]byte, error) {
	if len(data) <= crc32.Size || binary.BigEndian.Uint32(data) != crc32.Checksum(data[crc32.Size:], castagnoli) {
		return nil, errChecksum
	}
	return data[crc32.Size:], nil
}

// EntrySize estimates the encoded size of an entry.
func EntrySize(e *datanodepb.Entry) int {
	const fixedFields = 24
	return len(e.GetKey()) + len(e.GetValue()) + len(e.GetWriteId()) + fixedFields
}

// checksumOf hashes the fields of an entry, because its encoding may differ between releases. It is
// never 0. scratch saves an allocation.
func checksumOf(e *datanodepb.Entry, seq uint64, scratch []byte) uint32 {
	for _, n := range [...]uint64{
		seq, e.GetEpoch(), uint64(e.GetTimeMs()), e.GetSchemaVersion(), uint64(len(e.GetKey())), uint64(len(e.GetWriteId())),
	} {
		scratch = binary.AppendUvarint(scratch, n)
	}
	if s := e.GetSchema(); s != nil {
		scratch = fmt.Appendf(scratch, "%d %d %t", s.GetVersion(), s.GetMinVersion(), e.GetHashState())
		for _, c := range s.GetColumns() {
			scratch = fmt.Appendf(scratch, " %d %d %s", c.GetId(), c.GetType(), c.GetName())
		}
	}
	if version := e.GetDataVersion(); version > 1 { // so release 0.4.0 refuses the entry
		scratch = binary.AppendUvarint(scratch, uint64(version))
	}
	scratch = append(append(scratch, e.GetKey()...), e.GetWriteId()...)
	return cmp.Or(crc32.Update(crc32.Checksum(scratch, castagnoli), castagnoli, e.GetValue()), 1)
}

// checkEntries verifies the checksums of the entries that follow entry after, and adds missing
// ones.
func checkEntries(after uint64, entries []*datanodepb.Entry) error {
	if len(entries) == 0 {
		return nil
	}
	scratch := make([]byte, 0, 96)
	for _, e := range entries {
		after++
		if sum := checksumOf(e, after, scratch); e.GetChecksum() == 0 {
			e.Checksum = sum
		} else if e.GetChecksum() != sum {
			return fmt.Errorf("%w: entry %d: %w", ErrDamaged, after, errChecksum)
		}
	}
	return nil
}
