package admit

import (
	"math"
	"syscall"
)

// FDBudget partitions the file descriptor limit of the process. Client connections may use most
// of it. The rest is reserved for the raft log, peers, backups and probes, so that clients can't
// starve them.
type FDBudget struct {
	// Limit is the RLIMIT_NOFILE of the process. 0 means unlimited.
	Limit int
}

// Bounds for the file descriptors withheld from gRPC clients. The reserve is an eighth of the
// limit, clamped to these bounds and to half of the limit.
const minReservedFiles, maxReservedFiles = 96, 8192

// ProcessFDBudget returns the budget for the current RLIMIT_NOFILE. The Go runtime has already
// raised the soft limit to the hard limit.
func ProcessFDBudget() FDBudget {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil || l.Cur > math.MaxInt32 {
		return FDBudget{}
	}
	return FDBudget{int(l.Cur)}
}

func (b FDBudget) reservedFiles() int {
	return min(max(b.Limit/8, minReservedFiles), maxReservedFiles, b.Limit/2)
}

// maxGRPCConns returns the maximum number of connections to the gRPC port.
func (b FDBudget) maxGRPCConns() int {
	if b.Limit == 0 {
		return math.MaxInt
	}
	return b.Limit - b.reservedFiles()
}

// overLimitConnSlots returns how many gRPC connection slots are reserved for over-limit
// connections. See ConnTracker.
func (b FDBudget) overLimitConnSlots() int { return min(maxOverLimitConns, max(1, b.maxGRPCConns()/8)) }

// MaxAdmittedConns returns the maximum number of fully served gRPC connections, excluding
// over-limit ones.
func (b FDBudget) MaxAdmittedConns() int { return b.maxGRPCConns() - b.overLimitConnSlots() }

// MaxHTTPConns returns the maximum number of connections to an HTTP port.
func (b FDBudget) MaxHTTPConns() int {
	if b.Limit == 0 {
		return math.MaxInt
	}
	return max(1, b.reservedFiles()/4)
}
