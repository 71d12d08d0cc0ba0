package moves

import (
	"context"
	"errors"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/stops"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// ErrCopyLimitReached means that a replica copy can't start yet because of the concurrency or
// bandwidth limits.
var ErrCopyLimitReached = errors.New("the limits of copies are reached")

// Execute starts the procedure that carries out an ADMITTED decision to move a replica or a region
// leader. It first rechecks the placement constraints and the copy budget. The command atomically
// changes the decision from ADMITTED to RUNNING, so a decision is executed at most once.
//
// Execute also starts splits and merges. Call it again after ErrSampling. It returns
// ErrCannotRepartition if the keys show that a split can't help.
func (d *Loop) Execute(ctx context.Context, decision *metasrvpb.Decision) error {
	if decision.Kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION || decision.Kind == metasrvpb.DecisionKind_DECISION_KIND_MERGE_REGIONS {
		return d.executeRepartition(ctx, decision)
	}
	isTransfer := decision.Kind == metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER
	req := &metasrvpb.StartProcedureRequest{Reason: decision.Reason, Procedure: &metasrvpb.StartProcedureRequest_TransferRegionLeader{
		TransferRegionLeader: &metasrvpb.TransferRegionLeader{RegionId: decision.RegionId, ToNodeId: decision.ToNodeId},
	}}
	if !isTransfer {
		release, err := d.copyLimiter.acquire(ctx)
		if err != nil {
			return err
		}
		defer release()
		req.Procedure = &metasrvpb.StartProcedureRequest_MigrateRegion{MigrateRegion: &metasrvpb.MigrateRegion{
			RegionId: decision.RegionId, FromNodeId: decision.FromNodeId, ToNodeId: decision.ToNodeId,
		}}
	}
	obs := d.observe(ctx, d.View(), nil)
	if stops.ReservedNodes(obs.View, d.Now())[metasrv.NodeID(decision.ToNodeId)] {
		return fmt.Errorf("%w: node %d is about to be stopped", ErrCopyLimitReached, decision.ToNodeId)
	}
	command, err := obs.commandForRequest(req)
	if err != nil {
		return err
	}
	region, err := obs.requireRegion(decision.RegionId)
	if err != nil {
		return err
	}
	if err := obs.checkPlacement(region, decision, isTransfer); err != nil {
		return err
	}
	command.Spec.DecisionId, command.Spec.Automatic = decision.DecisionId, true
	if isTransfer {
		return d.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, command)
	}
	if err := d.checkBudget(obs, region, metasrv.NodeID(decision.ToNodeId)); err != nil {
		return err
	}
	if err := d.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, command); err != nil {
		return err
	}
	d.copyLimiter.spendBandwidth(regionBytes(obs.Cluster, region))
	return nil
}

// checkPlacement returns ErrTooFewDatanodes if decision d would violate a placement constraint.
func (s *clusterSnapshot) checkPlacement(region *storagepb.RegionRecord, d *metasrvpb.Decision, isTransfer bool) error {
	c, err := s.newPlacementChecker(region)
	if err != nil {
		return err
	}
	effect, err := c.check(d.FromNodeId, d.ToNodeId, isTransfer)
	if err != nil || effect.Allowed() {
		return err
	}
	return metasrv.ErrTooFewDatanodes.With("node %d doesn't fit any more: %s", d.ToNodeId, effect.Violates)
}

// checkBudget returns ErrCopyLimitReached if the copy limits don't allow copying region to target
// now.
func (d *Loop) checkBudget(obs *clusterSnapshot, region *storagepb.RegionRecord, target metasrv.NodeID) error {
	running, err := runningProcedures(obs.View)
	if err != nil {
		return err
	}
	budget, err := d.CopyBudget(obs.Cluster, running)
	if err != nil {
		return err
	}
	if why := budget.WaitReason(observed.LeaderNode(region), target); why != "" {
		return fmt.Errorf("%w: %s", ErrCopyLimitReached, why)
	}
	return nil
}
