package moves

import (
	"fmt"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// namedRegions limits the number of regions in an error message.
const namedRegions = 5

func (s *planner) drain(r *metasrvpb.DrainNode) (*storagepb.ProcedureSpec, error) {
	id := metasrv.NodeID(r.GetNodeId())
	record, err := heartbeat.Node(s.View, id)
	switch {
	case err != nil:
		return nil, err
	case heartbeat.RoleOf(record) != metasrvpb.NodeRole_NODE_ROLE_DATANODE:
		return nil, metasrv.InvalidArgument("node_id", "node %d is a frontend, which has no replicas", id)
	}
	if err := s.copiable(id); err != nil {
		return nil, err
	}
	return &storagepb.ProcedureSpec{Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE, NodeId: uint64(id)}, s.drainable(id)
}

// copiable returns an error if a silent node has the only replica with all rows of some regions. A
// drain of the node would wait for ever.
func (s *planner) copiable(id metasrv.NodeID) error {
	silence := s.silence(id)
	if silence < missedBeats*s.Tracker.Config().Interval {
		return nil
	}
	last, total, err := s.lastOn(id)
	if err != nil || total == 0 {
		return err
	}
	return metasrv.ErrLastReplica.With("node %d has sent no heartbeats for %s, and it has the last in-sync replica of %s (%s), which can't be copied. "+
		"Start the node again, with its data folder, and drain it then. Only if its data is lost for good: metactl node remove %d --force --accept-data-loss",
		id, silence.Round(time.Second), plural(total, "region"), strings.Join(last, ", "), id)
}

// removeNode returns the procedure that removes a node. It returns an error if rows would be lost
// and the request doesn't accept that.
func (s *planner) removeNode(r *metasrvpb.RemoveNode) (*storagepb.ProcedureSpec, error) {
	id := metasrv.NodeID(r.GetNodeId())
	record, err := heartbeat.Node(s.View, id)
	if err != nil {
		return nil, err
	}
	spec := &storagepb.ProcedureSpec{
		Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_NODE, NodeId: uint64(id), Force: r.GetForce(), AcceptDataLoss: r.GetAcceptDataLoss(),
	}
	placed, err := s.toMove(spec)
	if err != nil {
		return nil, err
	}
	node := s.Node(id)
	switch {
	case s.mayBeNeeded(record) && !r.GetAcceptDataLoss():
		return nil, metasrv.ErrLastReplica.With("node %d may have the only copy of rows that the restored state doesn't know. "+
			"If it doesn't run, start it. If its disk is full, make space. Then see: metactl quarantine show. "+
			"If it is empty, or to give up what only it has: --accept-data-loss", id)
	case placed == 0 && (node.Down || record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED):
		return spec, nil
	case !node.Down && s.silence(id) >= missedBeats*s.Tracker.Config().Interval:
		return nil, s.notDownYet(id, placed > 0 && !r.GetForce())
	case !node.Down && heartbeat.RoleOf(record) == metasrvpb.NodeRole_NODE_ROLE_FRONTEND:
		return nil, metasrv.ErrNodeNotDrained.With("frontend %d is there, and would register again: stop it first", id)
	case !node.Down && placed == 0:
		return nil, metasrv.ErrNodeNotDrained.With("node %d is there and may get replicas: stop it, or drain it first with: metactl node drain %d", id, id)
	case !node.Down:
		return nil, metasrv.ErrNodeNotDrained.With("node %d is not down and has %s: drain it first with: metactl node drain %d", id, plural(placed, "replica"), id)
	case !r.GetForce():
		return nil, metasrv.ErrNodeNotDrained.With("node %d is down and has %s: wait for the repair on other nodes, or remove it with --force", id, plural(placed, "replica"))
	case r.GetAcceptDataLoss():
		return spec, nil
	}
	last, total, err := s.lastOn(id)
	if err == nil && total > 0 {
		err = metasrv.ErrLastReplica.With("node %d has the last in-sync replica of %s (%s): bring its disk back under the same id; "+
			"to give up what only it has: --accept-data-loss", id, plural(total, "region"), strings.Join(last, ", "))
	}
	return spec, err
}

// mayBeNeeded reports whether a datanode may have replicas that a restored state lacks.
func (s *planner) mayBeNeeded(record *storagepb.NodeRecord) bool {
	if heartbeat.RoleOf(record) != metasrvpb.NodeRole_NODE_ROLE_DATANODE {
		return false
	}
	id := metasrv.NodeID(record.GetPeer().GetId())
	inventory, listed := s.Tracker.Inventory(id, s.Now)
	return len(inventory.Kept) > 0 || router.MayHaveOrphans(s.View, id) ||
		(!listed || len(inventory.Tables) > 0) && (router.AnyWaiting(s.View) || control.Quarantined(s.View))
}

// missedBeats is the number of missed heartbeats after which a node counts as silent in these
// checks.
const missedBeats = 2

// silence returns how long a node has sent no heartbeat.
func (s *planner) silence(id metasrv.NodeID) time.Duration {
	status, err := s.Tracker.Node(s.View, id, s.Now)
	if err != nil {
		return 0
	}
	return s.Tracker.Silence(status, s.Now)
}

// notDownYet returns the error for the removal of a silent node that doesn't count as down yet.
func (s *planner) notDownYet(id metasrv.NodeID, needsForce bool) error {
	silence, downAfter := s.silence(id), s.Tracker.Config().DownAfter
	advice := ""
	if needsForce {
		advice = ", with --force"
	}
	return metasrv.ErrNodeNotDrained.With("node %d has sent no heartbeats for %s. It counts as down after %s, and can be removed then: repeat this in %s%s",
		id, silence.Round(time.Second), downAfter, max(time.Second, (downAfter-silence).Round(time.Second)), advice)
}

// lastOn returns the number of regions whose only in-sync replica is on a node. first has the first
// of these regions.
func (s *planner) lastOn(node metasrv.NodeID) (first []string, total int, err error) {
	_, err = router.OnNode(s.View, node, func(_ *storagepb.RouteRecord, region *storagepb.RegionRecord) bool {
		if r := observed.ReplicaOn(region, uint64(node)); s.last(region, r) {
			total++
			switch {
			case len(first) < namedRegions:
				first = append(first, metasrv.RegionID(region.RegionId).String())
			case len(first) == namedRegions:
				first = append(first, "…")
			}
		}
		return true
	})
	return first, total, err
}

// last reports whether a replica is the only one with all rows of its region. In-sync replicas that
// may soon come back count as other copies, because a removal waits for them.
func (s *planner) last(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) bool {
	there, expected := s.otherCopies(region, r)
	return r.InSync && !s.Gone(r) && there+expected == 0
}

// otherCopies counts the other in-sync replicas of a region. there counts the replicas that can
// serve now. expected counts the replicas that may soon come back. The conditions are the same as
// in failover.
func (s *planner) otherCopies(region *storagepb.RegionRecord, but *storagepb.ReplicaRecord) (there, expected int) {
	for _, r := range region.Replicas {
		switch {
		case r == but || !r.InSync:
		case s.Serves(region, r):
			there++
		case s.ElectionCondition(region)(r).IsWaitedFor():
			expected++
		}
	}
	return there, expected
}

// planRemoval returns the next command of the removal of a node. First the replicas leave their
// regions, and then the removal ends. Failover elects leaders for the regions that the node led.
//
// If a replica is the last one with all rows, its region keeps it in the record. The record then is
// the only trace of where the rows were.
func (d *Loop) planRemoval(seen *planner, r *storagepb.ProcedureRecord) ([]proposal, error) {
	id := metasrv.NodeID(r.Spec.NodeId)
	if n := seen.Node(id); r.Spec.Force && n.Registered && n.Live {
		return []proposal{givenUp(r, fmt.Sprintf("node %d is back: drain it instead, with: metactl node drain %d", id, id))}, nil
	}
	q := d.queueOf(r.Id)
	if seen.Now.Sub(q.scanned) < q.rescan {
		return nil, nil
	}
	began := time.Now()
	command := &storagepb.ChangeRegions{}
	waits, lost := 0, 0
	creating, err := router.OnNode(seen.View, id, func(_ *storagepb.RouteRecord, region *storagepb.RegionRecord) bool {
		replica := observed.ReplicaOn(region, r.Spec.NodeId)
		there, expected := seen.otherCopies(region, replica)
		switch {
		case router.Waits(region):
			lost++
		case replica.ReplicaId != region.LeaderReplicaId && (there > 0 || !replica.InSync || seen.Gone(replica)):
			command.Changes = append(command.Changes, &storagepb.RegionChange{
				RegionId: region.RegionId, LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion,
				Change: &storagepb.RegionChange_RemoveReplica{RemoveReplica: &storagepb.RemoveReplica{ReplicaId: replica.ReplicaId}},
			})
		case there+expected > 0:
			waits++
		default:
			lost++
		}
		return len(command.Changes) < router.MaxRegionChanges
	})
	if err != nil {
		return nil, err
	}
	q.looked(began, waits+lost)
	switch {
	case len(command.Changes) > 0:
		q.rescan = firstRescan
		return []proposal{{record: r, kind: storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, command: command}}, nil
	case lost > 0 && !r.Spec.AcceptDataLoss:
		return []proposal{givenUp(r, fmt.Sprintf("node %d has the last in-sync replica of %s: give --accept-data-loss to remove it all the same", id, plural(lost, "region")))}, nil
	case waits > 0 || creating:
		why := "a table that is being created has a replica there"
		if waits > 0 {
			why = plural(waits, "region") + " must get another leader first"
		}
		if paused := d.Paused(seen.View); paused != "" {
			why += ", but " + paused
		}
		d.waits.Store(r.Id, why)
		return nil, nil
	}
	return []proposal{endOf(r, "")}, nil
}

// givenUp returns the step that begins the rollback of a procedure.
func givenUp(r *storagepb.ProcedureRecord, why string) proposal {
	p := endOf(r, why)
	step := p.command.(*storagepb.StepProcedure)
	step.State, step.Step = metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK, metasrvpb.ProcedureStep_PROCEDURE_STEP_UNDO
	return p
}
