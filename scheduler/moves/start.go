package moves

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/shell"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// Start validates req and returns the command that creates the requested procedure. It chooses a
// target node if req specifies none. The procedure's steps recheck any conditions that can change
// later.
func (d *Loop) Start(ctx context.Context, req *metasrvpb.StartProcedureRequest) (*storagepb.CreateProcedure, error) {
	view := d.View()
	s := d.observe(ctx, view, nil)
	command, err := s.commandForRequest(req)
	if err == nil && req.GetRemoveRegionReplica() != nil {
		err = s.confirmRemainingCopies(ctx, command.Spec)
	}
	if err == nil && len(req.GetSplitRegion().GetAt()) > 0 {
		err = checkNativeRanges(view, command.Spec.Repartition)
	}
	return command, err
}

func (s *clusterSnapshot) commandForRequest(req *metasrvpb.StartProcedureRequest) (*storagepb.CreateProcedure, error) {
	spec, target, err := s.specForRequest(req)
	if err != nil {
		return nil, err
	}
	spec.Reason = req.GetReason()
	return s.commandForSpec(spec, target)
}

// commandForSpec returns the CreateProcedure command for spec. target is the new leader's replica
// id, or 0 if that replica doesn't exist yet.
func (s *clusterSnapshot) commandForSpec(spec *storagepb.ProcedureSpec, target uint64) (*storagepb.CreateProcedure, error) {
	step := procedure.FirstStep(spec.Kind)
	if spec.RegionId != 0 && s.SharedStore(&storagepb.RegionRecord{RegionId: spec.RegionId}) != 0 {
		step = metasrvpb.ProcedureStep_PROCEDURE_STEP_DEMOTE // there is no replica to add
	}
	limits := s.stepTimeouts()
	total, err := plannerOf(spec).replicasLeft(s, spec)
	return &storagepb.CreateProcedure{
		Spec: spec, Step: step, StepTimeoutMs: uint64(limits.Of(step).Milliseconds()),
		TargetReplicaId: target, Total: uint32(total), WallTimeMs: time.Now().UnixMilli(),
	}, err
}

// specForRequest validates req and converts it to a ProcedureSpec. For a leader transfer, it also
// returns the new leader's replica id.
func (s *clusterSnapshot) specForRequest(req *metasrvpb.StartProcedureRequest) (spec *storagepb.ProcedureSpec, target uint64, err error) {
	switch r := req.GetProcedure().(type) {
	case *metasrvpb.StartProcedureRequest_MigrateRegion:
		spec, err = s.migrateSpec(r.MigrateRegion)
	case *metasrvpb.StartProcedureRequest_TransferRegionLeader:
		return s.transferSpec(r.TransferRegionLeader)
	case *metasrvpb.StartProcedureRequest_AddRegionReplica:
		spec, err = s.addReplicaSpec(r.AddRegionReplica)
	case *metasrvpb.StartProcedureRequest_RemoveRegionReplica:
		spec, err = s.removeReplicaSpec(r.RemoveRegionReplica)
	case *metasrvpb.StartProcedureRequest_DrainNode:
		spec, err = s.drainSpec(r.DrainNode)
	case *metasrvpb.StartProcedureRequest_RemoveNode:
		spec, err = s.removeNodeSpec(r.RemoveNode)
	case *metasrvpb.StartProcedureRequest_SetTableReplicas:
		spec, err = s.setReplicasSpec(r.SetTableReplicas)
	case *metasrvpb.StartProcedureRequest_SplitRegion:
		spec, err = s.splitSpec(r.SplitRegion)
	case *metasrvpb.StartProcedureRequest_MergeRegions:
		spec, err = s.mergeSpec(r.MergeRegions)
	case *metasrvpb.StartProcedureRequest_TruncateTable:
		spec, err = s.truncateSpec(r.TruncateTable)
	default:
		return nil, 0, metasrv.InvalidArgument("procedure", "is missing")
	}
	return spec, 0, err
}

// requireRegion returns the region with the given id, or ErrRegionNotFound unless it exists in a
// PUBLIC table.
func (s *clusterSnapshot) requireRegion(id uint64) (*storagepb.RegionRecord, error) {
	region, err := s.Region(metasrv.RegionID(id))
	if err == nil && region == nil {
		return nil, router.MissingRegion(s.View, metasrv.RegionID(id))
	}
	return region, err
}

// movableRegion returns the region with the given id, or an error if it doesn't exist or fails
// checkMovable.
func (s *clusterSnapshot) movableRegion(id uint64) (*storagepb.RegionRecord, error) {
	region, err := s.requireRegion(id)
	if err != nil {
		return nil, err
	}
	return region, s.checkMovable(region)
}

