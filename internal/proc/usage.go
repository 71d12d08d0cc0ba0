package proc

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// clockTick is the unit of CPU times in /proc. USER_HZ is 100 on every architecture that Go
// supports.
const clockTick = 10 * time.Millisecond

// CPUTime returns the user and system CPU time of a process. It returns false without /proc.
func CPUTime(pid int) (time.Duration, bool) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, false
	}
	// Split only after the parenthesized program name, because the name may contain spaces.
	fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	const utime, stime = 11, 12
	if len(fields) <= stime {
		return 0, false
	}
	user, err1 := strconv.ParseInt(fields[utime], 10, 64)
	system, err2 := strconv.ParseInt(fields[stime], 10, 64)
	return time.Duration(user+system) * clockTick, err1 == nil && err2 == nil
}

// Memory is the memory use of a process, in bytes.
type Memory struct {
	// Resident is the resident set size (RSS), Anonymous its part that is not file-backed, and Peak
	// its maximum.
	Resident, Anonymous, Peak int64
}

// MemoryOf returns the memory use of a process. It is zero without /proc, or after the process has
// ended.
func MemoryOf(pid int) Memory {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	field := func(name string) int64 {
		_, value, _ := strings.Cut(string(status), "\n"+name+":")
		var kib int64
		_, _ = fmt.Sscan(value, &kib)
		return kib << 10
	}
	return Memory{Resident: field("VmRSS"), Anonymous: field("RssAnon"), Peak: field("VmHWM")}
}

// WrittenBytes returns how many bytes a running process has caused to be written to disks. It is
// zero without /proc.
func WrittenBytes(pid int) (n int64) {
	counters, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	_, value, _ := strings.Cut(string(counters), "\nwrite_bytes:")
	_, _ = fmt.Sscan(value, &n)
	return n
}

// WrittenBytesAtExit waits for the process to exit, and returns its last value of WrittenBytes.
func (p *Process) WrittenBytesAtExit() int64 {
	const blockBytes = 512
	return p.State().SysUsage().(*syscall.Rusage).Oublock * blockBytes
}
