package main

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	live, down     = metasrvpb.NodeState_NODE_STATE_LIVE, metasrvpb.NodeState_NODE_STATE_DOWN
	done, rejected = metasrvpb.DecisionState_DECISION_STATE_DONE, metasrvpb.DecisionState_DECISION_STATE_REJECTED
)

// unreachedByPeers is the problem of a node that falls out of sync, so that no other node may stop.
const unreachedByPeers = "other datanodes can't reach it"

// fakeMetasrv is a model of metasrv. TestControllerWithRealCluster checks its assumptions.
type fakeMetasrv struct {
	grpc.ClientConnInterface
	t    failer
	kube *fakeKubernetes
	// calls serializes the calls, because the controller checks stops concurrently.
	calls sync.Mutex

	clusterID   uint64
	quarantined bool
	// members, nodes and reserved are keyed by the name of the pod, which is also a member's id.
	members  map[string]*metasrvpb.Member
	nodes    map[string]*metasrvpb.Node
	reserved map[string]time.Time
	removing map[uint64]bool
	// deaf has the members that vote, but serve no gRPC.
	deaf map[string]bool
	// leaderHidden keeps the controller from finding the metasrv leader.
	leaderHidden bool
	limits       *metasrvpb.SchedulerLimits
	policy       *metasrvpb.PolicySetting
	pause        *metasrvpb.SchedulerPause
	decisions    []*metasrvpb.Decision
	procedures   []*metasrvpb.Procedure
	// stopReasons refuse each stop, acceptErr each acceptance, and removeErr each removal.
	stopReasons          []string
	acceptErr, removeErr error
	// scanned counts the replicas that checks have visited.
	scanned int
}

func (m *fakeMetasrv) dial(context.Context) (metasrvClient, error) {
	return metasrvClient{metasrvpb.NewClusterClient(m), metasrvpb.NewMaintenanceClient(m), metasrvpb.NewSchedulerClient(m), m}, nil
}

func (m *fakeMetasrv) probe(_ context.Context, addr string) error {
	if m.deaf[shortHost(addr)] {
		return errors.New("connection refused")
	}
	return nil
}

// servesCalls reports whether there is a metasrv leader that serves gRPC.
func (m *fakeMetasrv) servesCalls() bool {
	for name, member := range m.members {
		if m.deaf[name] && (member.Leader || len(m.members) == 1) {
			return false
		}
	}
	return m.hasLeader() && !m.leaderHidden
}

func (m *fakeMetasrv) Close() error { return nil }

func (m *fakeMetasrv) respondingWithout(id string) (n int) {
	for _, member := range m.members {
		if member.Id != id && member.SilentMs == 0 {
			n++
		}
	}
	return n
}

func (m *fakeMetasrv) hasLeader() bool { return m.respondingWithout("") > len(m.members)/2 }

func (m *fakeMetasrv) podOf(nodes []uint64, members ...string) string {
	for name, n := range m.nodes {
		if slices.Contains(nodes, n.Peer.Id) {
			return name
		}
	}
	return members[0]
}

func (m *fakeMetasrv) node(id uint64) *metasrvpb.Node { return m.nodes[m.podOf([]uint64{id})] }

func (m *fakeMetasrv) verdict(pod string) *metasrvpb.StopVerdict {
	var reasons []string
	if n := m.nodes[pod]; n != nil {
		m.scanned += int(n.Replicas)
		reasons = slices.Clone(m.stopReasons)
		for _, other := range m.nodes {
			if other.Problem == unreachedByPeers && n.Problem == "" {
				reasons = append(reasons, "regions would have too few in-sync replicas")
			}
		}
	} else if m.respondingWithout(pod) <= len(m.members)/2 {
		reasons = []string{"no majority would be left"}
	}
	for other, until := range m.reserved {
		if other != pod && m.kube.now.Before(until) {
			reasons = append(reasons, "another stop is reserved")
		}
	}
	return &metasrvpb.StopVerdict{Ok: len(reasons) == 0, Reasons: reasons, Regions: uint64(len(m.stopReasons))}
}

func (m *fakeMetasrv) Invoke(_ context.Context, _ string, request, reply any, _ ...grpc.CallOption) error {
	m.calls.Lock()
	defer m.calls.Unlock()
	if !m.servesCalls() {
		return errors.New("no leader")
	}
	if response := m.read(request.(proto.Message)); response != nil {
		proto.Merge(reply.(proto.Message), response)
		return nil
	}
	return m.kube.write(func() error { return m.apply(request.(proto.Message), reply.(proto.Message)) })
}

