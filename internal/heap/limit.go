package heap

import (
	"fmt"
	"log/slog"
	"math"
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// setMemoryLimit sets Go's memory limit to 90% of the cgroup limit, unless GOMEMLIMIT is set. The
// limit makes Go collect garbage before the kernel would kill the process. The other 10% is for
// memory that Go doesn't track, such as mapped files. It returns the limit in bytes, or 0 if it set
// none.
func setMemoryLimit(logger *slog.Logger) int64 {
	if os.Getenv("GOMEMLIMIT") != "" {
		return 0
	}
	bytes, err := memlimit.Set()
	switch {
	case err != nil:
		logger.Debug("no memory limit found", "error", err)
	case bytes < math.MaxInt64:
		logger.Info("memory limit found: near it, garbage is collected more often", "go_memory_limit_mib", bytes>>20)
		return bytes
	}
	return 0
}

// minMemoryLimitChange is the hysteresis for Go's memory limit, in bytes: smaller changes are not
// applied.
const minMemoryLimitChange = 4 << 20

// adjustMemoryLimit lowers Go's memory limit by the resident memory that Go doesn't count. Partly
// used huge pages are fully resident, which can add a tenth of the heap. Without the adjustment,
// the kernel could kill a process that is within Go's limit.
func (h *Tuner) adjustMemoryLimit(counted uint64) {
	if h.limit == 0 {
		return
	}
	uncounted := anonymousRSSBytes() - int64(counted)
	next := h.limit - min(max(uncounted, 0), h.limit/4)
	if next < h.currentLimit-minMemoryLimitChange || next > h.currentLimit+minMemoryLimitChange {
		h.currentLimit = next
		debug.SetMemoryLimit(next)
	}
}

// anonymousRSSBytes returns the anonymous resident memory of the process, or 0 if it is unknown.
// See proc_pid_statm(5).
func anonymousRSSBytes() int64 {
	text, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0
	}
	var size, resident, shared int64
	if _, err := fmt.Sscan(string(text), &size, &resident, &shared); err != nil {
		return 0
	}
	return (resident - shared) * int64(os.Getpagesize())
}
