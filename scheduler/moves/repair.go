package moves

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// RepairPeriod is the time between two searches for missing replicas. Each search checks about
	// repairRegions regions, so it takes some minutes to check a million regions. Checking all of
	// them at once would occupy a processor for a second.
	RepairPeriod  = time.Second
	repairRegions = 2000
	// maxRepairs limits the number of concurrent repairs. Each repair copies a replica, and
	// competes with the requests of clients.
	maxRepairs = 8
)

// rebuilds has the progress of the search for missing replicas.
type rebuilds struct {
	next   time.Time
	behind metasrv.TableID
	// waiting is the first table whose repair had to wait for the budget, or 0. Each search begins
	// with this table, because a search of a large cluster returns to it only after minutes.
	waiting metasrv.TableID
	// silent has the datanodes whose replicas must be rebuilt on other nodes, and how long they
	// have been silent.
	silent map[metasrv.NodeID]time.Duration
	// rebuildable is the result of the latest call of countRebuildable, which counted at the time
	// counted. countedOf is the number of silent nodes at that time.
	rebuildable, countedOf int
	counted                time.Time
	// running is the number of repairs in the latest round.
	running int
}

// repairAfter returns how long a datanode may be silent before its replicas are rebuilt on other
// nodes. 0 means that repairs are off.
func (d *Loop) repairAfter() time.Duration { return d.Settings().RepairAfter }

// planRepairs returns commands that create procedures to rebuild missing replicas of some regions.
// It returns none in maintenance mode. It also returns none if so many datanodes are down that the
// others could not take their replicas.
func (d *Loop) planRepairs(ctx context.Context, seen *observation, running int) ([]proposal, error) {
	freed := running < d.rebuilds.running && d.copier.repairWaits(seen.Now) // the limits allow another repair
	d.rebuilds.running = running
	if d.repairAfter() == 0 || seen.Now.Before(d.rebuilds.next) && !freed || running >= maxRepairs {
		return nil, nil
	}
	d.rebuilds.next = seen.Now.Add(RepairPeriod)
	d.catchUps.forget(seen.Now)
	stopped, cfg, err := control.Halted(seen.View)
	if err != nil || stopped.Kind != "" {
		return nil, err
	}
	if tooMany, err := d.tooManySilent(ctx, seen, int(cfg.GetMaxFailedPercent())); err != nil || tooMany {
		return nil, err
	}
	return d.searchRepairs(seen, maxRepairs-running)
}

// searchRepairs returns the repairs for the table that waits for the budget, and for the next
// tables of the search. most limits their number.
func (d *Loop) searchRepairs(seen *observation, most int) (work []proposal, err error) {
	visit := func(table metasrv.TableID) error {
		// The columns are not decoded, because a table may have hundreds of them.
		if catalog.StateIn(catalog.TableValue(seen.View, table)) != metasrvpb.TableState_TABLE_STATE_PUBLIC {
			return nil
		}
		route, err := seen.Route(table)
		if err != nil {
			return err
		}
		p, err := d.repairTable(seen, route, most-len(work))
		work = append(work, p...)
		if seen.repairWaits && d.rebuilds.waiting == 0 {
			d.rebuilds.waiting = table
		}
		return err
	}
	first := d.rebuilds.waiting
	d.rebuilds.waiting = 0
	if first != 0 && router.Stored(seen.View, first).Value != nil {
		if err := visit(first); err != nil || len(work) >= most {
			return work, err
		}
	}
	looked := 0
	behind := d.rebuilds.behind
	d.rebuilds.behind = 0 // the search begins again after the last table
	for stored, err := range router.StoredBehind(seen.View, behind) {
		if err == nil && stored.Table != first {
			err = visit(stored.Table)
		}
		if err != nil {
			return nil, err
		}
		looked += stored.Regions()
		if len(work) >= most || looked >= repairRegions {
			d.rebuilds.behind = stored.Table
			break
		}
	}
	return work, nil
}

