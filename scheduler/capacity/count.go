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

// OrdinalLabel is the label that holds a datanode's zero-based ordinal in a StatefulSet or similar.
// Such a set can only remove its highest ordinal.
const OrdinalLabel = "ordinal"

// ordinalOf returns the datanode's OrdinalLabel plus 1, or 0 if the label is missing or invalid.
func ordinalOf(record *storagepb.NodeRecord) int {
	n, err := strconv.Atoi(record.GetInfo().GetLabels()[OrdinalLabel])
	if err != nil || n < 0 || n >= decision.MaxDatanodes {
		return 0
	}
	return n + 1
}

// clusterSize returns the size of the smallest StatefulSet that has all datanodes that are not
// drained. Those without an ordinal are taken to have the lowest free ones.
func clusterSize(statuses []heartbeat.NodeStatus) int {
	taken, unlabeled, last := map[int]bool{}, 0, 0
	for _, s := range statuses {
		if !isManagedDatanode(s.Record) {
			continue
		}
		ordinal := ordinalOf(s.Record)
		taken[ordinal] = true
		switch {
		case s.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED:
		case ordinal == 0:
			unlabeled++
		default:
			last = max(last, ordinal)
		}
	}
	for ordinal := 1; unlabeled > 0; ordinal++ {
		if !taken[ordinal] {
			unlabeled--
			last = max(last, ordinal)
		}
	}
	return last
}

// TargetCounts holds the target datanode counts of the cluster. Datanodes in replication groups are
// not counted.
type TargetCounts struct {
	// Wanted is the datanode count that an autoscaler should apply. It rises once an addition is
	// approved or automatic, and falls only after a datanode is drained.
	Wanted int
	// Advised is the datanode count that would result from executing all open advice.
	Advised int
}

// TargetCountsOf computes the target datanode counts from statuses and the open decisions in view.
func TargetCountsOf(view state.View, statuses []heartbeat.NodeStatus, now time.Time) (TargetCounts, error) {
	settings, err := decision.SettingsOf(view)
	if err != nil {
		return TargetCounts{}, err
	}
	open, err := capacityDecisions(decision.OpenDecisions(view))
	if err != nil {
		return TargetCounts{}, err
	}
	size := clusterSize(statuses)
	n := TargetCounts{Wanted: size, Advised: size}
	for _, d := range open {
		_, finished := executionProgress(view, statuses, d)
		switch {
		case finished:
		case d.Kind == kindRemove:
			n.Advised--
		case d.Kind == kindAdd:
			n.Advised++ // autoscalers get one datanode for each decision
			cleared := settings.PauseReason(now) == "" && (d.State != stateProposed || settings.Mode(capacityPolicy) == modeAuto)
			// An addition is finished once the cluster has more than d.Datanodes nodes. Skip
			// decisions that lack this field: they never finish, so Wanted would grow with each new
			// datanode.
			if d.Datanodes != 0 && (cleared || !isWithdrawable(d)) {
				n.Wanted++
			}
		}
	}
	return n, nil
}
