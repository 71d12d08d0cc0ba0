package regionsim

import (
	"context"
	"errors"
	"slices"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The nodes of the group replicate one log in the same way as a region. groupLog stands for the id
// of that region, and node ids stand for the ids of its replicas.
const (
	groupName = "g"
	groupLog  = 1
)

// inGroup prepares a datanode of the group.
func inGroup(n *datanode) { n.group = groupName }

// joinGroup configures the heartbeats of a node in a group.
func (p *process) joinGroup(cfg *client.HeartbeatConfig) {
	cfg.Keeper, cfg.GroupKeeper = nil, p.writer
	cfg.OnGroup = func(_ context.Context, status *metasrvpb.GroupStatus) {
		if p.awaitResume() != nil {
			return
		}
		p.n.c.mu.Lock()
		defer p.n.c.mu.Unlock()
		p.group = status
		p.followGroup()
	}
}

// followGroup gives the node the role that the latest status of its group says. A node that can't
// write to its disk stops being the writer. c.mu is held.
func (p *process) followGroup() {
	status := p.group
	if status.GetWriter() == nil {
		return
	}
	config := &metasrvpb.RegionConfig{
		RegionId: groupLog, LeaderEpoch: status.GetEpoch(), ConfVersion: status.GetVersion(), LeaderReplicaId: status.GetWriter().GetId(),
	}
	for _, m := range status.GetMembers() {
		config.Replicas = append(config.Replicas, &metasrvpb.ReplicaConfig{ReplicaId: m.GetPeer().GetId(), Peer: m.GetPeer(), InSync: m.GetInSync()})
	}
	switch {
	case p.checkWritable() != nil || p.n.refuses != nil:
		p.stopLeading(groupLog, status.GetEpoch()+1)
	case config.LeaderReplicaId == p.n.id && !status.GetHandingOver():
		_ = p.promote(&metasrvpb.PromoteRegion{ReplicaId: p.n.id, Config: config}) // the next call tries again
	default:
		_ = p.demote(&metasrvpb.DemoteRegion{ReplicaId: p.n.id, Config: config})
	}
}

// reportGroup adds the end of the group's log to a report, and the in-sync set that a writer wants.
// c.mu is held.
func (p *process) reportGroup(report *client.HeartbeatReport) {
	if p.writer == nil {
		return
	}
	report.LogEpoch, report.LogSequence = p.disk.replicas[groupLog].end()
	l := p.led[groupLog]
	if l == nil {
		return
	}
	for _, id := range l.order {
		inSync := l.followers[id].inSync
		if l.pendingChange != nil {
			inSync = slices.Contains(l.pendingChange.GetInSyncReplicaIds(), id)
		}
		report.ReplicaStats = append(report.ReplicaStats, &metasrvpb.ReplicaStat{Peer: &metasrvpb.Peer{Id: id}, InSync: inSync})
	}
}

// writeToGroup starts clients that write to the group.
func (c *cluster) writeToGroup() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.begin(&region{c: c, id: groupLog})
}

// groupWriter asks metasrv for the writer of the group.
func (c *cluster) groupWriter(ctx context.Context) (uint64, error) {
	resp, err := c.operator.Cluster().ListGroups(ctx, &metasrvpb.ListGroupsRequest{})
	for _, g := range resp.GetGroups() {
		if writer := g.GetStatus().GetWriter(); writer != nil {
			return writer.GetId(), nil
		}
	}
	return 0, errors.Join(err, errors.New("the group has no writer"))
}

// groupRecord returns the record of the group in the form of a region, or nil if there is none.
func (c *cluster) groupRecord() *storagepb.RegionRecord {
	g, err := heartbeat.Group(c.quorum.View(), groupName)
	if err != nil {
		return nil
	}
	record := &storagepb.RegionRecord{RegionId: groupLog, LeaderEpoch: g.Epoch, ConfVersion: g.Version, LeaderReplicaId: g.WriterNodeId}
	if g.Restored {
		record.LeaderReplicaId = 0
	}
	for _, m := range g.Members {
		record.Replicas = append(record.Replicas, &storagepb.ReplicaRecord{ReplicaId: m.NodeId, NodeId: m.NodeId, InSync: m.InSync})
	}
	return record
}