func (m *fakeMetasrv) read(request proto.Message) proto.Message {
	switch r := request.(type) {
	case *metasrvpb.ListMembersRequest:
		return &metasrvpb.ListMembersResponse{Header: &metasrvpb.ResponseHeader{ClusterId: m.clusterID}, Members: slices.Collect(maps.Values(m.members))}
	case *metasrvpb.ListNodesRequest:
		return &metasrvpb.ListNodesResponse{Nodes: slices.Collect(maps.Values(m.nodes))}
	case *metasrvpb.StatusRequest:
		return &metasrvpb.StatusResponse{Quarantined: m.quarantined}
	case *metasrvpb.ListProceduresRequest:
		return &metasrvpb.ListProceduresResponse{Procedures: m.procedures}
	case *metasrvpb.SessionsRequest:
		return &metasrvpb.SessionsResponse{}
	case *metasrvpb.GetConfigRequest:
		return &metasrvpb.GetConfigResponse{}
	case *metasrvpb.CheckStopRequest:
		return &metasrvpb.CheckStopResponse{Verdict: m.verdict(m.podOf(r.NodeIds, r.MemberIds...))}
	case *metasrvpb.ListDecisionsRequest:
		return &metasrvpb.ListDecisionsResponse{Decisions: m.decisionsIn(r.State)}
	case *metasrvpb.GetSchedulerRequest:
		return &metasrvpb.GetSchedulerResponse{
			Settings: &metasrvpb.SchedulerSettings{MinDatanodes: m.limits.GetMinDatanodes(), MaxDatanodes: m.limits.GetMaxDatanodes(), Pause: m.pause},
			Policies: []*metasrvpb.PolicyStatus{{
				Policy: capacityPolicy, Mode: m.policy.GetMode(), Reason: m.policy.GetReason(), SetBack: m.policy.GetSetBack(),
				Proposed: uint32(len(m.decisionsIn(proposed))), Admitted: uint32(len(m.decisionsIn(admitted))), Running: uint32(len(m.decisionsIn(running))),
			}},
		}
	}
	return nil
}

func (m *fakeMetasrv) decisionsIn(states ...metasrvpb.DecisionState) []*metasrvpb.Decision {
	return slices.DeleteFunc(slices.Clone(m.decisions), func(d *metasrvpb.Decision) bool { return !slices.Contains(states, d.State) })
}

func (m *fakeMetasrv) apply(request, reply proto.Message) error {
	switch r := request.(type) {
	case *metasrvpb.RemoveMemberRequest:
		if r.Force {
			m.t.Fatalf("forced: %v", r)
		}
		if m.respondingWithout(r.Id) <= (len(m.members)-1)/2 || len(m.members) <= 3 && !r.Shrink {
			return errors.New("the quorum is at risk")
		}
		delete(m.members, r.Id)
	case *metasrvpb.StartProcedureRequest:
		remove := r.GetRemoveNode()
		n := m.node(max(r.GetDrainNode().GetNodeId(), remove.GetNodeId()))
		if remove != nil && (remove.Force || remove.AcceptDataLoss || n.Replicas > 0) {
			m.t.Fatalf("may lose data: %v", r)
		}
		if remove != nil && m.removeErr != nil {
			return m.removeErr
		}
		n.Drain, m.removing[n.Peer.Id] = draining, remove != nil
	case *metasrvpb.UndrainNodeRequest:
		m.node(r.NodeId).Drain = undrained
	case *metasrvpb.ReserveStopRequest:
		pod := m.podOf(r.NodeIds, r.MemberIds...)
		verdict := m.verdict(pod)
		if verdict.Ok {
			m.reserved[pod] = m.kube.now.Add(time.Duration(r.DurationMs) * time.Millisecond)
		}
		proto.Merge(reply, &metasrvpb.ReserveStopResponse{Verdict: verdict})
	case *metasrvpb.ReleaseStopRequest:
		delete(m.reserved, m.podOf(r.NodeIds, r.MemberIds...))
	case *metasrvpb.ConfigureSchedulerRequest:
		if r.GetLimits() != nil {
			m.limits = r.GetLimits()
		} else {
			m.policy = r.GetPolicy()
		}
	case *metasrvpb.ReviewDecisionRequest:
		m.decisions[r.DecisionId-1].State = map[bool]metasrvpb.DecisionState{true: admitted, false: rejected}[r.Approve]
	case *metasrvpb.ReportDecisionRequest:
		d, after := m.decisions[r.DecisionId-1], []metasrvpb.DecisionState{running, done, rejected}[r.Outcome-1]
		if d.State == proposed {
			m.t.Fatalf("not approved: %v", r)
		}
		if after == running && m.acceptErr != nil {
			return m.acceptErr
		}
		d.State = after
	default:
		m.t.Fatalf("the controller must not send a %T", r)
	}
	return nil
}

// advance moves one replica of each node, and ends drains and removals.
func (m *fakeMetasrv) advance() {
	for name, n := range m.nodes {
		n.ReportedReplicas = n.Replicas
		switch {
		case m.removing[n.Peer.Id]:
			delete(m.nodes, name)
		case n.Drain == draining && n.Replicas == 0:
			n.Drain = drained
		case n.Drain == draining:
			n.Replicas--
		case n.Drain == undrained && n.State == live && n.Replicas < 3:
			n.Replicas++
		}
	}
}
