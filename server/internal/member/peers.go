package member

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/memberid"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

// MemberInfos returns the cluster members as API messages, sorted by id.
func (m *Member) MemberInfos() []*metasrvpb.Member {
	var members []*metasrvpb.Member
	for _, other := range m.Members() {
		info := memberInfo(other.Record)
		info.Voter, info.Leader = other.Voter, other.Leader
		info.SilentMs = uint64(other.Silent.Milliseconds())
		info.Links = linkInfos(other.Links)
		members = append(members, info)
	}
	for _, info := range members {
		info.MajorityRoundTripUs = majorityRoundTrip(info, members)
	}
	slices.SortFunc(members, func(a, b *metasrvpb.Member) int { return cmp.Compare(a.GetId(), b.GetId()) })
	return members
}

// ProbedMemberInfos is like MemberInfos. The metasrv leader first probes the members ids, and marks
// those as silent that don't respond.
func (m *Member) ProbedMemberInfos(ctx context.Context, ids []string) []*metasrvpb.Member {
	members := m.MemberInfos()
	if len(ids) == 0 || m.Term() == nil {
		return members
	}
	var asked []string
	for _, other := range members {
		if other.Id != m.ID() && other.SilentMs == 0 && slices.Contains(ids, other.Id) {
			asked = append(asked, other.Id)
		}
	}
	began := time.Now()
	responding := m.ProbeMembers(ctx, asked)
	for _, other := range members {
		responds := slices.ContainsFunc(responding, func(r raftfsm.Member) bool { return r.Record.GetId() == other.Id })
		if slices.Contains(asked, other.Id) && !responds {
			other.SilentMs = max(1, uint64(time.Since(began).Milliseconds()))
		}
	}
	return members
}

// ResolveID returns the id of the only member with the name s, or else s.
func (m *Member) ResolveID(s string) string { return memberid.Resolve(m.MemberInfos(), s) }

// ResolveIDs is like ResolveID, for a list.
func (m *Member) ResolveIDs(list []string) (ids []string) {
	members := m.MemberInfos()
	for _, s := range list {
		ids = append(ids, memberid.Resolve(members, s))
	}
	return ids
}

func memberInfo(r *storagepb.MemberRecord) *metasrvpb.Member {
	info := &metasrvpb.Member{
		Id: r.GetId(), RaftAddr: r.GetRaftAddr(), GrpcAddr: r.GetGrpcAddr(), HttpAddr: r.GetHttpAddr(), Version: r.GetVersion(),
	}
	if r.GetZone() != "" {
		info.Zone = new(r.GetZone())
	}
	return info
}

// peerRequester is implemented by nodes that can send requests to peers. Simulated nodes may not
// implement it.
type peerRequester interface {
	AskMember(ctx context.Context, id string, request *peerpb.Request) (*peerpb.Response, error)
}

// AskMember sends a request to the raft port of another member.
func (m *Member) AskMember(ctx context.Context, id string, request *peerpb.Request) (*peerpb.Response, error) {
	node, ok := m.Node.(peerRequester)
	if !ok {
		return nil, metasrv.ErrNotReady.With("this node can't ask other members")
	}
	return node.AskMember(ctx, id, request)
}

// memberHolder is implemented by nodes whose members can change. Simulated nodes may not implement
// it.
type memberHolder interface {
	HoldMembers(ctx context.Context, index uint64) (release func(), err error)
}

var _ memberHolder = (*raftfsm.Node)(nil)

// HoldMembers is like raftfsm.Node.HoldMembers.
func (m *Member) HoldMembers(ctx context.Context, index uint64) (release func(), err error) {
	if node, ok := m.Node.(memberHolder); ok {
		return node.HoldMembers(ctx, index)
	}
	return func() {}, nil
}

// PeerReport returns the status report of the given member, fetching it if other.Report is nil. It
// returns nil if the member doesn't respond in time.
func (m *Member) PeerReport(ctx context.Context, other raftfsm.Member) *peerpb.MemberReport {
	if other.Report != nil {
		return other.Report
	}
	response, _ := m.AskMember(ctx, other.Record.GetId(), &peerpb.Request{Request: &peerpb.Request_Term{Term: &peerpb.TermRequest{Readiness: true}}})
	return response.GetTerm().GetReport()
}

// ValidateID returns ErrInvalidArgument if id is not a valid member name.
func ValidateID(id string) error {
	if err := metasrv.ValidateName("id", id); err != nil || strings.ContainsAny(id, "=, ") {
		return metasrv.InvalidArgument("", "%q can't be the name of a member: use letters, digits and '-', for example m1", id)
	}
	return nil
}

// memberProber is the part of raftfsm.Node that simulated nodes lack.
type memberProber interface {
	ProbeMembers(ctx context.Context, ids []string) []raftfsm.Member
	ProbeMemberLinks(ctx context.Context, ids []string) []raftfsm.Member
	UnansweredFor(id string) time.Duration
}

// UnansweredFor is raftfsm.Node.UnansweredFor. It returns 0 for a simulated node.
func (m *Member) UnansweredFor(id string) time.Duration {
	if node, ok := m.Node.(memberProber); ok {
		return node.UnansweredFor(id)
	}
	return 0
}

// ProbeMembers asks the other members ids for their status, and returns those that respond. A
// simulated node returns the last known status.
func (m *Member) ProbeMembers(ctx context.Context, ids []string) []raftfsm.Member {
	return m.probe(ctx, ids, memberProber.ProbeMembers)
}

// ProbeMemberLinks is like ProbeMembers, but each member first tests its links to the other voters.
func (m *Member) ProbeMemberLinks(ctx context.Context, ids []string) []raftfsm.Member {
	return m.probe(ctx, ids, memberProber.ProbeMemberLinks)
}

func (m *Member) probe(ctx context.Context, ids []string, send func(memberProber, context.Context, []string) []raftfsm.Member) []raftfsm.Member {
	if node, ok := m.Node.(memberProber); ok {
		if deadline, ok := ctx.Deadline(); ok { // leave time to respond before the caller's deadline
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)*3/4)
			defer cancel()
		}
		return send(node, ctx, ids)
	}
	return slices.DeleteFunc(m.Members(), func(other raftfsm.Member) bool { return !slices.Contains(ids, other.Record.GetId()) })
}

// PeerStatus returns the status of the raft connections. It is empty for a simulated node.
func (m *Member) PeerStatus() raftfsm.PeerStatus {
	if node, ok := m.Node.(interface{ PeerStatus() raftfsm.PeerStatus }); ok {
		return node.PeerStatus()
	}
	return raftfsm.PeerStatus{}
}

// StalledVoters is raftfsm.Node.StalledVoters. It returns nil for a simulated node.
func (m *Member) StalledVoters() []string {
	if node, ok := m.Node.(interface{ StalledVoters() []string }); ok {
		return node.StalledVoters()
	}
	return nil
}
