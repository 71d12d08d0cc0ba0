package disktest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// MountSmallDisk mounts a tmpfs of size bytes and returns its path. Only an open file descriptor
// keeps the mount alive, so it disappears even if the process is killed. The test is skipped if
// mounting is not permitted.
func MountSmallDisk(t *testing.T, size int) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", size)); err != nil {
		t.Skipf("no small file system: %v", err)
	}
	root, err := os.Open(dir)
	if err := errors.Join(err, syscall.Unmount(dir, syscall.MNT_DETACH)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = root.Close() })
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), root.Fd())
}

// FillDisk fills the file system of dir until only freeBytes are left. The returned function frees
// the space again.
func FillDisk(t *testing.T, dir string, freeBytes int) (release func()) {
	t.Helper()
	path := filepath.Join(dir, "ballast")
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	for {
		free, err := disk.FreeSpace(dir)
		if err != nil {
			t.Fatal(err)
		}
		if free <= uint64(freeBytes) {
			return func() {
				if err := os.Remove(path); err != nil {
					t.Error(err)
				}
			}
		}
		if _, err := file.Write(make([]byte, min(64<<10, int(free)-freeBytes))); err != nil {
			t.Fatal(err)
		}
	}
}
