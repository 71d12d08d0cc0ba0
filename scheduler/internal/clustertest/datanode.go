package clustertest

import (
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/digest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Datanode is a fake datanode with a heartbeat stream. It reports the replicas that the routes
// assign to it. It sends heartbeats only when a test triggers them.
type Datanode struct {
	// OmittedReplicas is the set of replicas to leave out of heartbeats.
	OmittedReplicas map[metasrv.ReplicaID]bool
	// OnReport, if set, can add statistics to each report.
	OnReport func(*metasrvpb.HeartbeatRequest)

	c        *Cluster
	info     *metasrvpb.NodeInfo
	id       metasrv.NodeID
	session  *heartbeat.Session
	sequence uint64
	// group is the latest status of the node's group, if the node is in one.
	group *metasrvpb.GroupStatus
	// sample responds to sampleRequests, which are from the last response. See EnableSplits.
	sample         func(*metasrvpb.SampleKeys) *metasrvpb.KeySample
	sampleRequests []*metasrvpb.SampleKeys
}

// Connect opens the heartbeat stream of a datanode and sends the first heartbeat, which registers
// the datanode.
func (c *Cluster) Connect(id metasrv.NodeID, tracker *heartbeat.Tracker, dispatcher *heartbeat.Dispatcher) *Datanode {
	c.t.Helper()
	return c.ConnectInGroup("", id, tracker, dispatcher)
}

// ConnectInGroup is like Connect for a member of a replication group. If elected as the group's
// writer, the datanode reports that role in its next heartbeat.
func (c *Cluster) ConnectInGroup(group string, id metasrv.NodeID, tracker *heartbeat.Tracker, dispatcher *heartbeat.Dispatcher) *Datanode {
	c.t.Helper()
	d := &Datanode{c: c, id: id, info: nodeInfo(id), OmittedReplicas: map[metasrv.ReplicaID]bool{}}
	d.info.Group = group
	if err := d.ConnectTo(tracker, dispatcher); err != nil {
		c.t.Fatalf("heartbeat of node %d: %v", id, err)
	}
	c.t.Cleanup(d.Disconnect)
	return d
}

// ConnectTo reopens the heartbeat stream to tracker, which may belong to a new leader term, and
// sends a heartbeat.
func (d *Datanode) ConnectTo(tracker *heartbeat.Tracker, dispatcher *heartbeat.Dispatcher) error {
	if d.session != nil {
		d.Disconnect()
	}
	d.session = heartbeat.NewSession(heartbeat.SessionConfig{
		Tracker: tracker, Proposer: d.c, Viewer: d.c, Barrier: d.c, Dispatcher: dispatcher, Logger: slog.New(slog.DiscardHandler),
	})
	_, err := d.TrySendHeartbeat()
	return err
}

// ReplaceDisk restarts the datanode with an empty disk. It first sleeps for a minute, because the
// node id can't be reused while the old process still appears live.
func (d *Datanode) ReplaceDisk(tracker *heartbeat.Tracker, dispatcher *heartbeat.Dispatcher) {
	d.c.t.Helper()
	time.Sleep(time.Minute)
	d.info.StorageUuid += ", replaced"
	d.Restart(tracker, dispatcher)
}

// Restart starts the datanode again as a new process, with the same disk.
func (d *Datanode) Restart(tracker *heartbeat.Tracker, dispatcher *heartbeat.Dispatcher) {
	d.c.t.Helper()
	d.info.RegistrationNonce++
	if err := d.ConnectTo(tracker, dispatcher); err != nil {
		d.c.t.Fatalf("heartbeat of node %d: %v", d.id, err)
	}
}

// Disconnect closes the heartbeat stream.
func (d *Datanode) Disconnect() { d.session.Close() }

// SendHeartbeat sends a heartbeat with a full replica report, and returns the response. It fails
// the test on error.
func (d *Datanode) SendHeartbeat() *metasrvpb.HeartbeatResponse {
	d.c.t.Helper()
	resp, err := d.TrySendHeartbeat()
	if err != nil {
		d.c.t.Fatalf("heartbeat of node %d: %v", d.id, err)
	}
	return resp
}

// TrySendHeartbeat is like SendHeartbeat, but returns errors.
func (d *Datanode) TrySendHeartbeat() (*metasrvpb.HeartbeatResponse, error) {
	d.sequence++
	req := &metasrvpb.HeartbeatRequest{
		Peer: nodePeer(d.id), Node: proto.CloneOf(d.info), Sequence: d.sequence, FullReport: true,
	}
	placed, err := d.c.currentPlacements()
	if err != nil {
		return nil, err
	}
	for _, p := range placed.byNode[d.id] {
		if d.OmittedReplicas[p.Report.Replica] {
			continue
		}
		req.RegionStats = append(req.RegionStats, &metasrvpb.RegionStat{
			RegionId: uint64(p.Report.Region), ReplicaId: uint64(p.Report.Replica), Role: p.Report.Role,
			LeaderEpoch: p.Report.LeaderEpoch, ConfVersion: p.Report.ConfVersion,
		})
	}
	if err := d.addRepartitionReports(req); err != nil {
		return nil, err
	}
	req.Digest = new(digest.Of(req.RegionStats))
	d.addGroupReport(req)
	if d.OnReport != nil {
		d.OnReport(req)
	}
	resp, err := d.session.HandleBeat(d.c.t.Context(), req)
	d.sampleRequests = resp.GetSampleKeys()
	if resp.GetGroup().GetVersion() >= d.group.GetVersion() {
		d.group = resp.GetGroup()
	}
	return resp, err
}

// IsWriter reports whether the node considers itself the writer of its group and has not been told
// to step down.
func (d *Datanode) IsWriter() bool {
	return d.group.GetWriter().GetId() == uint64(d.id) && !d.group.GetHandingOver()
}

// addGroupReport adds the replication group status to req. The writer reports all members as in
// sync.
func (d *Datanode) addGroupReport(req *metasrvpb.HeartbeatRequest) {
	if d.info.GetGroup() == "" {
		return
	}
	req.Group = &metasrvpb.GroupReport{Epoch: d.group.GetEpoch(), Version: d.group.GetVersion()}
	req.IsLeader = d.IsWriter()
	if !req.IsLeader {
		return
	}
	for _, m := range d.group.GetMembers() {
		if id := m.GetPeer().GetId(); id != uint64(d.id) {
			req.ReplicaStats = append(req.ReplicaStats, &metasrvpb.ReplicaStat{Peer: &metasrvpb.Peer{Id: id}, InSync: true})
		}
	}
}

func nodeInfo(id metasrv.NodeID) *metasrvpb.NodeInfo {
	return &metasrvpb.NodeInfo{
		Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, RegistrationNonce: 1, KeepsLeases: true, StorageUuid: "disk " + id.String(),
		Capacity: &metasrvpb.Capacity{RcusPerSecond: 1000, WcusPerSecond: 1000},
	}
}

func nodePeer(id metasrv.NodeID) *metasrvpb.Peer {
	return &metasrvpb.Peer{Id: uint64(id), Addr: fmt.Sprintf("node-%s:4001", id)}
}
