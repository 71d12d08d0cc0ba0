package moves

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/nodehealth"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// RepairPeriod is the interval between scans for missing replicas. Each scan covers only about
	// regionsPerRepairScan regions, because scanning a million at once would take a second of CPU
	// time. A full pass over a million regions therefore takes several minutes.
	RepairPeriod         = time.Second
	regionsPerRepairScan = 2000
	// maxRepairs limits the number of concurrent repairs. Each repair copies a replica, and
	// competes with the requests of clients.
	maxRepairs = 8
)

// repairScan holds the state of the incremental scan for missing replicas.
type repairScan struct {
	nextScanAt time.Time
	cursor     metasrv.TableID
	// throttledTable is the first table whose repair was throttled by the copy budget, or 0. The
	// next scan retries it first, because the cursor may need minutes to reach it again.
	throttledTable metasrv.TableID
	// silentNodes maps each datanode whose replicas must be rebuilt elsewhere to the time since its
	// last heartbeat.
	silentNodes map[metasrv.NodeID]time.Duration
	// rebuildableNodes caches the result of countRebuildableNodes, computed at countedAt.
	// silentAtCount is the number of silent nodes at that time; a change invalidates the cache.
	rebuildableNodes, silentAtCount int
	countedAt                       time.Time
	// runningRepairs is the number of repairs that were running in the latest round.
	runningRepairs int
}

// repairDelay returns how long a datanode may be silent before its replicas are rebuilt on other
// nodes. 0 means that repairs are off.
func (d *Loop) repairDelay() time.Duration { return d.Settings().RepairAfter }

// planRepairs returns the commands that start the next batch of procedures to rebuild missing
// replicas. It returns none in maintenance mode, or if too many datanodes are down for the rest to
// absorb their replicas.
func (d *Loop) planRepairs(ctx context.Context, obs *clusterSnapshot, running int) ([]proposal, error) {
	freed := running < d.repairScan.runningRepairs && d.copyLimiter.isRepairWaiting(obs.Now) // a finished repair frees copy budget
	d.repairScan.runningRepairs = running
	if d.repairDelay() == 0 || obs.Now.Before(d.repairScan.nextScanAt) && !freed || running >= maxRepairs {
		return nil, nil
	}
	d.repairScan.nextScanAt = obs.Now.Add(RepairPeriod)
	d.catchUps.prune(obs.Now)
	stopped, cfg, err := control.CurrentHalt(obs.View)
	if err != nil || stopped.Kind != "" {
		return nil, err
	}
	if tooMany, err := d.hasTooManySilentNodes(ctx, obs, int(cfg.GetMaxFailedPercent())); err != nil || tooMany {
		return nil, err
	}
	return d.scanForRepairs(obs, maxRepairs-running)
}

// scanForRepairs continues the scan for missing replicas, and returns at most limit repairs. It
// first retries the table whose repair was throttled.
func (d *Loop) scanForRepairs(obs *clusterSnapshot, limit int) (work []proposal, err error) {
	visit := func(table metasrv.TableID) error {
		// Decode only the table's state field, because the full record may have hundreds of
		// columns.
		if !catalog.IsMaintained(catalog.StateIn(catalog.TableValue(obs.View, table))) {
			return nil
		}
		route, err := obs.Route(table)
		if err != nil {
			return err
		}
		p, err := d.planTableRepairs(obs, route, limit-len(work))
		work = append(work, p...)
		if obs.repairThrottled && d.repairScan.throttledTable == 0 {
			d.repairScan.throttledTable = table
		}
		return err
	}
	first := d.repairScan.throttledTable
	d.repairScan.throttledTable = 0
	if first != 0 && router.Stored(obs.View, first).Value != nil {
		if err := visit(first); err != nil || len(work) >= limit {
			return work, err
		}
	}
	scanned := 0
	after := d.repairScan.cursor
	d.repairScan.cursor = 0 // wrap around, unless the loop below stops early
	for stored, err := range router.StoredAfter(obs.View, after) {
		if err == nil && stored.Table != first {
			err = visit(stored.Table)
		}
		if err != nil {
			return nil, err
		}
		scanned += stored.Regions()
		if len(work) >= limit || scanned >= regionsPerRepairScan {
			d.repairScan.cursor = stored.Table
			break
		}
	}
	return work, nil
}

// planTableRepairs returns at most limit repairs for the regions in route. It adds no replicas
// while another procedure is changing the table's replica count.
func (d *Loop) planTableRepairs(obs *clusterSnapshot, route *storagepb.RouteRecord, limit int) (work []proposal, err error) {
	wanted := int(route.Replicas)
	if len(route.Regions) > 0 && procedure.OfTable(obs.View, metasrv.RegionID(route.Regions[0].RegionId).Table()) != 0 {
		wanted = 0
	}
	for _, region := range route.Regions {
		if len(work) >= limit {
			return work, nil
		}
		if procedure.OfRegion(obs.View, metasrv.RegionID(region.RegionId)) != 0 {
			continue
		}
		spec := d.planRegionRepair(obs, region, wanted)
		if spec == nil {
			continue
		}
		spec.Automatic = true
		command, err := obs.commandForSpec(spec, 0)
		if err != nil {
			return nil, err
		}
		work = append(work, proposal{
			record: &storagepb.ProcedureRecord{Spec: spec}, kind: storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, command: command,
		})
	}
	return work, nil
}

