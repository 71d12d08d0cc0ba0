// Package pagesums adds checksums to SQLite databases in WAL mode, through a VFS. SQLite itself
// returns the rows of a damaged page, and drops all commits after a damaged frame of its log.
//
// The checksums are in a separate file, so a database keeps its format, and gets checksums without
// being rewritten. That file has the last commit of the write-ahead log, and then the CRC-32C of
// each page. Zeros stand for an unknown value, so a missing file only turns the checks off.
//
// A checkpoint writes and syncs the checksums with the pages. After a crash, the two may differ
// only for pages that SQLite still reads from the log.
package pagesums

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
	"syscall"
)

// Suffix follows the path of a database in the path of its checksums. Releases up to 0.4.0 don't
// update the checksums. They delete the file at their start, because its name has ".tmp".
const Suffix = "-checksums.tmp"

const (
	pageBytes = 4096
	// scanPages is the number of pages that a scan reads while SQLite waits.
	scanPages = 64
)

// ErrMismatch describes the SQLite error SQLITE_IOERR_DATA, which the VFS returns for damage.
var ErrMismatch = errors.New("the file or its write-ahead log has a wrong checksum")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(data []byte) uint32 { return cmp.Or(crc32.Checksum(data, castagnoli), 1) }

// sums has the checksums of pages by their index. 0 means unknown.
type sums []uint32

func (s sums) get(index int64) uint32 {
	if index >= int64(len(s)) {
		return 0
	}
	return s[index]
}

func (s *sums) set(index int64, sum uint32) {
	*s = append(*s, make(sums, max(0, index+1-int64(len(*s))))...)
	(*s)[index] = sum
}

type fileID struct{ device, inode uint64 }

// database has the checksums of one database, for all its connections.
type database struct {
	path string
	id   fileID
	// users is guarded by openMu.
	users int
	load  func() error

	// mu guards the fields below. It is held while a page and its checksum change.
	mu sync.Mutex
	// file has the checksums, or is nil if it doesn't exist.
	file *os.File
	// content is nil until a scan. It stays open, because closing it would end SQLite's locks.
	content *os.File
	pages   sums
	// frames has the pages in the write-ahead log that this process has read or written.
	frames sums
	// damaged fails all later calls, because SQLite ignores the error of an automatic checkpoint.
	damaged bool
}

// A VFS is global in SQLite, and so is its state.
var (
	openMu        sync.Mutex
	openDatabases = map[fileID]*database{}
)

// acquire returns the database at path. The caller must release it.
func acquire(path string) (*database, error) {
	var stat syscall.Stat_t
	if err := syscall.Stat(path, &stat); err != nil {
		return nil, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	id := fileID{device: uint64(stat.Dev), inode: stat.Ino} //nolint:unconvert // signed on some systems
	openMu.Lock()
	d := openDatabases[id]
	if d == nil {
		d = &database{path: path, id: id}
		d.load = sync.OnceValue(d.readFile)
		openDatabases[id] = d
	}
	d.users++
	openMu.Unlock()
	if err := d.load(); err != nil {
		d.release()
		return nil, err
	}
	return d, nil
}

func (d *database) release() {
	openMu.Lock()
	defer openMu.Unlock()
	d.users--
	if d.users == 0 {
		delete(openDatabases, d.id)
		_ = errors.Join(d.file.Close(), d.content.Close()) // they may be nil, and nothing is buffered
	}
}

// readFile loads the checksums, and checks that the write-ahead log has its last commit.
func (d *database) readFile() (err error) {
	d.file, err = os.OpenFile(d.path+Suffix, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	data, err := io.ReadAll(d.file)
	if err != nil || len(data) < commitBytes {
		return err
	}
	d.pages = decodeSums(data[commitBytes:])
	err = checkWAL(d.path+walSuffix, data[:commitBytes])
	d.damaged = errors.Is(err, ErrMismatch)
	if d.damaged {
		return nil
	}
	return err
}

func decodeSums(data []byte) sums {
	decoded := make(sums, len(data)/crc32.Size)
	for i := range decoded {
		decoded[i] = binary.BigEndian.Uint32(data[i*crc32.Size:])
	}
	return decoded
}

func offsetOfSum(page int64) int64 { return commitBytes + page*crc32.Size }

// store writes into the file of the checksums, if it exists. d.mu is held.
func (d *database) store(data []byte, offset int64) error {
	if d.file == nil {
		return nil
	}
	_, err := d.file.WriteAt(data, offset)
	return err
}

// verify compares a page with its checksum, which may be unknown. d.mu is held.
func (d *database) verify(page []byte, sum uint32) error {
	d.damaged = d.damaged || sum != 0 && sum != checksum(page)
	return d.damage()
}

func (d *database) damage() error {
	if d.damaged {
		return ErrMismatch
	}
	return nil
}

// scan calls visit with d.mu for each page in the database file.
func (d *database) scan(ctx context.Context, visit func(index int64, page []byte) error) error {
	buffer := make([]byte, scanPages*pageBytes)
	for first := int64(0); ctx.Err() == nil; first += scanPages {
		if err := d.scanFrom(first, buffer, visit); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (d *database) scanFrom(first int64, buffer []byte, visit func(index int64, page []byte) error) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.content == nil {
		if d.content, err = os.Open(d.path); err != nil {
			return err
		}
	}
	n, err := d.content.ReadAt(buffer, first*pageBytes)
	for i := range n / pageBytes {
		if err := visit(first+int64(i), buffer[i*pageBytes:][:pageBytes]); err != nil {
			return err
		}
	}
	return err
}

// Verify checks all pages in the database file at path. The write-ahead log must be empty.
func Verify(ctx context.Context, path string) error {
	d, err := acquire(path)
	if err != nil {
		return err
	}
	defer d.release()
	return d.scan(ctx, func(index int64, page []byte) error { return d.verify(page, d.pages.get(index)) })
}

// IsComplete reports whether each page of the database at path has a stored checksum.
func IsComplete(path string) bool {
	info, err := os.Stat(path)
	data, _ := os.ReadFile(path + Suffix) // a missing file is incomplete
	if err != nil || int64(len(data)) < offsetOfSum(info.Size()/pageBytes) {
		return false
	}
	return !slices.Contains(decodeSums(data[commitBytes:]), 0)
}

// Complete computes the missing checksums of the database at path, which may be in use. The caller
// keeps the file from being replaced or deleted. Complete syncs nothing, and may be repeated.
func Complete(ctx context.Context, path string) error {
	d, err := acquire(path)
	if err != nil {
		return err
	}
	defer d.release()
	err = d.scan(ctx, func(index int64, page []byte) error {
		if d.pages.get(index) == 0 {
			d.pages.set(index, checksum(page))
		}
		return nil
	})
	if err != nil {
		return err
	}
	return d.storeAll()
}

func (d *database) storeAll() (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var data bytes.Buffer
	_ = binary.Write(&data, binary.BigEndian, []uint32(d.pages)) // a buffer doesn't fail
	if d.file != nil {
		return d.store(data.Bytes(), commitBytes)
	}
	if d.file, err = os.OpenFile(d.path+Suffix, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600); err != nil {
		return err
	}
	if err = d.store(data.Bytes(), commitBytes); err != nil { // on a full disk, a short file would fail checkpoints
		if os.Remove(d.path+Suffix) == nil {
			err = errors.Join(err, d.file.Close())
			d.file = nil
		}
	}
	return err
}
