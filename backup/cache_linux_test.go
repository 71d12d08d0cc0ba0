package backup

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// readFromDisks returns how many bytes the disks have read for this process.
func readFromDisks(t *testing.T) (n int64) {
	t.Helper()
	text, err := os.ReadFile("/proc/self/io")
	if err != nil {
		t.Skip(err)
	}
	_, rest, _ := strings.Cut(string(text), "\nread_bytes:")
	if _, err := fmt.Sscan(rest, &n); err != nil {
		t.Fatal(err)
	}
	return n
}

// needCountedReads skips the test if the system doesn't count what is read from the file system of
// dir. Some have no disk, and others read without the page cache.
func needCountedReads(t *testing.T, dir string) {
	t.Helper()
	content := incompressible(64 << 10)
	file, err := os.CreateTemp(dir, "probe")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = errors.Join(file.Close(), os.Remove(file.Name())) }()
	if _, err := file.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := file.Sync(); err != nil {
		t.Fatal(err)
	}
	if err := unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		t.Skipf("%s can't drop a file from memory: %v", dir, err)
	}
	before := readFromDisks(t)
	if _, err := file.ReadAt(content, 0); err != nil {
		t.Fatal(err)
	}
	if read := readFromDisks(t) - before; read < int64(len(content)) {
		t.Skipf("after a read of %d bytes in %s, the system has counted %d", len(content), dir, read)
	}
}

// A new file is still in the page cache. Reading it from there would not detect a disk fault.
func TestBackupIsReadFromTheDisk(t *testing.T) {
	dir := t.TempDir()
	needCountedReads(t, dir)
	before := readFromDisks(t)
	info, err := openFolder(t, dir).Save(t.Context(), Name{ClusterID: testCluster, Time: time.Unix(1_800_000_000, 0).UTC(), Revision: 5}, stateAt(5), nil)
	if err != nil {
		t.Fatal(err)
	}
	if read := readFromDisks(t) - before; read < info.Bytes {
		t.Errorf("the disk has read %d bytes; the backup has %d", read, info.Bytes)
	}
}
