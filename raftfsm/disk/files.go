package disk

import (
	"bytes"
	"time"

	"github.com/metasrv/metasrv/internal/fsync"
)

// SyncDir makes new files and renames in a folder durable.
func SyncDir(path string) error { return fsync.Dir(path) }

// AllZero reports whether all bytes of b are zero. It compares b with itself shifted by one byte,
// which is faster than a loop. Speed matters because raft blocks while megabytes are checked.
func AllZero(b []byte) bool {
	return len(b) == 0 || b[0] == 0 && bytes.Equal(b[1:], b[:len(b)-1])
}

// SlowestRate is the minimum throughput of a healthy disk, in bytes per second. A slower disk is
// treated as hung.
const SlowestRate = 4 << 20

// WriteTime returns how long it takes to write the given number of bytes at SlowestRate.
func WriteTime(bytes int64) time.Duration {
	// Divide first, because bytes * time.Second would overflow at about 9 GB.
	return time.Duration(bytes) * (time.Second / SlowestRate)
}
