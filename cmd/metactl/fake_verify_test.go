package main

import (
	"context"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (m *fakeMember) VerifyRegions(_ context.Context, r *metasrvpb.VerifyRegionsRequest) (*metasrvpb.VerifyRegionsResponse, error) {
	resp := &metasrvpb.VerifyRegionsResponse{Header: m.header()}
	for _, id := range r.RegionIds {
		resp.Regions = append(resp.Regions, &metasrvpb.RegionVerification{
			RegionId: id, Result: metasrvpb.RegionVerification_RESULT_PENDING,
			Replicas: []*metasrvpb.ReplicaVerification{{NodeId: 1, Sum: "aa"}, {NodeId: 2, Sum: "aa"}, {NodeId: 3}},
		})
	}
	return resp, nil
}

// CheckVerification finds region 0 of a table equal, region 1 different, and all others incomplete.
func (m *fakeMember) CheckVerification(_ context.Context, r *metasrvpb.CheckVerificationRequest) (*metasrvpb.CheckVerificationResponse, error) {
	for _, v := range r.Regions {
		switch last := v.Replicas[2]; uint32(v.RegionId) {
		case 0:
			v.Result, last.Sum = metasrvpb.RegionVerification_RESULT_EQUAL, "aa"
		case 1:
			v.Result, last.Sum, last.Differs = metasrvpb.RegionVerification_RESULT_DIFFERENT, "bb", true
		default:
			v.Result, last.Error = metasrvpb.RegionVerification_RESULT_INCOMPLETE, "node 3 sends no heartbeats"
		}
	}
	return &metasrvpb.CheckVerificationResponse{Header: m.header(), Regions: r.Regions}, nil
}
