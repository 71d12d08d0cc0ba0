package capacity

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/placement"
)

const (
	kindAdd     = metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE
	kindRemove  = metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE
	kindReplace = metasrvpb.DecisionKind_DECISION_KIND_REPLACE_NODE
)

const (
	causeLoad         = metasrvpb.AdviceCause_ADVICE_CAUSE_LOAD
	causeDisks        = metasrvpb.AdviceCause_ADVICE_CAUSE_DISKS
	causeNodeCount    = metasrvpb.AdviceCause_ADVICE_CAUSE_NUMBER
	causeFaultyNode   = metasrvpb.AdviceCause_ADVICE_CAUSE_FAULTY_NODE
	causeDeadNode     = metasrvpb.AdviceCause_ADVICE_CAUSE_DEAD_NODE
	causeBusyReplicas = metasrvpb.AdviceCause_ADVICE_CAUSE_BUSY_REPLICAS
)

const (
	// scaleOutThreshold is the mean utilisation above which a datanode is added.
	scaleOutThreshold = 0.75
	// scaleInThreshold is the upper bound for the mean utilisation of the remaining datanodes after
	// a removal.
	scaleInThreshold = 0.50
	// hysteresis relaxes the thresholds when pending advice is rechecked, so that small
	// fluctuations don't withdraw it.
	hysteresis = 0.05
	// scaleInPeakThreshold is the upper bound for the remaining datanodes' mean utilisation under
	// peak load after a removal.
	scaleInPeakThreshold = 0.90
	// defaultMinDatanodes is the minimum number of datanodes unless one is configured.
	defaultMinDatanodes = 3
	// scaleInDiskThreshold is the upper bound for the disk usage of the remaining datanodes after a
	// removal.
	scaleInDiskThreshold = 0.70
	// scaleOutDiskThreshold is the mean disk usage above which a datanode is added.
	scaleOutDiskThreshold = 0.80
	// replaceDeadAfter is how long a datanode must send no heartbeats before it is replaced.
	replaceDeadAfter = time.Hour
	// A datanode is replaced if its speed stays below slowSpeedThreshold for replaceSlowAfter.
	slowSpeedThreshold = 0.5
	replaceSlowAfter   = 6 * time.Hour
	// replaceFailingAfter is how long a datanode must keep failing to execute instructions before
	// it is replaced.
	replaceFailingAfter = time.Hour
)

// Node is a live datanode. Loads and capacities have the same, arbitrary unit.
type Node struct {
	ID metasrv.NodeID
	// Leaving is true if the datanode is draining or drained. Its load counts towards the cluster
	// total, but its capacity doesn't.
	Leaving bool
	// Zone is the failure domain of the datanode, or "".
	Zone     string
	Capacity float64
	// Load is the current load. Ahead[i] is the load forecast for i+1 hours from now.
	Load  float64
	Ahead []float64
	// Past is the load history: the mean load per hour, or per minute if Timing.Past is an hour or
	// less. The keys count hours or minutes since the Unix epoch.
	Past map[int64]float64
	// Peaks holds the peak load of each interval in Past. Latest is the load in the last heartbeat.
	Peaks  map[int64]float64
	Latest float64
	// Ordinal is the datanode's StatefulSet ordinal plus 1, or 0 if it has none.
	Ordinal int
	// DiskBytes and DiskUsed are the total and the used disk space in bytes, or 0 if unknown.
	DiskBytes, DiskUsed uint64
	// Speed is the load served per unit of CPU, relative to the other datanodes, or 0 if unknown.
	// SlowFor is how long Speed has been below slowSpeedThreshold.
	Speed   float64
	SlowFor time.Duration
	// Failing describes the datanode's last failed instruction. FailingFor is how long its
	// instructions have failed.
	Failing    string
	FailingFor time.Duration

	labels      map[string]string
	abilities   metasrvpb.AbilitySet
	sharedStore metasrv.StoreID
	// reservable is the throughput that tables may reserve, or zero if it is unknown.
	reservable placement.Throughput
	// recent is the mean load of the last load window.
	recent float64
	// saturated is true if the datanode may serve less than is asked of it. copying is true if a
	// replica was copied from or to it in the last load window.
	saturated, copying bool
	// outOfService is true if requests to the datanode have failed for outOfServiceAfter. It counts
	// for the minimum and the maximum, but adds no capacity to its pools.
	outOfService bool
	// refusedAt is when replica placement last prevented the datanode's removal, or zero.
	refusedAt time.Time
}