// repairTable returns the repairs for a table. most limits their number. If a procedure is changing
// the number of the table's replicas, that procedure adds missing replicas.
func (d *Loop) repairTable(seen *observation, route *storagepb.RouteRecord, most int) (work []proposal, err error) {
	wanted := int(route.Replicas)
	if len(route.Regions) > 0 && procedure.OfTable(seen.View, metasrv.RegionID(route.Regions[0].RegionId).Table()) != 0 {
		wanted = 0
	}
	for _, region := range route.Regions {
		if len(work) >= most {
			return work, nil
		}
		if procedure.OfRegion(seen.View, metasrv.RegionID(region.RegionId)) != 0 {
			continue
		}
		spec := d.repair(seen, region, wanted)
		if spec == nil {
			continue
		}
		spec.Automatic = true
		command, err := seen.create(spec, 0)
		if err != nil {
			return nil, err
		}
		work = append(work, proposal{
			record: &storagepb.ProcedureRecord{Spec: spec}, kind: storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, command: command,
		})
	}
	return work, nil
}

// repair returns the next procedure for a region with missing replicas. It returns nil if there is
// nothing to do, or if no node can take a replica.
//
// New replicas copy from the region leader, so a region without a leader must wait for failover. A
// region is never repaired if its leader's node has no leases or is in a group.
func (d *Loop) repair(seen *observation, region *storagepb.RegionRecord, wanted int) *storagepb.ProcedureSpec {
	leader := observed.LeaderNode(region)
	replica := observed.Replica(region, region.LeaderReplicaId)
	if r, _ := heartbeat.Registration(seen.View, leader); !r.KeepsLeases || replica == nil || !seen.Serves(region, replica) {
		return nil
	}
	there := 0
	for _, r := range region.Replicas {
		if r.ReplicaId == region.LeaderReplicaId {
			there++
			continue
		}
		id := metasrv.NodeID(r.NodeId)
		spec := &storagepb.ProcedureSpec{
			Kind:     metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_REPLICA,
			RegionId: region.RegionId, NodeId: r.NodeId, ReplicaId: r.ReplicaId,
		}
		silence, silent := d.rebuilds.silent[id]
		move := ""
		switch {
		case !seen.Node(id).Registered:
			spec.Reason = fmt.Sprintf("node %d was removed", id)
			return spec
		case seen.Lost(r):
			spec.Reason = fmt.Sprintf("node %d came back with other storage", id)
			return spec
		case silent:
			move = fmt.Sprintf("node %d has been silent for %s", id, silence.Round(time.Second))
		default:
			move = d.stuck(seen, region, r, false)
		}
		if _, reported := d.Tracker.Region(id, metasrv.RegionID(region.RegionId), metasrv.ReplicaID(r.ReplicaId)); move != "" && !silent && !reported {
			spec.Reason = move
			return spec
		}
		if move == "" {
			there++
		} else if to, err := d.choose(seen, region, r.NodeId, &repairing{copies: d.copiesOf(seen, region)}); err == nil {
			spec.Kind, spec.TargetNodeId, spec.Reason = metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION, to, move
			return spec
		}
	}
	if len(region.Replicas) < wanted { // a replica that waits for its move will be replaced
		if to, err := d.choose(seen, region, 0, &repairing{copies: d.copiesOf(seen, region)}); err == nil {
			return &storagepb.ProcedureSpec{
				Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA, RegionId: region.RegionId, TargetNodeId: to,
				Reason: fmt.Sprintf("the region has %d of %d replicas", there, wanted),
			}
		}
	}
	return nil
}

// copiesOf returns how many replicas of a region are neither lost nor on nodes that are to be
// replaced.
func (d *Loop) copiesOf(seen *observation, region *storagepb.RegionRecord) (copies int) {
	for _, r := range region.Replicas {
		if _, silent := d.rebuilds.silent[metasrv.NodeID(r.NodeId)]; !silent && !seen.Lost(r) && r.InSync {
			copies++
		}
	}
	return copies
}

// mayGoOn reports whether a procedure continues in maintenance mode. Procedures that operators have
// started continue. Automatic procedures stop before a handover, but they complete a handover that
// has begun. Otherwise the region would have no leader.
func mayGoOn(r *storagepb.ProcedureRecord) bool {
	switch r.Step {
	case metasrvpb.ProcedureStep_PROCEDURE_STEP_ADD, metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP, metasrvpb.ProcedureStep_PROCEDURE_STEP_DEMOTE:
		return !r.Spec.Automatic
	}
	return true
}