func (s *clusterSnapshot) migrateSpec(r *metasrvpb.MigrateRegion) (*storagepb.ProcedureSpec, error) {
	region, err := s.movableRegion(r.GetRegionId())
	if err != nil {
		return nil, err
	}
	from := r.GetFromNodeId()
	if from == 0 {
		from = uint64(observed.LeaderNode(region))
	}
	source, err := s.requireReplica(region, from)
	if err != nil {
		return nil, err
	}
	to, err := s.resolveTargetNode(region, r.GetToNodeId(), from)
	return &storagepb.ProcedureSpec{
		Kind:     metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION,
		RegionId: region.RegionId, NodeId: from, ReplicaId: source.ReplicaId, TargetNodeId: to,
	}, err
}

// requireReplica returns region's replica on the given node, or ErrReplicaNotFound.
func (s *clusterSnapshot) requireReplica(region *storagepb.RegionRecord, node uint64) (*storagepb.ReplicaRecord, error) {
	if r := observed.ReplicaOn(region, node); r != nil {
		return r, nil
	}
	return nil, metasrv.ErrReplicaNotFound.With("region %s has no replica on node %d", metasrv.RegionID(region.RegionId), node)
}

// resolveTargetNode validates and returns requestedNode as the node for a new replica. If
// requestedNode is 0, it chooses the best node.
func (s *clusterSnapshot) resolveTargetNode(region *storagepb.RegionRecord, requestedNode, replacedNode uint64) (uint64, error) {
	if requestedNode == 0 {
		return s.chooseTarget(region, scheduler.AddReplicaRequest{Leaves: metasrv.NodeID(replacedNode)}, nil)
	}
	id := metasrv.NodeID(requestedNode)
	record, err := heartbeat.Node(s.View, id)
	if err != nil {
		return 0, err
	}
	if heartbeat.RoleOf(record) != metasrvpb.NodeRole_NODE_ROLE_DATANODE {
		return 0, metasrv.InvalidArgument("node_id", "node %d is a frontend, which has no replicas", id)
	}
	if have := observed.ReplicaOn(region, requestedNode); have != nil {
		return 0, metasrv.ErrReplicaExists.With("node %d has replica %d of region %s already", id, have.ReplicaId, metasrv.RegionID(region.RegionId))
	}
	switch n := s.Node(id); {
	case n.Draining:
		return 0, metasrv.ErrNodeDraining.With("node %d gets no replicas: it is being drained, or was; metactl node undrain %d ends that", id, id)
	case n.Down:
		return 0, metasrv.ErrNoLiveDatanode.With("node %d is down: it has sent no heartbeats for long", id)
	}
	if r, _ := heartbeat.Registration(s.View, id); !r.KeepsLeases {
		return 0, metasrv.ErrNodeKeepsNoLease.With("node %d keeps no leases, so it can't take part in a region whose leader moves", id)
	}
	return requestedNode, s.checkRequestedNode(region, replacedNode, requestedNode)
}

func (s *clusterSnapshot) transferSpec(r *metasrvpb.TransferRegionLeader) (*storagepb.ProcedureSpec, uint64, error) {
	region, err := s.movableRegion(r.GetRegionId())
	if err != nil {
		return nil, 0, err
	}
	if s.SharedStore(region) != 0 {
		spec, err := s.migrateSpec(&metasrvpb.MigrateRegion{RegionId: r.GetRegionId(), ToNodeId: r.GetToNodeId()})
		return spec, 0, err
	}
	target := s.chooseNextLeader(region)
	if r.GetToNodeId() != 0 {
		if target, err = s.requireReplica(region, r.GetToNodeId()); err != nil {
			return nil, 0, err
		}
	}
	id := metasrv.RegionID(region.RegionId)
	if target == nil { // only the refusal names it
		target = s.blockedFollower(region)
	}
	switch {
	case target == nil:
		return nil, 0, metasrv.ErrReplicaNotInSync.With("region %s has no other replica that is in sync on a live node", id)
	case target.ReplicaId == region.LeaderReplicaId:
		return nil, 0, metasrv.ErrReplicaLeads.With("region %s is led on node %d already", id, target.NodeId)
	case s.IsBlocked(target):
		return nil, 0, metasrv.ErrReplicaNotInSync.With("node %d can't lead region %s: %s", target.NodeId, id, s.WhyBlocked(target))
	case !target.InSync:
		return nil, 0, metasrv.ErrReplicaNotInSync.With("replica %d of region %s on node %d is not in sync: it may lack rows that were acknowledged",
			target.ReplicaId, id, target.NodeId)
	case s.Node(metasrv.NodeID(target.NodeId)).Down:
		return nil, 0, metasrv.ErrNoLiveDatanode.With("node %d is down: it has sent no heartbeats for long", target.NodeId)
	}
	if err := s.checkAbilities(region, target.NodeId); err != nil {
		return nil, 0, err
	}
	return &storagepb.ProcedureSpec{
		Kind:     metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER,
		RegionId: region.RegionId, NodeId: uint64(observed.LeaderNode(region)), ReplicaId: region.LeaderReplicaId, TargetNodeId: target.NodeId,
	}, target.ReplicaId, nil
}

