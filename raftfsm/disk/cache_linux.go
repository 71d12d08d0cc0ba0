package disk

import (
	"os"

	"golang.org/x/sys/unix"
)

// DropCache removes a synced file from the memory of the system. So the next reader sees what the
// disk has.
func DropCache(f *os.File) {
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}
