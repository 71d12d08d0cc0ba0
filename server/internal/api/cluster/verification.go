package cluster

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/member"
)

const (
	maxVerifiedRegions = 256
	// startHashTimeout covers a write that waits for a failed follower.
	startHashTimeout = 10 * time.Second
)

// VerifyRegions asks the leaders of regions to start a hash.
func (s *Service) VerifyRegions(ctx context.Context, req *metasrvpb.VerifyRegionsRequest) (*metasrvpb.VerifyRegionsResponse, error) {
	ids := slices.Compact(slices.Sorted(slices.Values(req.GetRegionIds())))
	c, err := s.observeForVerification(ctx, "region_ids", len(ids))
	if err != nil {
		return nil, err
	}
	regions, leaders := make([]*metasrvpb.RegionVerification, len(ids)), make([]metasrv.NodeID, len(ids))
	for i, id := range ids {
		region, err := c.Region(metasrv.RegionID(id))
		if region == nil {
			return nil, cmp.Or(err, router.MissingRegion(c.View, metasrv.RegionID(id)))
		}
		regions[i], leaders[i] = c.PlanVerification(region), observed.LeaderNode(region)
	}
	limited, cancel := context.WithTimeout(ctx, startHashTimeout)
	defer cancel()
	var starts sync.WaitGroup
	for i, v := range regions {
		if v.Error != "" {
			continue
		}
		starts.Go(func() {
			var err error
			if v.LogSequence, err = c.Tracker.StartHash(limited, leaders[i], metasrv.RegionID(v.RegionId)); err != nil {
				v.Error = err.Error()
			}
		})
	}
	starts.Wait()
	checked, err := s.CheckVerification(ctx, &metasrvpb.CheckVerificationRequest{Regions: regions})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.VerifyRegionsResponse{Header: checked.Header, Regions: checked.Regions}, nil
}

// CheckVerification updates the verifications that have no final result. The request has all their
// state, so any metasrv leader can continue them.
func (s *Service) CheckVerification(ctx context.Context, req *metasrvpb.CheckVerificationRequest) (*metasrvpb.CheckVerificationResponse, error) {
	c, err := s.observeForVerification(ctx, "regions", len(req.GetRegions()))
	if err != nil {
		return nil, err
	}
	for _, v := range req.Regions {
		switch {
		case v.LogSequence == 0 && v.Error == "", len(v.Replicas) > 2*router.MaxReplicas:
			return nil, metasrv.InvalidArgument("regions", "has a region that is not from VerifyRegions")
		case v.Result <= metasrvpb.RegionVerification_RESULT_PENDING:
			if err := c.UpdateVerification(v); err != nil {
				return nil, err
			}
		}
	}
	return &metasrvpb.CheckVerificationResponse{Header: member.NewResponseHeader(s.member.View()), Regions: req.Regions}, nil
}

// observeForVerification checks the number of regions in a field, and returns the leader's view.
func (s *Service) observeForVerification(ctx context.Context, field string, regions int) (*observed.Cluster, error) {
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	if regions == 0 || regions > maxVerifiedRegions {
		return nil, metasrv.InvalidArgument(field, "has %d regions, but must have 1 to %d", regions, maxVerifiedRegions)
	}
	view, err := s.member.Barrier(ctx)
	if err != nil {
		return nil, err
	}
	return observed.New(view, t.Tracker, nil, time.Now()), nil
}
