package raftfsm

import (
	"context"
	"fmt"
	"net"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func (n *Node) servePeer(conn net.Conn) { peernet.Serve(n.life.ctx, conn, n.handlePeerRequest) }

// handlePeerRequest responds to a request of another member.
func (n *Node) handlePeerRequest(ctx context.Context, request *peerpb.Request) *peerpb.Response {
	if r := request.GetHistory(); r != nil {
		// Serve this request even before raft runs, because members that start together need each
		// other's responses to finish starting.
		return &peerpb.Response{History: n.handleClusterInfoRequest(r)}
	}
	select {
	case <-n.life.started:
	case <-ctx.Done():
		return &peerpb.Response{Error: "this member is stopping"}
	}
	if err := n.self.checkRecipient(request); err != nil {
		return &peerpb.Response{Error: err.Error()}
	}
	switch r := request.Request.(type) {
	case *peerpb.Request_Term:
		resp := &peerpb.TermResponse{
			Term: n.group.raft.CurrentTerm(), AppliedIndex: n.fsm.Applied.Index(),
			HasSpace: n.storage.disk.HasSpareSpace(), DiskLow: n.storage.disk.Level() != disk.LevelOK, DiskOut: n.storage.disk.IsExhausted(),
		}
		if r.Term.GetReadiness() && n.cfg.NotReady != nil {
			resp.NotReady = n.cfg.NotReady()
		}
		if r.Term.GetReadiness() && n.cfg.Notices != nil {
			resp.Notices = n.cfg.Notices()
		}
		if r.Term.GetReadiness() {
			resp.Report = n.steering.ownReport()
		}
		if ping := r.Term.GetPing(); ping != nil {
			resp.Ping = n.links.pingResponse()
			n.elections.campaignInTerm(ping.GetCampaignTerm())
		}
		if isLinkProbe(r.Term) {
			resp.Ping.Links = n.probeOwnLinks(ctx)
		}
		return &peerpb.Response{Term: resp}
	case *peerpb.Request_Transfer:
		return &peerpb.Response{Transfer: n.handleTransfer(ctx, r.Transfer)}
	case *peerpb.Request_Barrier:
		return n.readIndex.serveFollower(ctx, r.Barrier)
	case *peerpb.Request_Hashes:
		return n.hashes.hashesResponse()
	case *peerpb.Request_Join:
		ctx, cancel := context.WithTimeout(ctx, n.cfg.Timing.admissionTimeout())
		defer cancel()
		return &peerpb.Response{Join: n.handleJoin(ctx, r.Join)}
	case *peerpb.Request_Publish:
		ctx, cancel := context.WithTimeout(ctx, n.cfg.Timing.PeerTimeout)
		defer cancel()
		if err := n.members.acceptMemberRecord(ctx, r.Publish.GetMember()); err != nil {
			return &peerpb.Response{Error: err.Error()}
		}
		return &peerpb.Response{}
	}
	if n.cfg.AnswerPeer != nil {
		if response := n.cfg.AnswerPeer(request); response != nil {
			return response
		}
	}
	return &peerpb.Response{Error: unknownRequestMessage}
}

// unknownRequestMessage is the error text for an unsupported request type. It is the same in all
// releases.
const unknownRequestMessage = "this version of metasrv does not know the request"

// AskMember sends request to the member id, where Config.AnswerPeer handles it.
func (n *Node) AskMember(ctx context.Context, id string, request *peerpb.Request) (*peerpb.Response, error) {
	for _, s := range n.group.configuration().Servers {
		if string(s.ID) == id && id != n.cfg.MemberID {
			return n.peers.client.Call(ctx, string(s.Address), n.self.withRecipient(id, request))
		}
	}
	return nil, fmt.Errorf("this member knows no other member %q", id)
}

// handleJoin decides whether a member without data may join. A former voter that has lost its data
// must be refused, because it could vote twice. A stale state might not show that the requester was
// a voter, so only the metasrv leader approves, after a read barrier.
func (n *Node) handleJoin(ctx context.Context, r *peerpb.JoinRequest) *peerpb.JoinResponse {
	own := n.self.identity()
	response := &peerpb.JoinResponse{
		Standing: peerpb.Standing_STANDING_ASK_LEADER, ClusterId: own.Cluster, Incarnation: own.Incarnation,
	}
	if _, gone := machine.RemovedMember(&n.fsm.Applied, r.GetMemberId()); gone {
		response.Standing = peerpb.Standing_STANDING_REMOVED
		return response
	}
	view, err := n.Barrier(ctx)
	if err != nil {
		if addr, id := n.group.raft.LeaderWithID(); string(id) != n.cfg.MemberID {
			response.LeaderRaftAddr = string(addr)
		}
		return response
	}
	server, found := findServer(n.group.configuration(), r.GetMemberId())
	_, published := machine.Member(view, r.GetMemberId())
	_, gone := machine.RemovedMember(view, r.GetMemberId())
	response.RaftAddr = string(server.Address)
	switch {
	case gone:
		response.Standing = peerpb.Standing_STANDING_REMOVED
	case published, found && server.Suffrage != raft.Nonvoter:
		response.Standing = peerpb.Standing_STANDING_DATA_LOST
	case !found && r.GetAuto() != nil && n.cfg.InitialClusterState == ClusterAuto && !machine.IsRehearsal(view):
		response.Standing = peerpb.Standing_STANDING_ADDED
		if wait := n.members.admit(ctx, r, n.cfg.initialAddrs()); wait.reason != "" {
			response.Standing, response.WaitsFor, response.Command = peerpb.Standing_STANDING_STRANGER, wait.reason, wait.command
		}
	case !found, response.RaftAddr != r.GetRaftAddr():
		response.Standing = peerpb.Standing_STANDING_STRANGER
		n.members.recordUnexpectedJoin(r)
	default:
		response.Standing = peerpb.Standing_STANDING_ADDED
	}
	return response
}

// handleClusterInfoRequest responds with this member's cluster, its view of the membership, and
// whether the sender is or was a member.
func (n *Node) handleClusterInfoRequest(r *peerpb.HistoryRequest) *peerpb.HistoryResponse {
	own := n.self.identity()
	response := &peerpb.HistoryResponse{MemberId: n.cfg.MemberID, ClusterId: own.Cluster, Incarnation: own.Incarnation, Process: n.duplicates.processID, Committed: n.commitGuard.committedPositions()}
	if n.duplicates.isDuplicate(r.GetMemberId(), r.GetProcess()) {
		n.duplicates.recordDuplicate(r.GetProcess().GetRaftAddr())
	}
	var configuration raft.Configuration
	n.fsm.Applied.Peek(func(v state.View) {
		_, response.Known = machine.Member(v, r.GetMemberId())
		_, response.Removed = machine.RemovedMember(v, r.GetMemberId())
		response.Rehearsal = machine.IsRehearsal(v)
		if !response.Rehearsal {
			response.Generation = machine.Cluster(v).GetGeneration()
		}
		response.AppliedIndex = n.fsm.Applied.Index()
		applied, _ := n.fsm.Applied.Configuration()
		configuration = n.overrides.current().applyTo(applied)
	})
	select {
	case <-n.life.started: // raft may know a newer configuration
		configuration = n.group.configuration()
		if err := n.peers.tlsError(r.GetRaftAddr()); err != nil {
			response.TlsError = err.Error()
		}
	default:
	}
	if s, found := findServer(configuration, r.GetMemberId()); found {
		response.RaftAddr = string(s.Address)
	}
	for _, s := range configuration.Servers {
		response.Members = append(response.Members, &peerpb.HistoryMember{Id: string(s.ID), RaftAddr: string(s.Address), Voter: isVoter(s)})
	}
	n.bootstrap.fillClusterInfoResponse(r, response)
	if response.Empty != nil && r.GetHasCluster() {
		n.bootstrap.recordInboundPeer(r.GetRaftAddr())
	}
	return response
}
