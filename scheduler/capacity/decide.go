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
	// addThreshold is the mean utilisation above which a datanode is added.
	addThreshold = 0.75
	// removeThreshold is the mean utilisation below which the other datanodes must stay if one is
	// removed.
	removeThreshold = 0.50
	// hysteresis is the margin by which a limit may be missed before pending advice is withdrawn.
	hysteresis = 0.05
	// removePeakThreshold is the mean utilisation below which the other datanodes must stay at the
	// peaks.
	removePeakThreshold = 0.90
	// defaultMinDatanodes is the minimum number of datanodes if the settings have none.
	defaultMinDatanodes = 3
	// removeDiskThreshold is the highest usage of the remaining disks after a removal.
	removeDiskThreshold = 0.70
	// addDiskThreshold is the mean disk usage above which a datanode is added.
	addDiskThreshold = 0.80
	// replaceDeadAfter is how long a datanode must have been silent before it is replaced.
	replaceDeadAfter = time.Hour
	// A datanode is replaced if its speed stays below slowSpeed for replaceSlowAfter.
	slowSpeed        = 0.5
	replaceSlowAfter = 6 * time.Hour
	// replaceFailingAfter is how long a datanode must have failed at its instructions before it is
	// replaced.
	replaceFailingAfter = time.Hour
)

// Node is a live datanode. Loads and capacities have the same, arbitrary unit.
type Node struct {
	ID metasrv.NodeID
	// Leaving says that the datanode is drained or avoided. It has load, but takes no more.
	Leaving bool
	// Zone is the failure domain of the datanode, or "".
	Zone     string
	Capacity float64
	// Load is the current load, and Ahead has the expected load in one hour, in two hours, and so
	// on.
	Load  float64
	Ahead []float64
	// Past is the load history: the mean load per hour, or per minute if Times.Past is an hour or
	// less. The keys count hours or minutes since the Unix epoch.
	Past map[int64]float64
	// Peaks has the highest loads of the same intervals. Latest is the load of the last heartbeat.
	Peaks  map[int64]float64
	Latest float64
	// Ordinal is the position of the datanode in a set that shrinks from its end, from 1. 0: none.
	Ordinal int
	// DiskBytes is the size of the disk, and DiskUsed the used part in bytes. 0: unknown.
	DiskBytes, DiskUsed uint64
	// Speed is the load that the datanode serves per CPU usage, relative to other datanodes, or 0
	// if unknown. SlowFor is how long the speed has been below the threshold.
	Speed   float64
	SlowFor time.Duration
	// Failing describes the datanode's last failed instruction. FailingFor is how long its
	// instructions have failed.
	Failing    string
	FailingFor time.Duration
}

// Cluster is the input of Decide: a snapshot of the datanodes.
type Cluster struct {
	Nodes []Node
	// Unheard says that some datanodes are silent. Then none is removed.
	Unheard bool
	// Rough says that the capacities are estimated from nearly idle processors, so they may be much
	// higher. Then no datanode is added.
	Rough bool
	// Unmeasured says that loads or capacities are unknown. Then no advice is based on them.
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
	// Reserved is the fraction of the capacity of the datanodes that tables have reserved.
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
	// Why is the human-readable reason.
	Why string
	// Forecast has the mean utilisation that is expected now and in each of the next hours.
	Forecast []float64
	// Before and After are the peak of the mean utilisation, without and with the change. If the
	// cause is the disks, they are the disk usage.
	Before, After float64
}

// Decide returns what the platform should do, the most urgent first. Each kind occurs at most once.
// Decide knows no regions, so the caller must check whether they need a datanode that is to be
// removed.
func Decide(now time.Time, c Cluster, t Times) []Advice {
	return decide(now, c, t, 0, 0)
}

// reevaluate recomputes earlier advice. ok is false if the advice is obsolete. The thresholds are
// wider than in Decide, so that advice doesn't flap.
func reevaluate(now time.Time, c Cluster, t Times, kind metasrvpb.DecisionKind, node metasrv.NodeID) (a Advice, ok bool) {
	all := decide(now, c, t, hysteresis, node)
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
	if a, ok := c.adviseReplace(now, s, only); ok {
		all = append(all, a)
	}
	if a, ok := c.adviseAdd(now, s, t, slack); !ok {
		if a, ok := c.adviseRemove(s, t, slack, only); ok {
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