func (s *clusterSnapshot) addReplicaSpec(r *metasrvpb.AddRegionReplica) (*storagepb.ProcedureSpec, error) {
	region, err := s.movableRegion(r.GetRegionId())
	if err != nil {
		return nil, err
	}
	if s.SharedStore(region) != 0 {
		return nil, router.UnsupportedOnSharedStorage("further replicas")
	}
	if len(region.Replicas) >= router.MaxReplicas {
		return nil, metasrv.InvalidArgument("region_id", "%s has %d replicas, which is the most", metasrv.RegionID(region.RegionId), len(region.Replicas))
	}
	to, err := s.resolveTargetNode(region, r.GetNodeId(), 0)
	return &storagepb.ProcedureSpec{
		Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA, RegionId: region.RegionId, TargetNodeId: to,
	}, err
}

func (s *clusterSnapshot) removeReplicaSpec(r *metasrvpb.RemoveRegionReplica) (*storagepb.ProcedureSpec, error) {
	region, err := s.requireRegion(r.GetRegionId())
	if err != nil {
		return nil, err
	}
	if s.SharedStore(region) != 0 {
		return nil, router.UnsupportedOnSharedStorage("removing the only replica of a region. To move it: metactl region migrate")
	}
	if router.AwaitsRestore(region) {
		return nil, router.AwaitsRestoreError(metasrv.RegionID(region.RegionId))
	}
	replica, err := s.requireReplica(region, r.GetNodeId())
	if err != nil {
		return nil, err
	}
	if s.isLastCompleteReplica(region, replica) {
		return nil, metasrv.ErrLastReplica.With("replica %d on node %d is the only in-sync replica of region %s that can be reached; bring the other replicas back, or add another one first",
			replica.ReplicaId, replica.NodeId, metasrv.RegionID(region.RegionId))
	}
	if err := cmp.Or(s.checkNotLastUnblocked(region, replica), s.checkReservedStops(region, replica)); err != nil {
		return nil, err
	}
	needed := router.Stored(s.View, metasrv.RegionID(region.RegionId).Table()).MinInSync().Replicas
	if needed > 1 && replica.CountsAsInSync() && s.Condition(replica).MayLead() && s.countCopies(region) <= int(needed) {
		return nil, metasrv.ErrLastReplica.With("region %s would refuse writes, because its table requires %d in-sync replicas; add another one first",
			metasrv.RegionID(region.RegionId), needed)
	}
	return &storagepb.ProcedureSpec{
		Kind:     metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_REPLICA,
		RegionId: region.RegionId, NodeId: replica.NodeId, ReplicaId: replica.ReplicaId,
	}, nil
}

func (s *clusterSnapshot) setReplicasSpec(r *metasrvpb.SetTableReplicas) (*storagepb.ProcedureSpec, error) {
	record, err := router.Find(s.View, catalog.NameOf(r.GetTableName()))
	if err != nil {
		return nil, err
	}
	if r.GetReplicas() == 0 || r.GetReplicas() > router.MaxReplicas {
		return nil, metasrv.InvalidArgument("replicas", "is %d, 1 to %d are allowed", r.GetReplicas(), router.MaxReplicas)
	}
	if needed := record.Route.MinInSyncReplicas; r.GetReplicas() < needed {
		return nil, metasrv.InvalidArgument("replicas",
			"is %d, but the table requires %d in-sync replicas. Lower that first: metactl table alter %s",
			r.GetReplicas(), needed, shell.Arg(catalog.Name(record.Table).String(), "--min-in-sync-replicas", fmt.Sprint(r.GetReplicas())))
	}
	for _, region := range record.Route.GetRegions() {
		if len(region.Replicas) < int(r.GetReplicas()) {
			if err := s.checkMovable(region); err != nil {
				return nil, err
			}
		}
	}
	return &storagepb.ProcedureSpec{
		Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_SET_REPLICAS, TableId: record.Table.Id, Replicas: r.GetReplicas(),
	}, nil
}
