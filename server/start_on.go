package server

import (
	"context"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server/internal/member"
)

// Node is the subset of raftfsm.Node that the services use.
type Node = member.Node

// Membership is the part of a Node that changes the members of the cluster.
type Membership = member.Membership

// TransferRequester is optionally implemented by a Node that can forward leadership transfer
// requests. Otherwise a follower redirects the client to the leader.
type TransferRequester = member.TransferRequester

// Duties runs the leader-only background loops for one term, until ctx is done. An error means that
// the member can't act as leader.
type Duties func(ctx context.Context, l raftfsm.Leadership) error

// StartOn is like Start, but calls open to create the raft node. Simulations use it to run without
// a log or a disk. The node must run duties whenever it is the metasrv leader.
func StartOn(cfg Config, open func(duties Duties) (Node, error)) (*Server, error) {
	return start(cfg, func(s *Server) (Node, error) { return open(s.duties.Run) })
}

// Report fills r with this member's problems and settings, for the metasrv leader. It is exported
// for custom nodes passed to StartOn.
func (s *Server) Report(r *peerpb.MemberReport) { s.monitor.FillReport(r) }
