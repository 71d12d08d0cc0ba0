package proc

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// clockTick is the unit of CPU times in /proc (USER_HZ). It is 100 a second on every architecture
// that Go supports.
const clockTick = 10 * time.Millisecond

// CPUTime returns the user and system CPU time of a process. It returns false without /proc.
func CPUTime(pid int) (time.Duration, bool) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, false
	}
	// The program's name, in parentheses, may contain spaces.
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
	// Anonymous is the part of Resident that files don't back. Peak is the maximum of Resident.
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
