package server

import (
	"context"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server/internal/member"
)

// Node is the replicated part of a member. It has the methods of raftfsm.Node that the services
// need.
type Node = member.Node

// Membership is the part of a Node that changes the members of the cluster.
type Membership = member.Membership

// TransferRequester is an optional interface of a Node. Without it, a follower redirects a request
// to transfer the leadership.
type TransferRequester = member.TransferRequester

// Duties runs the duties of the metasrv leader for one term, until ctx ends. An error means that
// the member can't lead.
type Duties func(ctx context.Context, l raftfsm.Leadership) error

// StartOn is like Start, but with a node that the caller opens. Simulations use it to run without a
// log and a disk. The node must run the duties while its member is the metasrv leader.
func StartOn(cfg Config, open func(duties Duties) (Node, error)) (*Server, error) {
	return start(cfg, func(s *Server) (Node, error) { return open(s.duties.Run) })
}

// Report adds the problems and settings of this member to the report for the metasrv leader. The
// node of StartOn may call it.
func (s *Server) Report(r *peerpb.MemberReport) { s.monitor.Report(r) }
