package disk

import (
	"os"

	"golang.org/x/sys/unix"
)

// DropCache evicts f, which must be synced, from the page cache, so that the next read comes from
// the disk.
func DropCache(f *os.File) {
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}