// planRegionRepair returns the next procedure that repairs region. It returns nil if there is
// nothing to do, or if no node can take a replica.
//
// New replicas copy from the region leader, so a region without a leader must wait for failover. A
// region is never repaired if its leader's node doesn't use leases or belongs to a group.
func (d *Loop) planRegionRepair(obs *clusterSnapshot, region *storagepb.RegionRecord, wanted int) *storagepb.ProcedureSpec {
	if len(region.Replicas) == 1 && wanted <= 1 && !obs.LeaderFault(region).Suspect {
		return nil // there is no follower to repair
	}
	leader := observed.LeaderNode(region)
	replica := observed.Replica(region, region.LeaderReplicaId)
	if r, _ := heartbeat.Registration(obs.View, leader); !r.KeepsLeases || replica == nil || !obs.canCopyFrom(region, replica) {
		return nil
	}
	available := 0
	for _, r := range region.Replicas {
		fault := d.lastingFault(obs, region, r)
		if r.ReplicaId == region.LeaderReplicaId && fault == "" {
			available++
			continue
		}
		id := metasrv.NodeID(r.NodeId)
		spec := &storagepb.ProcedureSpec{
			Kind:     metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_REPLICA,
			RegionId: region.RegionId, NodeId: r.NodeId, ReplicaId: r.ReplicaId,
		}
		silence, silent := d.repairScan.silentNodes[id]
		move := ""
		switch {
		case !obs.Node(id).Registered:
			spec.Reason = fmt.Sprintf("node %d was removed", id)
			return spec
		case obs.HasStorageChanged(r):
			spec.Reason = fmt.Sprintf("node %d came back with other storage", id)
			return spec
		case silent:
			move = fmt.Sprintf("node %d has been silent for %s", id, silence.Round(time.Second))
		default:
			move = d.stuckReason(obs, region, r, false)
		}
		if _, reported := d.Tracker.Region(id, metasrv.RegionID(region.RegionId), metasrv.ReplicaID(r.ReplicaId)); move != "" && !silent && !reported {
			spec.Reason = move
			return spec
		}
		if move = cmp.Or(move, fault); move == "" {
			available++
		} else if to, err := d.reserveTargetNode(obs, region, r.NodeId, &repairRequest{healthyReplicas: d.countHealthyReplicas(obs, region)}); err == nil {
			spec.Kind, spec.TargetNodeId, spec.Reason = metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION, to, move
			return spec
		} else if f := obs.Fault(region, r); fault != "" && f.Cause == nodehealth.StorageFails && f.Replica != 0 && !r.InSync && !obs.repairThrottled {
			spec.Reason = fault // no other node can take it, but new files may work
			return spec
		}
	}
	if len(region.Replicas) < wanted { // replicas that await a move still count
		if to, err := d.reserveTargetNode(obs, region, 0, &repairRequest{healthyReplicas: d.countHealthyReplicas(obs, region)}); err == nil {
			return &storagepb.ProcedureSpec{
				Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA, RegionId: region.RegionId, TargetNodeId: to,
				Reason: fmt.Sprintf("the region has %d of %d replicas", available, wanted),
			}
		}
	}
	return nil
}

// countHealthyReplicas counts region's in-sync replicas. It excludes lost replicas, and replicas on
// nodes that have been down for at least the repair delay.
func (d *Loop) countHealthyReplicas(obs *clusterSnapshot, region *storagepb.RegionRecord) (copies int) {
	for _, r := range region.Replicas {
		if _, silent := d.repairScan.silentNodes[metasrv.NodeID(r.NodeId)]; !silent && !obs.HasStorageChanged(r) && r.InSync {
			copies++
		}
	}
	return copies
}

// runsInMaintenance reports whether procedure r continues in maintenance mode. Procedures started
// by an operator always continue. Automatic procedures continue only once their leader transfer has
// begun, because pausing it would leave the region without a leader.
func runsInMaintenance(r *storagepb.ProcedureRecord) bool {
	switch r.Step {
	case metasrvpb.ProcedureStep_PROCEDURE_STEP_ADD, metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP, metasrvpb.ProcedureStep_PROCEDURE_STEP_DEMOTE,
		metasrvpb.ProcedureStep_PROCEDURE_STEP_PREPARE, metasrvpb.ProcedureStep_PROCEDURE_STEP_COPY:
		return !r.Spec.Automatic
	}
	return true
}
