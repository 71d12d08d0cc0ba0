//go:build linux && !race

package heap

import (
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// After NewTuner, new allocations are in memory with huge pages. NewTuner itself uses no memory.
func TestHeapIsAskedForInHugePages(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil {
		t.Skip("this kernel has no huge pages")
	}
	before := resident(t)
	h := NewTuner(slog.New(slog.DiscardHandler))
	if now := resident(t); now > before+32<<20 {
		t.Errorf("the process had %d MB before and has %d MB", before>>20, now>>20)
	}
	state := make([][]byte, 32)
	for i := range state {
		state[i] = make([]byte, hugePageSize)
		for j := 0; j < hugePageSize; j += 4096 {
			state[i][j] = 1
		}
	}
	if flags := flagsOf(t, uintptr(unsafe.Pointer(&state[16][0]))); !strings.Contains(flags, " hg") {
		t.Errorf("what was loaded is in a mapping with the flags %q, want hg", flags)
	}
	runtime.KeepAlive(state)
	before = resident(t)
	h.pages.extend(3 * hugePageRangeBytes)
	if now := resident(t); now > before+32<<20 || h.pages.needsExtension(3*hugePageRangeBytes) {
		t.Errorf("for a heap of 3 GB %d were asked for; the process had %d MB before and has %d MB", h.pages.covered>>30, before>>20, now>>20)
	}
}

// The cgroup limits all memory of a process. So Go's limit falls while memory outside the heap is
// in use, and rises afterwards.
func TestLimitCountsAllMemory(t *testing.T) {
	const maxBytes, other = 1 << 30, 128 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(maxBytes))
	h := &Tuner{limit: maxBytes, currentLimit: maxBytes}
	keep := func() int64 {
		_, _, counted := readHeapSizes()
		h.adjustMemoryLimit(counted)
		return debug.SetMemoryLimit(-1)
	}
	before := keep()
	taken, err := unix.Mmap(-1, 0, other, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < other; i += 4096 {
		taken[i] = 1
	}
	if got := keep(); got > before-other/2 {
		t.Errorf("while %d MB are taken, Go's limit is %d MB, and was %d MB before", other>>20, got>>20, before>>20)
	}
	if err := unix.Munmap(taken); err != nil {
		t.Fatal(err)
	}
	if got := keep(); got < before-other/2 {
		t.Errorf("Go's limit stays at %d MB, and was %d MB before", got>>20, before>>20)
	}
}

func TestOperatorsChoiceOfPagesIsKept(t *testing.T) {
	t.Setenv("GODEBUG", "disablethp=1")
	if h := NewTuner(slog.New(slog.DiscardHandler)); len(h.pages.ranges) > 0 {
		t.Errorf("huge pages were asked for: %v", h.pages.ranges)
	}
}

func TestPagesAreAskedForBeforeTheyRunShort(t *testing.T) {
	p := hugePageRanges{covered: hugePageRangeBytes}
	for held, want := range map[uint64]bool{hugePageRangeBytes / 2: false, hugePageRangeBytes - hugePageRangeBytes/8: true} {
		if got := p.needsExtension(held); got != want {
			t.Errorf("%d MB of %d: short is %v", held>>20, hugePageRangeBytes>>20, got)
		}
	}
}

func resident(t *testing.T) uint64 {
	t.Helper()
	b, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Fatal(err)
	}
	var size, pages uint64
	if _, err := fmt.Sscan(string(b), &size, &pages); err != nil {
		t.Fatal(err)
	}
	return pages * uint64(os.Getpagesize())
}

// flagsOf returns the flags of the mapping that contains an address. See proc_pid_smaps(5).
func flagsOf(t *testing.T, address uintptr) string {
	t.Helper()
	b, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	in := false
	for line := range strings.Lines(string(b)) {
		var from, to uintptr
		if n, _ := fmt.Sscanf(line, "%x-%x ", &from, &to); n == 2 {
			in = from <= address && address < to
		}
		if flags, ok := strings.CutPrefix(line, "VmFlags:"); ok && in {
			return strings.TrimSpace(flags) + " "
		}
	}
	t.Fatalf("no mapping has the address %#x", address)
	return ""
}
