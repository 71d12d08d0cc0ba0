package pagesums

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
)

// https://www.sqlite.org/fileformat2.html#the_write_ahead_log has the format of the log.
const (
	walSuffix        = "-wal"
	walHeaderBytes   = 32
	frameHeaderBytes = 24
	frameBytes       = frameHeaderBytes + pageBytes
	// A commit is stored as the index of its last frame, the header of that frame, and a checksum.
	indexBytes  = 4
	commitBytes = indexBytes + frameHeaderBytes + crc32.Size
)

func frameAt(offset int64) int64 { return (offset - walHeaderBytes) / frameBytes }

// encodeCommit returns nil unless data is the header of a frame that commits a transaction.
func encodeCommit(data []byte, offset int64) []byte {
	if len(data) != frameHeaderBytes || binary.BigEndian.Uint32(data[4:]) == 0 {
		return nil
	}
	commit := append(binary.BigEndian.AppendUint32(nil, uint32(frameAt(offset))), data...)
	return binary.BigEndian.AppendUint32(commit, checksum(commit))
}

// checkWAL returns ErrMismatch if SQLite would not recover the log at path up to the given commit.
// It ignores a commit that is zero or damaged.
func checkWAL(path string, commit []byte) error {
	if binary.BigEndian.Uint32(commit[commitBytes-crc32.Size:]) != checksum(commit[:commitBytes-crc32.Size]) {
		return nil
	}
	file, err := os.Open(path)
	if err == nil {
		defer func() { _ = file.Close() }() // it is only read
		err = checkFrames(bufio.NewReaderSize(file, scanPages*frameBytes), binary.BigEndian.Uint32(commit), commit[indexBytes:][:frameHeaderBytes])
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return ErrMismatch
	}
	return err
}

// checkFrames checks the salts and SQLite's own checksums up to the last frame.
func checkFrames(wal io.Reader, last uint32, lastHeader []byte) error {
	header := make([]byte, walHeaderBytes)
	if _, err := io.ReadFull(wal, header); err != nil {
		return err
	}
	sum := walChecksum{order: binary.LittleEndian}
	if header[3]&1 == 1 {
		sum.order = binary.BigEndian
	}
	sum.add(header[:24])
	if !sum.equals(header[24:]) {
		return ErrMismatch
	}
	frame := make([]byte, frameBytes)
	for range last + 1 {
		if _, err := io.ReadFull(wal, frame); err != nil {
			return err
		}
		sum.add(frame[:8])
		sum.add(frame[frameHeaderBytes:])
		if !bytes.Equal(frame[8:16], header[16:24]) || !sum.equals(frame[16:]) {
			return ErrMismatch
		}
	}
	if !bytes.HasPrefix(frame, lastHeader) {
		return ErrMismatch
	}
	return nil
}

// walChecksum is SQLite's running checksum of a log.
type walChecksum struct {
	order         binary.ByteOrder
	first, second uint32
}

func (c *walChecksum) add(data []byte) {
	for ; len(data) > 0; data = data[8:] {
		c.first += c.order.Uint32(data) + c.second
		c.second += c.order.Uint32(data[4:]) + c.first
	}
}

func (c *walChecksum) equals(stored []byte) bool {
	return c.first == binary.BigEndian.Uint32(stored) && c.second == binary.BigEndian.Uint32(stored[4:])
}
