package replicated

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"math"
	"os"

	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const snapshotFile, tempSnapshotPattern = "snapshot", "snapshot-*.tmp"

var (
	errSnapshotChecksum = errors.New("the snapshot has a wrong checksum")
	errOtherKind        = errors.New("a StateMachine and an Engine can't use each other's data: copy the rows to a new cluster")
)

func newChecksum() hash.Hash32 { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

// encodeSnapshot writes the header, the data and their checksum. writeData may be nil.
func encodeSnapshot(to io.Writer, header *datanodepb.SnapshotHeader, writeData func(io.Writer) error) error {
	sum := newChecksum()
	w := io.MultiWriter(to, sum)
	_, err := protodelim.MarshalTo(w, header)
	if err == nil && writeData != nil {
		err = writeData(w)
	}
	if err == nil {
		_, err = to.Write(sum.Sum(nil))
	}
	return err
}

// checkedReader reads a snapshot without its checksum. It returns io.EOF only if that is right.
type checkedReader struct {
	from *bufio.Reader
	sum  hash.Hash32
}

func newCheckedReader(from io.Reader) checkedReader {
	return checkedReader{bufio.NewReaderSize(from, 32<<10), newChecksum()}
}

func (r checkedReader) Read(p []byte) (int, error) {
	data, err := r.from.Peek(max(r.from.Buffered(), crc32.Size+1))
	if errors.Is(err, io.EOF) && !bytes.Equal(data, r.sum.Sum(nil)) {
		return 0, errSnapshotChecksum
	} else if err != nil {
		return 0, err
	}
	n := copy(p, data[:len(data)-crc32.Size])
	r.sum.Write(p[:n])
	return r.from.Discard(n)
}

// snapshotUser gets the parts of a snapshot.
type snapshotUser func(header *datanodepb.SnapshotHeader, data *bufio.Reader) error

// decodeSnapshot calls use, which verifies the checksum if it reads to the end.
func decodeSnapshot(from io.Reader, use snapshotUser) error {
	header, data := &datanodepb.SnapshotHeader{}, bufio.NewReader(newCheckedReader(from))
	if err := (protodelim.UnmarshalOptions{MaxSize: math.MaxInt32}).UnmarshalFrom(data, header); err != nil {
		return fmt.Errorf("the header of the snapshot: %w", err)
	}
	return use(header, data)
}

// openVerified opens a snapshot file if its checksum is right.
func openVerified(path string) (*os.File, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if _, err := io.Copy(io.Discard, newCheckedReader(io.NewSectionReader(file, 0, math.MaxInt64))); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// readSnapshot verifies a snapshot file, and then calls use.
func readSnapshot(path string, use snapshotUser) error {
	file, err := openVerified(path)
	if err != nil {
		return err
	}
	return errors.Join(decodeSnapshot(file, use), file.Close())
}

// checkSnapshotRegion returns an error if the replica has the snapshot file of another region. It
// leaves all other faults to the backend.
func (r *replica) checkSnapshotRegion() error {
	file, err := os.Open(r.path(snapshotFile))
	if err != nil {
		return nil // the backend reports it
	}
	defer func() { _ = file.Close() }() // it is only read
	var region metasrv.RegionID
	_ = decodeSnapshot(file, func(header *datanodepb.SnapshotHeader, data *bufio.Reader) (err error) {
		if named := metasrv.RegionID(header.GetRegionId()); named != 0 && named != r.info.Region {
			if _, err = io.Copy(io.Discard, data); err == nil { // the checksum confirms the header
				region = named
			}
		}
		return err
	})
	if region != 0 {
		return fmt.Errorf("the file %s belongs to region %s", snapshotFile, region)
	}
	return nil
}

// contextWriter fails once its context is done.
type contextWriter struct {
	ctx context.Context
	io.Writer
}

func (w contextWriter) Write(p []byte) (int, error) {
	if err := context.Cause(w.ctx); err != nil {
		return 0, err
	}
	return w.Writer.Write(p)
}

// withTempSnapshot fills and syncs a temporary file, and calls use, which may rename it.
func (r *replica) withTempSnapshot(fill func(io.Writer) error, use func(path string) error) error {
	file, err := os.CreateTemp(r.info.Dir, tempSnapshotPattern)
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(file.Name()) }() // the next start removes leftovers
	w := bufio.NewWriter(contextWriter{r.ctx, file})
	if err := cmp.Or(fill(w), w.Flush(), file.Sync(), file.Close()); err != nil {
		return err
	}
	return use(file.Name())
}

// replaceSnapshot makes the file at path the replica's snapshot. The caller has the turn.
func (r *replica) replaceSnapshot(path string) error {
	if err := os.Rename(path, r.path(snapshotFile)); err != nil {
		return err
	}
	return datanode.SyncDir(r.info.Dir)
}

// saveSnapshot replaces the replica's snapshot file. The caller has the turn.
func (r *replica) saveSnapshot(header *datanodepb.SnapshotHeader, writeData func(io.Writer) error) error {
	header.RegionId = uint64(r.info.Region)
	return r.withTempSnapshot(func(w io.Writer) error { return encodeSnapshot(w, header, writeData) }, r.replaceSnapshot)
}