// Cluster is the input of Decide: a snapshot of the datanodes.
type Cluster struct {
	Nodes []Node
	// Unheard is true if any datanode is missing heartbeats. It prevents removals.
	Unheard bool
	// Rough is true if the capacities were extrapolated from nearly idle CPUs and may be far too
	// low. It prevents load-based additions.
	Rough bool
	// Unmeasured is true if loads or capacities are unknown. It prevents load-based advice.
	Unmeasured bool
	// Changed is true if a datanode has recently joined or left, is being drained, or can't serve.
	// It prevents removals.
	Changed bool
	// Dead lists the undrained datanodes that have sent no heartbeat for replaceDeadAfter.
	Dead []DeadNode
	// Silent counts the undrained datanodes that are missing heartbeats but are not yet in Dead.
	Silent int
	// Min and Max limit the number of datanodes. 0 means not set.
	Min, Max int
	// Replicas is the highest replication factor of any table, or 0 if unknown.
	Replicas int
	// Reserved is the throughput reserved by tables, as a fraction of the total capacity.
	Reserved float64

	// survey has the pools. Without it, the cluster is one pool.
	survey survey
	// withoutPoolNeeds is true if decisions can't name pools yet. Additions then ignore the pools.
	withoutPoolNeeds bool
	// overloadedFor is how long some datanode has been saturated.
	overloadedFor time.Duration
}

// DeadNode is a datanode that has sent no heartbeat for at least replaceDeadAfter.
type DeadNode struct {
	ID     metasrv.NodeID
	Silent time.Duration
}

// Advice is a recommendation to add, remove or replace a datanode.
type Advice struct {
	Kind  metasrvpb.DecisionKind
	Cause metasrvpb.AdviceCause
	// Node is the datanode to remove or to replace, or 0.
	Node metasrv.NodeID
	// Needed is the deadline for executing the advice, or zero if there is none.
	Needed time.Time
	// Why is the human-readable reason.
	Why string
	// Forecast[i] is the expected mean utilisation i hours from now.
	Forecast []float64
	// Before and After are the peak mean utilisation without and with the change. For advice caused
	// by full disks, they are the disk usage instead.
	Before, After float64
	// Pools says how many datanodes to add, and where. The most urgent pool is first.
	Pools []*metasrvpb.PoolNeed

	// isConfirmed is true if the load that replicas report now justifies the addition.
	isConfirmed bool
}

// Decide returns scaling advice for c, most urgent first and at most one of each kind. The caller
// must check that a removal leaves room for each replica.
func Decide(now time.Time, c Cluster, t Timing) []Advice {
	return decideWithSlack(now, c, t, 0, 0)
}

// reevaluateAdvice recomputes earlier advice. ok is false if the advice is obsolete. The thresholds
// are wider than in Decide, so that advice doesn't flap.
func reevaluateAdvice(now time.Time, c Cluster, t Timing, kind metasrvpb.DecisionKind, node metasrv.NodeID) (a Advice, ok bool) {
	all := decideWithSlack(now, c, t, hysteresis, node)
	i := slices.IndexFunc(all, func(a Advice) bool { return a.Kind == kind })
	if i < 0 {
		return Advice{}, false
	}
	return all[i], true
}

// decideWithSlack is like Decide, with the thresholds relaxed by slack. If onlyNode isn't 0, no
// other datanode is considered for removal or replacement.
func decideWithSlack(now time.Time, c Cluster, t Timing, slack float64, onlyNode metasrv.NodeID) (all []Advice) {
	s := sumNodes(c.Nodes)
	if s.count == 0 {
		return nil
	}
	c.Unmeasured = c.Unmeasured || s.capacity == 0
	if a, ok := c.adviseReplace(now, s, onlyNode); ok {
		all = append(all, a)
	}
	add, needed := c.adviseAdd(now, t, 0)
	if !needed && slack > 0 && onlyNode == 0 {
		add, needed = c.adviseAdd(now, t, slack)
		add.limitTo(1) // slack keeps advice open, but must not enlarge it
	}
	if !needed {
		if a, ok := c.adviseRemove(s, t, slack, onlyNode); ok {
			all = append(all, a)
		}
	} else if room := cmp.Or(c.Max, math.MaxInt) - s.count; room > 0 {
		add.limitTo(room)
		all = append(all, add)
	}
	for i := range all {
		if !c.Unmeasured && all[i].Forecast == nil {
			all[i].Forecast = s.forecast()
		}
	}
	return all
}
