package regionsim

import (
	"context"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// joinGroup configures the heartbeats of a node in a group. The node takes part in elections, but
// acknowledges no writes.
func (p *process) joinGroup(cfg *client.HeartbeatConfig) {
	keeper := client.NewGroupKeeper()
	cfg.Keeper, cfg.GroupKeeper = nil, keeper
	cfg.OnGroup = func(_ context.Context, status *metasrvpb.GroupStatus) {
		if status.GetWriter().GetId() == p.n.id && !status.GetHandingOver() {
			keeper.Lead(status.GetEpoch())
		}
		p.n.change(func() { p.group = status })
	}
}

// groupFollowers returns the followers that the writer of a group reports. All of them are in sync.
// c.mu is held.
func (p *process) groupFollowers() []*metasrvpb.ReplicaStat {
	if p.group.GetWriter().GetId() != p.n.id {
		return nil
	}
	var followers []*metasrvpb.ReplicaStat
	for _, n := range p.n.c.nodes {
		if n != p.n && n.group == p.n.group {
			followers = append(followers, &metasrvpb.ReplicaStat{Peer: &metasrvpb.Peer{Id: n.id}, InSync: true})
		}
	}
	return followers
}
