package kithistory

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

const (
	// shutdownRequest is EXT4_IOC_SHUTDOWN, and withoutFlush is EXT4_GOING_FLAGS_NOLOGFLUSH.
	shutdownRequest, withoutFlush = 0x8004587d, 2
	// mountOptions keep ext4 from committing its journal early, and from flushing renamed files.
	mountOptions = "loop,commit=600,noauto_da_alloc,noinit_itable"
	diskSize     = "8G"
)

// disk is a file system in a sparse image file.
type disk struct{ dir, image string }

// newDisk creates dir, and mounts a new disk there until the test ends.
func newDisk(t *testing.T, dir string) (*disk, error) {
	d := &disk{dir: dir, image: dir + ".img"}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	if err := command("mkfs.ext4", "-q", "-E", "lazy_itable_init,lazy_journal_init", d.image, diskSize); err != nil {
		return nil, err
	}
	if err := d.mount(); err != nil {
		return nil, err
	}
	t.Cleanup(func() { must(t, d.unmount()) })
	return d, nil
}

// mountSmallDisk creates dir, and mounts a tmpfs there until the test ends.
func mountSmallDisk(t *testing.T, dir string, size int64) {
	must(t, os.Mkdir(dir, 0o700))
	must(t, command("mount", "-t", "tmpfs", "-o", fmt.Sprint("size=", size), "none", dir))
	t.Cleanup(func() { must(t, command("umount", dir)) })
}

func (d *disk) mount() error {
	return command("mount", "-t", "ext4", "-o", mountOptions, d.image, d.dir)
}
func (d *disk) unmount() error { return command("umount", d.dir) }

// powerOff discards all data that was not synced. Later operations on the disk fail.
func (d *disk) powerOff() error {
	root, err := os.Open(d.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	// Without the mount, the request would shut down the file system of the machine.
	var inner, outer unix.Stat_t
	if err := errors.Join(unix.Fstat(int(root.Fd()), &inner), unix.Stat(filepath.Dir(d.dir), &outer)); err != nil {
		return err
	}
	if inner.Dev == outer.Dev {
		return fmt.Errorf("%s is not mounted", d.image)
	}
	return unix.IoctlSetPointerInt(int(root.Fd()), shutdownRequest, withoutFlush)
}

// fill takes all free space until free is called. It writes no data, so the image stays sparse.
func (d *disk) fill() (free func() error, err error) {
	path := filepath.Join(d.dir, "filler")
	err = command("fallocate", "--length", diskSize, path) // it fails, but keeps the space
	var usage unix.Statfs_t
	if unix.Statfs(path, &usage) != nil || usage.Bavail > usage.Blocks/4 { // the node may have freed its reserve
		return nil, errors.Join(errors.New("the disk is not full"), err)
	}
	return func() error { return os.Remove(path) }, nil
}

// powerOn recovers the file system from its journal. All its files must be closed.
func (d *disk) powerOn() error {
	if err := d.unmount(); err != nil {
		return err
	}
	return d.mount()
}

func command(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, bytes.TrimSpace(out))
	}
	return nil
}

// canCutPower reports whether this machine can mount disks. If so, it checks that a power cut keeps
// exactly the synced data.
func canCutPower(t *testing.T, dir string) bool {
	d, err := newDisk(t, filepath.Join(dir, "probe"))
	if err != nil {
		fmt.Printf("skipped: POWER CUTS, which need root and loop devices. Datanodes only get kill -9: %v\n", err)
		return false
	}
	file, err := os.Create(filepath.Join(d.dir, "file"))
	must(t, err)
	_, err = file.WriteString("synced")
	must(t, errors.Join(err, file.Sync()))
	_, err = file.WriteAt([]byte("overwritten and extended"), 0)
	must(t, errors.Join(err, file.Close()))
	must(t, d.powerOff())
	must(t, d.powerOn())
	if got, err := os.ReadFile(file.Name()); string(got) != "synced" {
		t.Fatalf("after a power cut, a file has %q: %v", got, err)
	}
	return true
}
