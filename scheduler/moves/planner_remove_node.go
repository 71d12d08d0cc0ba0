package moves

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// removeNodePlanner removes a node's replicas from their regions, and then finishes the procedure.
// It relies on failover to replace the region leaders on the node.
//
// It leaves a region's last complete replica in the route, because that entry is the only record of
// where the data was.
type removeNodePlanner struct{ replicaProgress }

func (removeNodePlanner) replicasLeft(s *clusterSnapshot, spec *storagepb.ProcedureSpec) (int, error) {
	return s.countReplicasOn(spec.NodeId)
}

func (removeNodePlanner) plan(d *Loop, obs *clusterSnapshot, r *storagepb.ProcedureRecord, running []*storagepb.ProcedureRecord) ([]proposal, error) {
	if isRollingBack(r) {
		return finishAfterSubprocedures(r, running), nil
	}
	id := metasrv.NodeID(r.Spec.NodeId)
	if n := obs.Node(id); r.Spec.Force && n.Registered && n.Live {
		return []proposal{rollbackProposal(r, fmt.Sprintf("node %d is back: drain it instead, with: metactl node drain %d", id, id))}, nil
	}
	q := d.moveQueueOf(r.Id)
	if obs.Now.Sub(q.scannedAt) < q.rescanDelay {
		return nil, nil
	}
	began := time.Now()
	command := &storagepb.ChangeRegions{}
	waits, lost := 0, 0
	var reserved error
	creating, err := router.EachRegionOnNode(obs.View, id, func(_ *storagepb.RouteRecord, region *storagepb.RegionRecord) bool {
		replica := observed.ReplicaOn(region, r.Spec.NodeId)
		available, expected := obs.countOtherInSyncReplicas(region, replica)
		switch needed := obs.checkReservedStops(region, replica); {
		case obs.SharedStore(region) != 0: // any other datanode of the store can get it
			waits++
		case router.AwaitsRestore(region):
			lost++
		case needed != nil && available+expected > 0:
			reserved = needed
			waits++
		case replica.ReplicaId != region.LeaderReplicaId && (available > 0 || !replica.InSync || obs.IsPermanentlyLost(replica)):
			command.Changes = append(command.Changes, &storagepb.RegionChange{
				RegionId: region.RegionId, LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion,
				Change: &storagepb.RegionChange_RemoveReplica{RemoveReplica: &storagepb.RemoveReplica{ReplicaId: replica.ReplicaId}},
			})
		case available+expected > 0:
			waits++
		default:
			lost++
		}
		return len(command.Changes) < router.MaxRegionChanges
	})
	if err != nil {
		return nil, err
	}
	q.recordScan(began, waits+lost)
	switch {
	case len(command.Changes) > 0:
		q.rescanDelay = minRescanDelay
		return []proposal{{record: r, kind: storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, command: command}}, nil
	case lost > 0 && !r.Spec.AcceptDataLoss:
		return []proposal{rollbackProposal(r, fmt.Sprintf("node %d has the last in-sync replica of %s: give --accept-data-loss to remove it all the same",
			id, plural.Count(lost, "region")))}, nil
	case waits > 0 || creating:
		why := "a table that is being created has a replica there"
		if waits > 0 {
			why = plural.Count(waits, "region") + " must get another leader first"
		}
		if reserved != nil {
			why = reserved.Error()
		} else if paused := d.HaltReason(obs.View); paused != "" {
			why += ", but " + paused
		}
		d.waitReasons.Store(r.Id, why)
		return nil, nil
	}
	return []proposal{finalStepProposal(r, "")}, nil
}

// rollbackProposal returns the step that begins the rollback of a procedure.
func rollbackProposal(r *storagepb.ProcedureRecord, why string) proposal {
	p := finalStepProposal(r, why)
	step := p.command.(*storagepb.StepProcedure)
	step.State, step.Step = metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK, metasrvpb.ProcedureStep_PROCEDURE_STEP_UNDO
	return p
}
