package sim

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
)

// cleanerVar is an environment variable. If it is set, the test binary only removes the folder that
// the variable names.
const cleanerVar = "METASRV_SIM_CLEANER"

// root is the folder of all schedules of this process.
var root string

// runInFolder creates root, calls run, and removes root. If this process is killed or panics, a
// second process removes the folder, because the folder is in memory. It also prints the seed of
// the schedule that was running. With -short, there is no second process.
func runInFolder(run func() int) int {
	dir, err := os.MkdirTemp(fastDir(), "metasrv-sim-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	root = dir
	release, err := startCleaner(dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, err, os.RemoveAll(dir))
		return 1
	}
	defer release()
	code := run()
	note("")
	return code
}

// startCleaner starts the process that removes the folder after this process has ended, or after
// release is called.
func startCleaner(dir string) (release func(), err error) {
	if testing.Short() {
		return func() { _ = os.RemoveAll(dir) }, nil
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cleaner := exec.Command(self)
	cleaner.Env = append(os.Environ(), cleanerVar+"="+dir)
	cleaner.Stderr = os.Stderr
	cleaner.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // keeps signals for this process's group away
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cleaner.Stdin = r
	if err := errors.Join(cleaner.Start(), r.Close()); err != nil {
		return nil, err
	}
	return func() {
		_ = w.Close()
		_ = cleaner.Wait()
	}, nil
}

// clean waits until its parent process has ended, and then removes the folder.
func clean(dir string) int {
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	_, _ = io.Copy(io.Discard, bufio.NewReader(os.Stdin))
	if seed, err := os.ReadFile(underWay(dir)); err == nil && len(seed) > 0 {
		fmt.Fprintf(os.Stderr, "the process ended in the middle of the schedule of seed %s; repeat it: SEED=%s make linear\n", seed, seed)
	}
	if err := os.RemoveAll(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func underWay(dir string) string { return filepath.Join(dir, "seed") }

// note stores the seed of the running schedule for the cleaner, or "" if there is none.
func note(seed string) { _ = os.WriteFile(underWay(root), []byte(seed), 0o600) }

// fastDir returns a folder in memory, if the system has one. The simulation has no power failures,
// so it needs no disk.
func fastDir() string {
	if info, err := os.Stat("/dev/shm"); err == nil && info.IsDir() {
		return "/dev/shm"
	}
	return ""
}

// copyFolder copies the files of a data folder.
func copyFolder(to, from string) error {
	if runtime.GOOS != "linux" {
		return os.CopyFS(to, os.DirFS(from))
	}
	return filepath.WalkDir(from, func(path string, entry os.DirEntry, err error) error {
		target := to + strings.TrimPrefix(path, from)
		switch {
		case err != nil:
			return err
		case entry.IsDir():
			return os.MkdirAll(target, 0o700)
		}
		return copySparse(target, path)
	})
}

// These are Linux's values of whence for lseek, which finds the written parts of a file.
const seekData, seekHole = 3, 4

// copySparse copies a file without its holes. A file of bbolt has 16 MB from the start, and most of
// it is never written.
func copySparse(to, from string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, info.Mode())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	for at := int64(0); at < info.Size(); {
		data, err := in.Seek(at, seekData)
		if errors.Is(err, syscall.ENXIO) {
			break // the rest is a hole
		}
		if err != nil {
			return err
		}
		if at, err = in.Seek(data, seekHole); err != nil {
			return err
		}
		if _, err := io.Copy(io.NewOffsetWriter(out, data), io.NewSectionReader(in, data, at-data)); err != nil {
			return err
		}
	}
	return out.Truncate(info.Size())
}
