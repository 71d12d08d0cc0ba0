package server

import (
	"math"
	"syscall"
)

// fileBudget divides the open files that the process may have. Clients get most of them. The rest
// is for the log, the other members, backups and probes, which must work however many clients
// connect.
type fileBudget struct {
	// limit is the limit of the process. It is 0 if there is none.
	limit int
}

// The reserve is an eighth of the limit, within these bounds, but at most half of it.
const minReservedFiles, maxReservedFiles = 96, 8192

// openFileBudget returns the budget for the present limit. Go has raised it to the hard limit.
func openFileBudget() fileBudget {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil || l.Cur > math.MaxInt32 {
		return fileBudget{}
	}
	return fileBudget{int(l.Cur)}
}

func (b fileBudget) reserve() int {
	return min(max(b.limit/8, minReservedFiles), maxReservedFiles, b.limit/2)
}

// clients returns the number of connections to the gRPC port.
func (b fileBudget) clients() int {
	if b.limit == 0 {
		return math.MaxInt
	}
	return b.limit - b.reserve()
}

// unplaced returns how many of the connections to the gRPC port are for clients without a place.
func (b fileBudget) unplaced() int { return min(maxUnplaced, max(1, b.clients()/8)) }

// placed returns how many of the connections to the gRPC port may have a place.
func (b fileBudget) placed() int { return b.clients() - b.unplaced() }

// http returns the number of connections to an HTTP port.
func (b fileBudget) http() int {
	if b.limit == 0 {
		return math.MaxInt
	}
	return max(1, b.reserve()/4)
}
