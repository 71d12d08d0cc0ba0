package procedure

import (
	"fmt"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// planReassignment migrates a region in a shared store. It waits for View.Preload, demotes the
// owner, gives the region to the target node, and waits until the target has opened it.
func (p planContext) planReassignment() Decision {
	target := metasrv.NodeID(p.record.Spec.TargetNodeId)
	node, ownedByTarget := p.view.Node(target), p.leader().GetNodeId() == uint64(target)
	switch {
	case p.record.Step == stepAwaitPromotion:
		return p.awaitOpening(ownedByTarget)
	case ownedByTarget && !p.region.Demoting: // by a failover
		return p.advanceToOpening(nil)
	case node.Unheard:
		return waitFor("the new metasrv leader to hear from node %d", target)
	case p.record.Step == stepCatchUp && p.view.Preload.Waiting != "" && node.Registered && !node.Live && !node.Down:
		return waitFor("node %d to send heartbeats", target) // a late heartbeat must not waste a long load
	}
	switch reason := whyCannotOwn(target, node); {
	case reason != "":
		return p.rollBack("%s", reason)
	case p.view.Preload != Preload{}:
		return p.awaitPreload()
	case !p.region.Demoting:
		return p.advanceTo(stepAwaitDemotion, &storagepb.RegionChange{
			Change: &storagepb.RegionChange_BeginDemotion{BeginDemotion: &storagepb.BeginDemotion{}},
		})
	case p.record.Step != stepAwaitDemotion:
		return p.advanceTo(stepAwaitDemotion, nil)
	case !p.hasLeaderStopped():
		return waitFor("the owner to close the region, at the latest when its lease ends")
	}
	reassign := &storagepb.AddReplica{NodeId: uint64(target), Incarnation: uint64(node.Incarnation)}
	if p.view.SharedWatermark != nil {
		low := p.view.SharedWatermark()
		reassign.WatermarkEpoch = low.Epoch
		reassign.WatermarkSequence = low.Sequence
	}
	return p.advanceToOpening(&storagepb.RegionChange{Change: &storagepb.RegionChange_Reassign{Reassign: reassign}})
}

// awaitPreload waits in step CATCH_UP. It sets no timeout, because a load may need any time.
func (p planContext) awaitPreload() Decision {
	switch preload := p.view.Preload; {
	case preload.Failure != "":
		return p.rollBack("%s", preload.Failure)
	case p.record.Step == stepCatchUp:
		return waitFor("%s", preload.Waiting)
	}
	d := p.advanceTo(stepCatchUp, nil)
	d.Step.StepTimeoutMs = 0
	return d
}

// whyCannotOwn returns why a node can't get a shared region, or "".
func whyCannotOwn(id metasrv.NodeID, n Node) string {
	switch {
	case !n.Registered:
		return fmt.Sprintf("node %d is not registered", id)
	case n.Draining:
		return fmt.Sprintf("node %d gets no regions, because it is being drained or was drained", id)
	case !n.Live:
		return fmt.Sprintf("node %d sends no heartbeats", id)
	}
	return n.Fault
}

// advanceToOpening sets no timeout, because a large region may need any time to open.
func (p planContext) advanceToOpening(change *storagepb.RegionChange) Decision {
	d := p.advanceTo(stepAwaitPromotion, change)
	d.Step.StepTimeoutMs = 0
	return d
}

// awaitOpening ends the procedure when the target has opened the region. If it can't, failover
// finds another owner.
func (p planContext) awaitOpening(ownedByTarget bool) Decision {
	target, owner := p.record.Spec.TargetNodeId, p.leader()
	if !ownedByTarget {
		return p.rollBack("node %d has not opened the region, so node %d has got it", target, owner.GetNodeId())
	}
	switch report := p.view.Report(owner); {
	case report.Reported && report.LogEpoch == p.region.LeaderEpoch:
		return p.finishSuccessfully()
	case p.node(owner).Down:
		return p.rollBack("node %d is down", target)
	case report.Stuck != "":
		return p.rollBack("node %d can't open the region: %s", target, report.Stuck)
	}
	return waitFor("node %d to open the region", target)
}
