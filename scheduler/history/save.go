package history

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

const (
	// fileMagic is the magic string at the start of a saved store. The layout is a fileHeader,
	// length-prefixed histories, and a CRC-32 of both. Change the string if the layout changes.
	fileMagic = "msloads1"
	// staleAfter is the age at which saved loads are too old to plan with.
	staleAfter = time.Hour
)

// Origin identifies the cluster and the incarnation (the period between restores) of a saved store.
// Table ids and record numbers are valid only within one Origin.
type Origin struct{ Cluster, Incarnation uint64 }

type fileHeader struct {
	Magic                       [len(fileMagic)]byte
	Format                      uint32
	Origin                      Origin
	Latest                      uint64
	Since, Until, LastWindowEnd int64
}

// Latest returns the sequence number of the last applied load record, or 0.
func (s *Store) Latest() uint64 { return s.latestRecord() }

// Save writes the store to w, locking it for only one page at a time. Records may be added
// concurrently.
func (s *Store) Save(w io.Writer, origin Origin) error {
	s.mu.Lock()
	header := fileHeader{[len(fileMagic)]byte([]byte(fileMagic)), denseFormat, origin, s.journal.latest, s.since, s.until, s.lastWindowEnd}
	s.mu.Unlock()
	sum := crc32.NewIEEE()
	out := bufio.NewWriterSize(io.MultiWriter(w, sum), maxResponseBytes)
	if _, err := out.Write(encodeFixedSize(&header)); err != nil {
		return err
	}
	for part := s.historiesAfter(&peerpb.LoadKey{}); len(part) > 0; part = s.historiesAfter(part[len(part)-1].GetKey()) {
		for _, h := range part {
			if _, err := protodelim.MarshalTo(out, h); err != nil {
				return err
			}
		}
	}
	if err := out.Flush(); err != nil {
		return err
	}
	return binary.Write(w, binary.LittleEndian, sum.Sum32())
}

// Load restores data written by Save. Call it on a new store, before any record is added. It fails,
// leaving the store unchanged, if the data is corrupt or has a different origin or format.
func (s *Store) Load(ctx context.Context, r io.Reader, size int64, origin Origin) error {
	sum := crc32.NewIEEE()
	in := bufio.NewReaderSize(io.TeeReader(io.LimitReader(r, size-crc32.Size), sum), maxResponseBytes)
	var header fileHeader
	switch err := binary.Read(in, binary.LittleEndian, &header); {
	case err != nil:
		return fmt.Errorf("read the header: %w", err)
	case string(header.Magic[:]) != fileMagic || header.Format != denseFormat:
		return errUnknownFormat
	case header.Origin != origin:
		return fmt.Errorf("the loads belong to incarnation %d of cluster %d", header.Origin.Incarnation, header.Origin.Cluster)
	}
	read := NewStore()
	if err := read.readHistories(ctx, in); err != nil {
		return err
	}
	var want uint32
	if err := binary.Read(r, binary.LittleEndian, &want); err != nil || want != sum.Sum32() {
		return errors.New("the checksum is wrong")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes, s.tables, s.busyRegions, s.sortedIDs = read.nodes, read.tables, read.busyRegions, nil
	s.since, s.until, s.lastWindowEnd = header.Since, header.Until, header.LastWindowEnd
	s.journal = journal{latest: header.Latest, compacted: header.Latest}
	s.stale = time.Since(time.Unix(header.Until, 0)).Abs() > staleAfter
	return nil
}

// readHistories reads length-prefixed histories until EOF and adds them to the store.
func (s *Store) readHistories(ctx context.Context, in *bufio.Reader) error {
	for ctx.Err() == nil {
		h := &peerpb.LoadHistory{}
		err := protodelim.UnmarshalFrom(in, h)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = s.installHistory(h)
		}
		if err != nil {
			return fmt.Errorf("read a history: %w", err)
		}
	}
	return ctx.Err()
}
