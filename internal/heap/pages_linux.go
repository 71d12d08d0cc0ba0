//go:build linux && !race

package heap

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Linux gives a process pages of 4 KiB, unless the process requests huge pages of 2 MiB. (Most
// distributions set transparent_hugepage to madvise.) Go's runtime doesn't request them. A growing
// heap then causes a page fault for every 4 KiB. Random reads in a large heap often miss the
// processor's TLB, which is most expensive on virtual machines.
//
// Huge pages can only be requested for addresses that the heap already has, and before the memory
// is used. So extend allocates a large block, requests huge pages for it, and frees it without
// using it. Later allocations come from these addresses.
const (
	hugePageSize = 2 << 20
	// hugePageRangeBytes is the size of each address range that is marked for huge pages. A range
	// uses no physical memory until it is touched.
	hugePageRangeBytes = 1 << 30
)

// hugePageRanges tracks the heap address ranges marked with MADV_HUGEPAGE. The Go runtime never
// unmaps heap addresses, so the ranges stay valid.
type hugePageRanges struct {
	ranges []addressRange
	// covered is the total size of the marked ranges, in bytes.
	covered uint64
}

type addressRange struct{ from, size uintptr }

// extend marks more address space for huge pages, given the current heap size in bytes. Existing
// allocations are unaffected. It does nothing with GODEBUG=disablethp=1, or if the address space
// limit is too low.
func (p *hugePageRanges) extend(held uint64) {
	size := hugePageRangeBytes
	for p.covered+uint64(size) < held+held/2 {
		size += hugePageRangeBytes
	}
	if strings.Contains(os.Getenv("GODEBUG"), "disablethp=1") || !canMmap(size+hugePageRangeBytes) {
		return
	}
	// Disable the memory limit and the GC for now, so that allocating the large temporary block
	// doesn't trigger a collection.
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	var block strings.Builder // Grow doesn't zero the memory, so it stays untouched
	block.Grow(size)
	_ = block.WriteByte(0)
	first := uintptr(unsafe.Pointer(unsafe.StringData(block.String())))
	from := (first + hugePageSize - 1) &^ (hugePageSize - 1)
	next := addressRange{from: from, size: (first + uintptr(size) - from) &^ (hugePageSize - 1)}
	if next.madvise(unix.MADV_HUGEPAGE) {
		p.ranges, p.covered = append(p.ranges, next), p.covered+uint64(size)
	}
	runtime.KeepAlive(&block)
	debug.FreeOSMemory()
}

// canMmap reports whether the process can map n more bytes. The check is needed because a
// failed Go allocation is fatal.
func canMmap(n int) bool {
	probe, err := unix.Mmap(-1, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	return err == nil && unix.Munmap(probe) == nil
}

// needsExtension reports whether the given heap size exceeds three quarters of the ranges marked
// for huge pages.
func (p *hugePageRanges) needsExtension(held uint64) bool {
	return p.covered > 0 && held > p.covered-p.covered/4
}

func (p addressRange) madvise(advice int) bool {
	_, _, errno := unix.Syscall(unix.SYS_MADVISE, p.from, p.size, uintptr(advice))
	return errno == 0
}
