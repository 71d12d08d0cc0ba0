package capacity

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	add     = metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE
	remove  = metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE
	replace = metasrvpb.DecisionKind_DECISION_KIND_REPLACE_NODE
)

const (
	byLoad   = metasrvpb.AdviceCause_ADVICE_CAUSE_LOAD
	byDisks  = metasrvpb.AdviceCause_ADVICE_CAUSE_DISKS
	byNumber = metasrvpb.AdviceCause_ADVICE_CAUSE_NUMBER
	byFault  = metasrvpb.AdviceCause_ADVICE_CAUSE_FAULTY_NODE
	byDeath  = metasrvpb.AdviceCause_ADVICE_CAUSE_DEAD_NODE
)

const (
	// fullAbove is the mean utilisation above which a datanode is added.
	fullAbove = 0.75
	// emptyBelow is the mean utilisation below which the other datanodes must stay if one is
	// removed.
	emptyBelow = 0.50
	// slack is the margin by which a limit may be missed before pending advice is withdrawn.
	slack = 0.05
	// peakBelow is the mean utilisation below which the other datanodes must stay at the peaks.
	peakBelow = 0.90
	// fewest is the number of datanodes that are left at least, unless a minimum is set.
	fewest = 3
	// fullDisk is the highest used part of the remaining disks after a removal.
	fullDisk = 0.70
	// addForDisks is the used part of all disks above which a datanode is added.
	addForDisks = 0.80
	// deadFor is how long a datanode must have been silent before it is replaced.
	deadFor = time.Hour
	// slow is the speed below which a datanode is replaced, and slowFor how long it must be so
	// slow.
	slow    = 0.5
	slowFor = 6 * time.Hour
	// failingFor is how long a datanode must have failed at its instructions before it is replaced.
	failingFor = time.Hour
)

// Node is a live datanode. Loads are in any unit that the capacities have too.
type Node struct {
	ID metasrv.NodeID
	// Leaving says that the datanode is drained or avoided. It has load, but takes no more.
	Leaving bool
	// Zone is the failure domain of the datanode, or "".
	Zone     string
	Capacity float64
	// Load is the present load, and Ahead has the expected load in one hour, in two hours, and so
	// on.
	Load  float64
	Ahead []float64
	// Past has the mean loads of past hours, or of minutes if Times.Past is an hour or less. The
	// keys are their numbers since 1970-01-01 UTC.
	Past map[int64]float64
	// Peaks has the highest loads of the same intervals. Latest is the load of the last heartbeat.
	Peaks  map[int64]float64
	Latest float64
	// Ordinal is the position of the datanode in a set that shrinks from its end, from 1. 0: none.
	Ordinal int
	// DiskBytes is the size of the disk, and DiskUsed the used part in bytes. 0: unknown.
	DiskBytes, DiskUsed uint64
	// Speed is the load that the datanode serves with some use of its processors, relative to other
	// datanodes. 0: unknown. SlowFor is how long it has been below the limit.
	Speed   float64
	SlowFor time.Duration
	// Failing is what the datanode could not do. FailingFor is how long its instructions have
	// failed.
	Failing    string
	FailingFor time.Duration
}

// Cluster is what is known of the datanodes.
type Cluster struct {
	Nodes []Node
	// Unheard says that some datanodes are silent. Then none is removed.
	Unheard bool
	// Rough says that the capacities are estimated from nearly idle processors, so they may be much
	// higher. Then no datanode is added.
	Rough bool
	// Unmeasured says that loads or capacities are unknown. Then no advice rests on them.
	Unmeasured bool
	// Changed says that a datanode has joined or left lately, or is being drained. Then none is
	// removed.
	Changed bool
	// Dead has the datanodes that have been silent for long, and are not drained.
	Dead []DeadNode
	// Silent is the number of the other silent datanodes that are not drained.
	Silent int
	// Min and Max limit the number of datanodes. 0: not set.
	Min, Max int
	// Replicas is the highest number of replicas that a table wants, or 0 if it is unknown.
	Replicas int
	// Reserved is the part of the capacity of the datanodes that tables have reserved.
	Reserved float64
}

// DeadNode is a datanode that has been silent for long.
type DeadNode struct {
	ID     metasrv.NodeID
	Silent time.Duration
}

// Advice says what the platform should do.
type Advice struct {
	Kind  metasrvpb.DecisionKind
	Cause metasrvpb.AdviceCause
	// Node is the datanode to remove or to replace, or 0.
	Node metasrv.NodeID
	// Needed is when the platform must have acted. It is zero if there is no such time.
	Needed time.Time
	// Why is for people.
	Why string
	// Forecast has the mean utilisation that is expected now and in each of the next hours.
	Forecast []float64
	// Before and After are the highest mean utilisation that was looked at, without the change and
	// with it. If the cause is the disks, they are the used part of the disks.
	Before, After float64
}

// Decide returns what the platform should do, the most urgent first. Each kind is there once at
// most. Decide knows no regions, so the caller must check whether they need a datanode that is to
// be removed.
func Decide(now time.Time, c Cluster, t Times) []Advice {
	return decide(now, c, t, 0, 0)
}

// renew returns earlier advice as it would be given now. ok is false if it makes no sense any more.
// The limits are wider than those of Decide, so that advice doesn't come and go.
func renew(now time.Time, c Cluster, t Times, kind metasrvpb.DecisionKind, node metasrv.NodeID) (a Advice, ok bool) {
	all := decide(now, c, t, slack, node)
	i := slices.IndexFunc(all, func(a Advice) bool { return a.Kind == kind })
	if i < 0 {
		return Advice{}, false
	}
	return all[i], true
}

// decide is like Decide, but each limit may be missed by slack. If only isn't 0, it is the only
// datanode that may be removed or replaced.
func decide(now time.Time, c Cluster, t Times, slack float64, only metasrv.NodeID) (all []Advice) {
	s := sum(c.Nodes)
	if s.count == 0 {
		return nil
	}
	c.Unmeasured = c.Unmeasured || s.capacity == 0
	if a, ok := c.replace(now, s, only); ok {
		all = append(all, a)
	}
	if a, ok := c.add(now, s, t, slack); !ok {
		if a, ok := c.remove(s, t, slack, only); ok {
			all = append(all, a)
		}
	} else if c.Max == 0 || s.count < c.Max {
		all = append(all, a)
	}
	for i := range all {
		if !c.Unmeasured {
			all[i].Forecast = s.forecast()
		}
	}
	return all
}
