package probe

import (
	"context"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Refresh updates c if a member has not responded in time. The other results are from before that
// wait, when the cluster may not have noticed the fault yet, or had another metasrv leader.
func (p Prober) Refresh(ctx context.Context, c *Cluster) {
	var late, endpoints []string
	for _, a := range c.Results {
		switch {
		case a.Err == nil:
			endpoints = append(endpoints, a.Endpoint)
		case !a.FinishedInTime() && a.ID != "":
			late = append(late, a.ID)
		}
	}
	if len(late) == 0 {
		return
	}
	for i, again := range p.probeAll(ctx, endpoints) { // successes come first in c.Results
		if a := &c.Results[i]; again.Err == nil && again.ID == a.ID { // a load balancer may pick another member
			a.Status = again.Status
		}
	}
	list := p.confirmMemberList(ctx, c.Results, late)
	for i := range c.Results {
		c.Results[i].activeInRaft = isActiveInRaft(list, c.Results[i].ID)
	}
}

// confirmMemberList returns a member list that says whether the members ids respond now, or nil.
// The metasrv leader probes them. A follower can confirm only the leader, which must answer its
// read.
func (p Prober) confirmMemberList(ctx context.Context, results []Result, ids []string) *metasrvpb.ListMembersResponse {
	req := &metasrvpb.ListMembersRequest{ProbeMemberIds: ids}
	if leader := LeaderOf(results); leader != nil {
		req.Header = &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE}
		return p.listMembers(ctx, leader.Endpoint, req)
	}
	i := slices.IndexFunc(results, func(a Result) bool { return !a.OtherCluster && slices.Contains(ids, a.Status.GetLeader().GetId()) })
	if i < 0 {
		return nil
	}
	return p.listMembers(ctx, results[i].Endpoint, req)
}

// ConfirmsLeader reports whether the member at endpoint gets a response from the metasrv leader
// now.
func (p Prober) ConfirmsLeader(ctx context.Context, endpoint string) bool {
	return p.listMembers(ctx, endpoint, &metasrvpb.ListMembersRequest{}) != nil // a linearizable read
}
