package moves

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/splitkey"
)

// The requests of a region are sampled for 1/watchDivisor of a load window: 30 seconds by default.
const watchDivisor, minWatchTime = 20, 3 * time.Second

// executeRepartition is Execute for a split or a merge.
func (d *Loop) executeRepartition(ctx context.Context, decision *metasrvpb.Decision) (err error) {
	defer func() {
		if !errors.Is(err, ErrSampling) && !errors.Is(err, ErrCopyLimitReached) {
			d.Tracker.ForgetKeySamples(metasrv.RegionID(decision.RegionId))
		}
	}()
	release, err := d.copyLimiter.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	obs := d.observe(ctx, d.View(), nil)
	record, region, err := obs.regionWithTable(decision.RegionId)
	if err != nil {
		return err
	}
	for _, r := range region.Replicas {
		if err := d.checkBudget(obs, region, metasrv.NodeID(r.NodeId)); err != nil {
			return err
		}
	}
	req, err := obs.repartitionRequest(decision, record, region)
	if err != nil {
		return err
	}
	command, err := obs.commandForRequest(req)
	if err != nil {
		return err
	}
	command.Spec.DecisionId, command.Spec.Automatic = decision.DecisionId, true
	return d.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, command)
}

// repartitionRequest returns the request that executes a decision. It changes record.
func (s *clusterSnapshot) repartitionRequest(d *metasrvpb.Decision, record router.Record, region *storagepb.RegionRecord) (*metasrvpb.StartProcedureRequest, error) {
	if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MERGE_REGIONS {
		merge := &metasrvpb.MergeRegions{RegionId: d.RegionId}
		if record.Table.PartitionRule.GetHash() == nil {
			merge.OtherRegionId = d.OtherRegionId
		}
		return &metasrvpb.StartProcedureRequest{Reason: d.Reason, Procedure: &metasrvpb.StartProcedureRequest_MergeRegions{MergeRegions: merge}}, nil
	}
	if err := router.RequireRepartition(s.View, record, &storagepb.Repartition{Kind: storagepb.RepartitionKind_REPARTITION_KIND_SPLIT}); err != nil {
		return nil, err
	}
	at, err := s.helpfulSplitKey(d, record.Table, region)
	if err != nil && !errors.Is(err, ErrSampling) {
		err = metasrv.ErrCannotRepartition.With("region %s is not split, because %s", metasrv.RegionID(d.RegionId), err)
	}
	split := &metasrvpb.SplitRegion{RegionId: d.RegionId, At: at.GetValues()}
	return &metasrvpb.StartProcedureRequest{Reason: d.Reason, Procedure: &metasrvpb.StartProcedureRequest_SplitRegion{SplitRegion: split}}, err
}

// helpfulSplitKey returns a key that removes the cause of a decision, or why there is none. The key
// is nil for a hash rule.
func (s *clusterSnapshot) helpfulSplitKey(d *metasrvpb.Decision, table *storagepb.TableRecord, region *storagepb.RegionRecord) (*metasrvpb.RangeBound, error) {
	shape := splitkey.Region{Schema: table.Schema, Columns: splitColumns(table, 0)}
	if hash := table.PartitionRule.GetHash(); hash != nil {
		shape.Columns, shape.Modulus = hash.Columns, hash.Partitions
	}
	if len(shape.Columns) == 0 {
		return nil, errors.New("its table has no partition rule, primary key or time index")
	}
	if d.Cause != metasrvpb.AdviceCause_ADVICE_CAUSE_REGION_SIZE {
		at, err := s.keyByLoad(region, shape, max(minWatchTime, s.loop.LoadWindow()/watchDivisor))
		// An operator may approve a split in a quiet hour.
		if byRows := errors.Is(err, splitkey.ErrScans) || errors.Is(err, splitkey.ErrFewRequests) && d.Reviewer != ""; !byRows {
			return at, err
		}
	}
	if shape.Modulus > 0 && slices.Equal(shape.Columns, table.Schema.GetPrimaryKey()) {
		return nil, nil // the hash of a unique key divides the rows
	}
	return s.keyByRows(region, shape, splitkey.MinShare)
}
