package capacity

import (
	"strconv"
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// OrdinalLabel is the label by which a datanode names its position in a set that shrinks from its
// end, such as a StatefulSet. The first position is 0.
const OrdinalLabel = "ordinal"

// ordinalOf returns the position of a datanode in its set from 1, or 0 if it has none.
func ordinalOf(record *storagepb.NodeRecord) int {
	n, err := strconv.Atoi(record.GetInfo().GetLabels()[OrdinalLabel])
	if err != nil || n < 0 || n >= decision.MaxDatanodes {
		return 0
	}
	return n + 1
}

// clusterSize returns how many datanodes must run: the number that are not drained or, with
// ordinals, the highest position among them.
func clusterSize(statuses []heartbeat.NodeStatus) int {
	count, last := 0, 0
	for _, s := range statuses {
		if isManaged(s.Record) && s.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_DRAINED {
			count, last = count+1, max(last, ordinalOf(s.Record))
		}
	}
	if last > 0 {
		return last
	}
	return count
}

// Numbers has the target sizes of the cluster, in datanodes. Nodes of groups don't count.
type Numbers struct {
	// Wanted is the number for an autoscaler. It rises with advice that needs no review any more,
	// and falls only when a datanode is drained.
	Wanted int
	// Advised is the number after all open advice.
	Advised int
}

// Count returns the numbers of datanodes, for the registered nodes of a state.
func Count(view state.View, statuses []heartbeat.NodeStatus, now time.Time) (Numbers, error) {
	set, err := decision.SettingsOf(view)
	if err != nil {
		return Numbers{}, err
	}
	open, err := ownDecisions(decision.Open(view))
	if err != nil {
		return Numbers{}, err
	}
	size := clusterSize(statuses)
	n := Numbers{Wanted: size, Advised: size}
	for _, d := range open {
		_, finished := progress(view, statuses, d)
		switch {
		case finished:
		case d.Kind == remove:
			n.Advised--
		case d.Kind == add:
			n.Advised++
			cleared := set.Paused(now) == "" && (d.State != proposed || set.Mode(policy) == auto)
			// d.Datanodes must be known, or each datanode that joins would raise the wanted number.
			if d.Datanodes != 0 && (cleared || !withdrawable(d)) {
				n.Wanted++
			}
		}
	}
	return n, nil
}
