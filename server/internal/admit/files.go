package admit

import (
	"math"
	"syscall"
)

// FileBudget divides the open files that the process may have. Clients get most of them. The rest
// is for the log, the other members, backups and probes, which must work however many clients
// connect.
type FileBudget struct {
	// Limit is the limit of the process. It is 0 if there is none.
	Limit int
}

// The reserve is an eighth of the limit, within these bounds, but at most half of it.
const minReservedFiles, maxReservedFiles = 96, 8192

// OpenFileBudget returns the budget for the current limit. Go has raised it to the hard limit.
func OpenFileBudget() FileBudget {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil || l.Cur > math.MaxInt32 {
		return FileBudget{}
	}
	return FileBudget{int(l.Cur)}
}

func (b FileBudget) reserve() int {
	return min(max(b.Limit/8, minReservedFiles), maxReservedFiles, b.Limit/2)
}

// maxGRPC returns the maximum number of connections to the gRPC port.
func (b FileBudget) maxGRPC() int {
	if b.Limit == 0 {
		return math.MaxInt
	}
	return b.Limit - b.reserve()
}

// maxOverLimit returns the part of maxGRPC that is reserved for connections over the limit.
func (b FileBudget) maxOverLimit() int { return min(maxOverLimit, max(1, b.maxGRPC()/8)) }

// MaxAdmitted returns how many of the connections to the gRPC port may be admitted.
func (b FileBudget) MaxAdmitted() int { return b.maxGRPC() - b.maxOverLimit() }

// MaxHTTP returns the maximum number of connections to an HTTP port.
func (b FileBudget) MaxHTTP() int {
	if b.Limit == 0 {
		return math.MaxInt
	}
	return max(1, b.reserve()/4)
}
