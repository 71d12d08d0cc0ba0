package store_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/store"
	"github.com/metasrv/metasrv/internal/suite"
)

// TestCreateOnASmallDisk checks that Create makes a complete replica or none if the disk is almost
// full. The test runs itself again in a user namespace, where it may mount a small file system.
func TestCreateOnASmallDisk(t *testing.T) {
	suite.E2E(t)
	const variable = "TSDB_SMALL_DISK"
	if disk := os.Getenv(variable); disk != "" {
		if err := syscall.Mount("none", disk, "tmpfs", 0, "size=2m"); err != nil {
			t.Fatal(err)
		}
		for free := 8 << 10; free <= 400<<10; free += 8 << 10 {
			createWithSpace(t, disk, free)
		}
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), variable+"="+t.TempDir())
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
	}
	out, err := cmd.CombinedOutput()
	if cmd.Process == nil || strings.Contains(string(out), "operation not permitted") || strings.Contains(string(out), "permission denied") {
		t.Skipf("this machine gives no user namespace that may mount: %v", err)
	}
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// createWithSpace creates a replica while the disk has only free bytes left. Then it frees the disk
// and writes to the replica.
func createWithSpace(t *testing.T, disk string, free int) {
	folder := filepath.Join(disk, "node")
	s, err := store.Open(t.Context(), store.Config{Folder: folder, NodeID: 1})
	if err != nil {
		t.Fatal(err)
	}
	var fs syscall.Statfs_t
	if err := syscall.Statfs(disk, &fs); err != nil {
		t.Fatal(err)
	}
	filler := filepath.Join(disk, "filler")
	if err := os.WriteFile(filler, make([]byte, int(fs.Bavail)*int(fs.Bsize)-free), 0o600); err != nil {
		t.Fatal(err)
	}
	r, err := s.Create(t.Context(), definition(keyed()))
	if e := os.Remove(filler); e != nil {
		t.Fatal(e)
	}
	if err == nil {
		row := []store.Write{{ID: []byte("1"), Rows: rowsOf(t, keyed(), []any{"a", int64(1), 1.0})}}
		if _, err := r.Append(t.Context(), 2, row, true, 0); err != nil {
			t.Errorf("%d bytes free: the replica was made, and can't be written: %v", free, err)
		}
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if err := os.RemoveAll(folder); err != nil {
		t.Fatal(err)
	}
}
