package regionsim

import (
	"context"
	"errors"
	"slices"

	"github.com/metasrv/metasrv"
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
		p.group = status
		p.n.c.mu.Unlock()
		p.followGroup()
	}
}

// followGroup gives the node the role that the latest status of its group says. A node that can't
// write to its disk stops being the writer.
func (p *process) followGroup() {
	p.n.c.mu.Lock()
	status, unable := p.group, p.checkSpace() != nil || p.n.refuses != nil
	p.n.c.mu.Unlock()
	if status.GetWriter() == nil {
		return
	}
	config := &metasrvpb.RegionConfig{
		RegionId: groupLog, LeaderEpoch: status.GetEpoch(), ConfVersion: status.GetVersion(), LeaderReplicaId: status.GetWriter().GetId(),
	}
	for _, m := range status.GetMembers() {
		config.Replicas = append(config.Replicas, &metasrvpb.ReplicaConfig{ReplicaId: m.GetPeer().GetId(), Peer: m.GetPeer(), InSync: m.GetInSync()})
	}
	i := &metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DemoteRegion{DemoteRegion: &metasrvpb.DemoteRegion{ReplicaId: p.n.id, Config: config}}}
	if !unable && config.LeaderReplicaId == p.n.id && !status.GetHandingOver() {
		i.Instruction = &metasrvpb.Instruction_PromoteRegion{PromoteRegion: &metasrvpb.PromoteRegion{ReplicaId: p.n.id, Config: config}}
	}
	_ = p.manager.Instruct(p.ctx, i) // the next call tries again
}

// controlPlane implements kit.Heartbeats and kit.Leases. It maps groupLog to the protocol of
// groups.
type controlPlane struct{ *process }

func (p controlPlane) Incarnation() uint64 { return p.task.Incarnation() }
func (p controlPlane) Beat()               { p.task.Beat() }

func (p controlPlane) ChangeInSync(change *metasrvpb.InSyncChange) {
	p.n.c.mu.Lock()
	defer p.n.c.mu.Unlock()
	if change.GetRegionId() == groupLog { // a writer asks with each report
		p.groupChange = change
		p.task.Beat()
	} else if !p.n.leaseless && p.writer == nil {
		p.task.ChangeInSync(change)
	}
}

func (p controlPlane) Lead(region metasrv.RegionID, replica metasrv.ReplicaID, epoch uint64) {
	p.n.c.mu.Lock()
	defer p.n.c.mu.Unlock()
	for _, g := range p.n.c.regions {
		if g.id == uint64(region) {
			g.led = max(g.led, epoch)
		}
	}
	if p.keeper.Lead(region, replica, epoch); region == groupLog {
		p.writer.Lead(epoch)
	}
}

func (p controlPlane) Stop(region metasrv.RegionID) {
	if p.keeper.Stop(region); region == groupLog {
		p.writer.Stop()
	}
}

func (p controlPlane) Lease(region metasrv.RegionID, epoch uint64) client.LeaseStatus {
	lease := p.keeper.Lease(region, epoch)
	if region == groupLog {
		w, err := p.writer.BeginWrite()
		lease.Valid = err == nil && w.Epoch() == epoch
		lease.Granted = lease.Valid
	}
	return lease
}

// AwaitFirstLease doesn't wait, because the clients retry soon.
func (controlPlane) AwaitFirstLease(context.Context, metasrv.RegionID, uint64) error { return nil }

// reportGroup adds the end of the group's log to a report, and the in-sync set that a writer wants.
// c.mu is held.
func (p *process) reportGroup(report *client.HeartbeatReport) {
	if p.writer == nil {
		return
	}
	report.RegionStats = slices.DeleteFunc(report.RegionStats, func(s *metasrvpb.RegionStat) bool { return s.GetRegionId() == groupLog })
	r := p.disk.replicas[groupLog]
	report.LogEpoch, report.LogSequence = r.end()
	for _, m := range r.config.GetReplicas() {
		inSync := m.GetInSync()
		if p.groupChange.GetLeaderEpoch() == r.epoch && p.groupChange.GetConfVersion() == r.conf {
			inSync = slices.Contains(p.groupChange.GetInSyncReplicaIds(), m.GetReplicaId())
		}
		if m.GetReplicaId() != r.id && p.keeper.Lease(groupLog, r.epoch).Leads {
			report.ReplicaStats = append(report.ReplicaStats, &metasrvpb.ReplicaStat{Peer: &metasrvpb.Peer{Id: m.GetReplicaId()}, InSync: inSync})
		}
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
