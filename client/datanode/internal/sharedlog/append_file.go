package sharedlog

import (
	"cmp"
	"errors"
	"os"

	"github.com/metasrv/metasrv/client/datanode"
)

const (
	// maxZeroBytes is how far the file is extended with zeros after a write below smallWriteBytes.
	maxZeroBytes, smallWriteBytes = 128 << 10, 16 << 10
	pageBytes                     = 4 << 10
)

// appendFile is the file of the newest segment. It writes zeros ahead of small writes, because a
// sync takes twice as long if the file has grown.
type appendFile struct {
	*os.File
	// The last write began at lastOffset, and ended at end. length includes the zeros.
	lastOffset, end, length int64
	// zeroBytes replaces maxZeroBytes.
	zeroBytes int64
}

func (f *appendFile) WriteAt(p []byte, offset int64) (int, error) {
	f.lastOffset = offset
	n, err := f.File.WriteAt(p, offset)
	f.end = offset + int64(n)
	if err == nil && f.end > f.length {
		f.length = f.end
		if n < smallWriteBytes {
			err = f.extend()
		}
	}
	return n, f.undoAfter(err)
}

// extend writes page by page. A larger write would make a larger unit of the page cache, which each
// sync may write as a whole.
func (f *appendFile) extend() error {
	zeros := make([]byte, pageBytes)
	for end := f.length + f.zeroBytes; f.length < end; {
		n, err := f.File.WriteAt(zeros[f.length%pageBytes:], f.length)
		if err != nil {
			return err
		}
		f.length += int64(n)
	}
	return nil
}

// trim removes the zeros of a file that gets no more writes.
func (f *appendFile) trim() {
	_ = f.Truncate(f.end) // the zeros only take space
}

// Sync also fails if the file was deleted.
func (f *appendFile) Sync() error {
	return f.undoAfter(cmp.Or(syncData(f.File), datanode.CheckFileExists(f.Name())))
}

// undoAfter removes the last write if err is not nil. After a failed sync, the next process could
// read data that never reaches the disk.
func (f *appendFile) undoAfter(err error) error {
	if err == nil {
		return nil
	}
	return errors.Join(err, f.Truncate(f.lastOffset))
}
