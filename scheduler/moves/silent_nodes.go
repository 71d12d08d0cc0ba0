package moves

import (
	"fmt"
	"maps"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/control"
)

// silentNode is a failed datanode. Its fields are those of a defect.
type silentNode struct {
	reason string
	dueIn  time.Duration
}

// isRepairable reports whether repairs may move the replicas of a node, or use it as a target.
func isRepairable(s heartbeat.NodeStatus) bool {
	info := s.Record.GetInfo()
	return s.Role == metasrvpb.NodeRole_NODE_ROLE_DATANODE && info.GetKeepsLeases() && info.GetGroup() == "" && info.GetSharedStoreId() == 0
}

// findSilentNodes updates the nodes in d.repairScan.
func (d *Loop) findSilentNodes(obs *clusterSnapshot) error {
	statuses, err := obs.Nodes()
	silent, live := map[metasrv.NodeID]silentNode{}, 0
	for _, s := range statuses {
		down := s.State == metasrvpb.NodeState_NODE_STATE_DOWN
		switch {
		case !isRepairable(s):
		case down || d.Tracker.HasFailed(s.ID, obs.Now):
			downtime := d.Downtime(s, obs.Now)
			n := silentNode{fmt.Sprintf("node %d has been silent for %s", s.ID, downtime.Round(time.Second)), max(0, d.repairDelay()-downtime)}
			if s.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINING {
				n.dueIn = 0 // an operator has given it up
			}
			if !down { // it must also have had the time to reach this leader
				n.dueIn = max(n.dueIn, RepairPeriod)
			}
			silent[s.ID] = n
		default:
			live++
		}
	}
	if !maps.EqualFunc(silent, d.repairScan.silentNodes, func(a, b silentNode) bool { return (a.dueIn == 0) == (b.dueIn == 0) }) {
		d.repairScan.nextAt = obs.Now
	}
	if live > d.repairScan.liveNodes {
		clear(d.repairQueue.blocked)
	}
	d.repairScan.silentNodes, d.repairScan.liveNodes = silent, live
	return err
}

// massFailureHalt returns a Halt if too many datanodes are down for the rest to absorb their
// replicas. Dead nodes count only if they are in overdue, and so have replicas that can be rebuilt.
func (d *Loop) massFailureHalt(obs *clusterSnapshot, overdue map[metasrv.NodeID]bool) (control.Halt, error) {
	if len(overdue) < 2 {
		return control.Halt{}, nil
	}
	statuses, _ := obs.Nodes() // findSilentNodes has read them
	var outage control.Outage
	for _, s := range statuses {
		n, silent := d.repairScan.silentNodes[s.ID]
		if dead := silent && n.dueIn == 0; isRepairable(s) && (!dead || overdue[s.ID]) {
			outage.Add(s, dead)
		}
	}
	settings, err := config.Of(obs.View)
	if err != nil || !outage.Exceeds(settings) {
		return control.Halt{}, err
	}
	return outage.Halt(fmt.Sprintf("%d of %d datanodes are down, which is more than %d %%", outage.Failed, outage.Nodes, settings.MaxFailedPercent)), nil
}
