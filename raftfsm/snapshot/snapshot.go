// Package snapshot defines the format of a whole state for transfer to another member and for
// backup files. It handles only bytes, and knows neither the state machine nor disks.
//
// A snapshot consists of
//
//   - the magic;
//   - the length of the meta record (4 bytes, big endian), and the meta record;
//   - the pairs, sorted by key, each as length, key, length, value, with lengths as uvarints;
//   - the CRC32C of everything before it (4 bytes, big endian).
package snapshot

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Version is the snapshot format version that this build writes, and the highest that it reads.
const Version = 2

const (
	magic              = "metasrv\x01"
	maxMetaBytes       = 1 << 20
	maxKeyOrValueBytes = 64 << 20
	// readChunkBytes is the chunk size for reading a key or value.
	readChunkBytes = 256 << 10
)

// ErrDamaged means that the snapshot is truncated or corrupt.
var ErrDamaged = errors.New("snapshot is damaged")

// ErrVersion means that a later build wrote the snapshot or checkpoint.
var ErrVersion = fmt.Errorf("this build of metasrv knows only versions up to %d. Use the build that wrote the snapshot, or a later one", Version)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Snapshot is a point-in-time copy of the replicated state.
type Snapshot struct {
	// Meta is the snapshot header. Meta.Keys must equal the number of pairs.
	Meta *storagepb.ImageMeta
	// Pairs yields the key-value pairs in key order. Every iteration must yield the same pairs.
	Pairs iter.Seq2[string, []byte]
}

// Size returns the number of bytes that Write writes.
func (s Snapshot) Size() int64 {
	n := int64(len(magic) + 4 + len(state.Encode(s.Meta)) + 4)
	var buf [binary.MaxVarintLen64]byte
	for key, value := range s.Pairs {
		n += int64(binary.PutUvarint(buf[:], uint64(len(key))) + len(key))
		n += int64(binary.PutUvarint(buf[:], uint64(len(value))) + len(value))
	}
	return n
}

// Write encodes the snapshot to w.
func (s Snapshot) Write(w io.Writer) error {
	sum := crc32.New(castagnoli)
	out := bufio.NewWriterSize(io.MultiWriter(w, sum), 256<<10)
	encoded := state.Encode(s.Meta)
	header := binary.BigEndian.AppendUint32([]byte(magic), uint32(len(encoded)))
	if _, err := out.Write(append(header, encoded...)); err != nil {
		return err
	}
	var buf []byte
	for key, value := range s.Pairs {
		buf = binary.AppendUvarint(buf[:0], uint64(len(key)))
		buf = append(buf, key...)
		buf = binary.AppendUvarint(buf, uint64(len(value)))
		buf = append(buf, value...)
		if _, err := out.Write(buf); err != nil {
			return err
		}
	}
	if err := out.Flush(); err != nil {
		return err
	}
	_, err := w.Write(binary.BigEndian.AppendUint32(nil, sum.Sum32()))
	return err
}

// Read decodes a snapshot from source. It passes the meta record to begin and each key-value pair
// to put. The checksum comes last, so the caller must discard all pairs if Read fails. The error is
// ErrDamaged, ErrVersion, or an error from begin or put.
func Read(source io.Reader, begin func(*storagepb.ImageMeta) error, put func(key, value []byte) error) error {
	r := &checksumReader{r: bufio.NewReaderSize(source, 256<<10), sum: crc32.New(castagnoli)}
	meta, err := readMeta(r)
	if err != nil {
		return err
	}
	if err := begin(meta); err != nil {
		return err
	}
	for range meta.Keys {
		key, err := readLengthPrefixed(r)
		if err != nil {
			return err
		}
		value, err := readLengthPrefixed(r)
		if err != nil {
			return err
		}
		if err := put(key, value); err != nil {
			return err
		}
	}
	want := r.sum.Sum32()
	var sum [4]byte
	if _, err := io.ReadFull(r, sum[:]); err != nil {
		return fmt.Errorf("%w: it ends early (%w)", ErrDamaged, err)
	}
	if got := binary.BigEndian.Uint32(sum[:]); got != want {
		return fmt.Errorf("%w: it has the checksum %08x, but must have %08x", ErrDamaged, got, want)
	}
	if _, err := r.ReadByte(); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: there is more data after its end", ErrDamaged)
	}
	return nil
}

func readMeta(r io.Reader) (*storagepb.ImageMeta, error) {
	header := make([]byte, len(magic)+4)
	if _, err := io.ReadFull(r, header); err != nil {
		return nil, fmt.Errorf("%w: it ends early (%w)", ErrDamaged, err)
	}
	if string(header[:len(magic)]) != magic {
		return nil, fmt.Errorf("%w: it does not begin like a snapshot of metasrv, or a later version of metasrv has written it", ErrDamaged)
	}
	length := binary.BigEndian.Uint32(header[len(magic):])
	if length > maxMetaBytes {
		return nil, fmt.Errorf("%w: its first record has %d bytes", ErrDamaged, length)
	}
	encoded := make([]byte, length)
	if _, err := io.ReadFull(r, encoded); err != nil {
		return nil, fmt.Errorf("%w: it ends early (%w)", ErrDamaged, err)
	}
	meta, err := DecodeMeta(encoded)
	if err != nil && !errors.Is(err, ErrVersion) {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return meta, err
}

// DecodeMeta returns the meta record of a snapshot or a checkpoint. It returns ErrVersion if a
// later build wrote it.
func DecodeMeta(encoded []byte) (*storagepb.ImageMeta, error) {
	meta := &storagepb.ImageMeta{}
	// Check the version first, so that a newer format yields ErrVersion and not an unknown-field
	// error.
	if err := proto.Unmarshal(encoded, meta); err == nil && meta.Version > Version {
		return nil, fmt.Errorf("its format has version %d: %w", meta.Version, ErrVersion)
	}
	if err := state.Decode(encoded, meta); err != nil {
		return nil, fmt.Errorf("meta record: %w", err)
	}
	return meta, nil
}

func readLengthPrefixed(r *checksumReader) ([]byte, error) {
	length, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, fmt.Errorf("%w: it ends early (%w)", ErrDamaged, err)
	}
	if length > maxKeyOrValueBytes {
		return nil, fmt.Errorf("%w: it has an entry of %d bytes", ErrDamaged, length)
	}
	// Allocate memory as bytes arrive, because a damaged length may be very large.
	item := make([]byte, 0, min(length, readChunkBytes))
	for have := uint64(0); have < length; have = uint64(len(item)) {
		step := min(length-have, readChunkBytes)
		item = slices.Grow(item, int(step))[:have+step]
		if _, err := io.ReadFull(r, item[have:]); err != nil {
			return nil, fmt.Errorf("%w: it ends early (%w)", ErrDamaged, err)
		}
	}
	return item, nil
}

// checksumReader computes the checksum of the bytes that it reads.
type checksumReader struct {
	r       *bufio.Reader
	sum     hash.Hash32
	byteBuf [1]byte
}

func (s *checksumReader) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	s.sum.Write(p[:n])
	return n, err
}

func (s *checksumReader) ReadByte() (byte, error) {
	b, err := s.r.ReadByte()
	if err == nil {
		s.byteBuf[0] = b
		s.sum.Write(s.byteBuf[:])
	}
	return b, err
}

// HasMagic reports whether r starts with the snapshot magic bytes. It doesn't check the rest.
func HasMagic(r io.Reader) bool {
	start := make([]byte, len(magic))
	_, err := io.ReadFull(r, start)
	return err == nil && string(start) == magic
}
