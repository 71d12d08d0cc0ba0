package moves

import (
	"context"
	"errors"
	"fmt"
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
		err = metasrv.ErrCannotRepartition.With("%s", splitRefusal(d, err))
	}
	split := &metasrvpb.SplitRegion{RegionId: d.RegionId, At: at.GetValues()}
	return &metasrvpb.StartProcedureRequest{Reason: d.Reason, Procedure: &metasrvpb.StartProcedureRequest_SplitRegion{SplitRegion: split}}, err
}

// FindDominantKey samples the keys for a split without starting it. If one key makes the split
// useless, it returns a text for operators that names the key. Call it again after ErrSampling.
func (d *Loop) FindDominantKey(ctx context.Context, split *metasrvpb.Decision) (refusal string, err error) {
	obs := d.observe(ctx, d.View(), nil)
	record, region, err := obs.regionWithTable(split.RegionId)
	if err == nil {
		_, err = obs.helpfulSplitKey(split, record.Table, region)
	}
	if !errors.Is(err, ErrSampling) {
		d.Tracker.ForgetKeySamples(metasrv.RegionID(split.RegionId))
	}
	if errors.Is(err, splitkey.ErrDominantKey) {
		return splitRefusal(split, err), nil
	}
	return "", err
}

// splitRefusal describes an error of helpfulSplitKey. For a dominant key, it adds the remedies.
func splitRefusal(d *metasrvpb.Decision, err error) string {
	text := fmt.Sprintf("region %s is not split, because %s", metasrv.RegionID(d.RegionId), err)
	switch {
	case !errors.Is(err, splitkey.ErrDominantKey):
		return text
	case d.Cause == metasrvpb.AdviceCause_ADVICE_CAUSE_REGION_SIZE:
		return text + ". Delete rows of that key, spread them over several keys, or raise the limit (metactl scheduler limits --split-mb)"
	}
	return text + ". Send that key fewer requests, spread them over several keys, or add a larger datanode"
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
	at, err := s.keyByRows(region, shape, splitkey.MinShare)
	if errors.Is(err, errNoSample) && shape.Modulus > 0 && slices.Equal(shape.Columns, table.Schema.GetPrimaryKey()) {
		return nil, nil // the hash of a unique key divides the rows, and probably the bytes
	}
	return at, err
}
