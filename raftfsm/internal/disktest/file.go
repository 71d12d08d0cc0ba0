// Package disktest simulates power cuts, file corruption and in-memory disks for storage tests.
package disktest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/raftfsm/disk"
)

// NewRand returns a random number generator for t, seeded by seed.ForSingleRun.
func NewRand(t *testing.T) *rand.Rand {
	t.Helper()
	return rand.New(rand.NewPCG(seed.ForSingleRun(t), 1))
}

// RoundCount returns the number of rounds of a random test: n times METASRV_TEST_ROUNDS, or a
// tenth of n with -short.
func RoundCount(n int) int {
	if factor, err := strconv.Atoi(os.Getenv("METASRV_TEST_ROUNDS")); err == nil {
		return n * factor
	}
	if testing.Short() {
		return max(1, n/10)
	}
	return n
}

// MemoryDir returns a temporary folder in /dev/shm, where fsync takes no time. It falls back to a
// folder on disk if /dev/shm is missing or small, as in containers.
func MemoryDir(t *testing.T) string {
	t.Helper()
	const memory, needed = "/dev/shm", 2 << 30
	if free, err := disk.FreeSpace(memory); err != nil || free < needed {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(memory, "metasrv-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// CopyFolder copies the given folder to a temporary folder and returns its path. Tests use it to
// capture the files as a crash would leave them.
func CopyFolder(t *testing.T, from string) string {
	t.Helper()
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return to
}

// File is an in-memory copy of a file of Size bytes. Data omits the trailing zeros, of which bbolt
// files have many.
type File struct {
	Data []byte
	Size int64
}

// ReadFile returns the content of a file. A missing file is empty.
func ReadFile(t *testing.T, path string) File {
	t.Helper()
	file, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return File{}
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	if err != nil {
		t.Fatal(err)
	}
	s := File{Size: info.Size()}
	for chunk := make([]byte, 256<<10); ; {
		n, _ := io.ReadFull(file, chunk)
		if disk.AllZero(chunk[:n]) {
			s.Data = bytes.TrimRight(s.Data, "\x00")
			return s
		}
		s.Data = append(s.Data, chunk[:n]...)
	}
}

// Write creates a file at path with the content of s.
func (s File) Write(t *testing.T, path string) {
	t.Helper()
	if err := errors.Join(os.WriteFile(path, s.Data, 0o600), os.Truncate(path, s.Size)); err != nil {
		t.Fatal(err)
	}
}

// CorruptRandomly returns a randomly corrupted copy of file, and a description of the corruption.
func CorruptRandomly(file File, random *rand.Rand) (File, string) {
	data := bytes.Clone(file.Data)
	at := random.IntN(len(data))
	how := ""
	switch random.IntN(10) {
	case 0:
		return File{data[:at], int64(at)}, fmt.Sprintf("cut off at byte %d of %d", at, file.Size)
	case 1:
		at = at / 4096 * 4096
		clear(data[at:min(len(data), at+4096)])
		how = fmt.Sprintf("page at byte %d zeroed", at)
	case 2:
		n := min(len(data)-at, 1+random.IntN(64))
		for i := range n {
			data[at+i] = byte(random.Uint32())
		}
		how = fmt.Sprintf("%d bytes at %d overwritten", n, at)
	default:
		bit := random.IntN(8)
		data[at] ^= 1 << bit
		how = fmt.Sprintf("bit %d of byte %d flipped", bit, at)
	}
	return File{data, file.Size}, how
}

const (
	pageBytes   = 4096
	sectorBytes = 512
)

// SimulatePowerCut simulates a power cut during a bbolt transaction, and returns one possible file
// content at random. from and to are the contents before and after the transaction.
//
// bbolt writes the data pages, syncs, writes the meta page, and syncs again. So the meta page can
// only be new if all data pages are complete.
func SimulatePowerCut(random *rand.Rand, from, to File) File {
	length := (max(len(from.Data), len(to.Data)) + sectorBytes - 1) / sectorBytes * sectorBytes
	before, after := make([]byte, length), make([]byte, length)
	copy(before, from.Data)
	copy(after, to.Data)
	content, size := bytes.Clone(before), to.Size
	if random.IntN(4) == 0 {
		size = from.Size // the file has not grown yet
	}
	all := size == to.Size && random.IntN(3) == 0
	meta := all && random.IntN(2) == 0
	for at := 0; at < length && int64(at) < size; at += sectorBytes {
		written := all || random.IntN(2) == 0
		if at < 2*pageBytes {
			written = meta
		}
		if written {
			copy(content[at:at+sectorBytes], after[at:])
		}
	}
	return File{content[:min(int64(length), size)], size}
}
