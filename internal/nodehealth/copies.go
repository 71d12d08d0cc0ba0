package nodehealth

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxQueuedCopies is the number of queued replicas of a node that metasrv keeps.
const maxQueuedCopies = 100_000

// Copies is what a datanode reports about the snapshots, log entries and rows that it has to copy.
// It must not be modified.
type Copies struct {
	// CatchingUp is true if followers other than learners need bandwidth for snapshots.
	CatchingUp bool
	Failed     []FailedCopy
	// FullLog says why writes find no room in the node's log, or is empty.
	FullLog string
	// ReplacedEngine says why the node has recently replaced its storage engine, or is empty.
	ReplacedEngine string
	// queued is sorted.
	queued []uint64
}

// FailedCopy is a replica that needs a snapshot, and doesn't catch up with it, or that can't send
// one.
type FailedCopy struct {
	Party
	Cause metasrvpb.FailedCopy_Cause
	Error string
	For   time.Duration
	// FitsInPlace is true if the snapshot would have room without the stale replica.
	FitsInPlace bool
}

// CopiesIn returns the Copies in a report of node, or nil if it has none.
func CopiesIn(node metasrv.NodeID, program *metasrvpb.ProgramReport) *Copies {
	report := program.GetCopies()
	if report == nil && program.GetFullLog() == "" && program.GetReplacedEngine() == "" {
		return nil
	}
	queued := report.GetQueuedReplicaIds()
	queued = queued[:min(len(queued), maxQueuedCopies)]
	c := &Copies{
		CatchingUp: report.GetCatchingUp(), queued: slices.Sorted(slices.Values(queued)),
		FullLog: Printable(program.GetFullLog()), ReplacedEngine: Printable(program.GetReplacedEngine()),
	}
	for _, f := range report.GetFailed()[:min(len(report.GetFailed()), MaxEntries)] {
		const maxMs = uint64(365 * 24 * time.Hour / time.Millisecond)
		c.Failed = append(c.Failed, FailedCopy{
			Party: Party{Node: node, Region: metasrv.RegionID(f.GetRegionId()), Replica: metasrv.ReplicaID(f.GetReplicaId())},
			Cause: f.GetCause(), Error: Printable(f.GetError()), FitsInPlace: f.GetFitsInPlace(),
			For: time.Duration(min(f.GetDurationMs(), maxMs)) * time.Millisecond,
		})
	}
	return c
}

// IsQueued reports whether the copy of a replica runs, or waits for its turn. c may be nil.
func (c *Copies) IsQueued(replica metasrv.ReplicaID) bool {
	if c == nil {
		return false
	}
	_, found := slices.BinarySearch(c.queued, uint64(replica))
	return found
}

// FailureOf returns the FailedCopy of a replica, if there is one. c may be nil.
func (c *Copies) FailureOf(replica metasrv.ReplicaID) (FailedCopy, bool) {
	if c != nil {
		if i := slices.IndexFunc(c.Failed, func(f FailedCopy) bool { return f.Replica == replica }); i >= 0 {
			return c.Failed[i], true
		}
	}
	return FailedCopy{}, false
}

// LacksRoom reports whether the snapshot doesn't fit on the node's disk.
func (f FailedCopy) LacksRoom() bool { return f.Cause == metasrvpb.FailedCopy_CAUSE_NO_ROOM }
