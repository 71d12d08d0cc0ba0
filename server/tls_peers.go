package server

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/server/internal/seq"
)

// peerAddrs returns the raft addresses of the other members, or of --initial-cluster while this
// member has no cluster. It waits until the node is open.
func (s *Server) peerAddrs(ctx context.Context) (addrs []string) {
	select {
	case <-s.services.member.Opened():
	case <-ctx.Done():
		return nil
	}
	status := s.services.member.Status()
	addrs = seq.Map(status.Peers, func(p raftfsm.Server) string { return p.RaftAddr })
	// This member may have been down while the present metasrv leader joined or moved.
	addrs = append(addrs, status.ReportedAddrs...)
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

// probePeriod is the time between two probes of the other members.
const probePeriod = 3 * time.Second

// probePeers regularly opens a new connection to each other member, until ctx ends. Open
// connections would hide an expired or a wrongly renewed certificate until the next restart.
func (s *Server) probePeers(ctx context.Context) error {
	peers, encrypts := s.cfg.Network.(*peernet.TLS)
	for encrypts && control.Pause(ctx, probePeriod) {
		var failures []raftfsm.TLSFailure
		for _, other := range s.services.member.Status().Peers {
			if other.ID == "" {
				continue
			}
			if err := peers.Probe(ctx, other.RaftAddr); err != nil {
				failures = append(failures, raftfsm.TLSFailure{Member: other, Err: err})
			}
		}
		s.services.failedProbes.Store(&failures)
	}
	return nil
}

// tlsProblems returns a problem for each member to which requests or probes fail because of TLS.
func (s *services) tlsProblems(failures []raftfsm.TLSFailure) (problems []*metasrvpb.Problem) {
	if probed := s.failedProbes.Load(); probed != nil {
		failures = slices.Concat(failures, *probed)
	}
	for _, f := range failures {
		if other := cmp.Or(f.Member.ID, f.Member.RaftAddr); !health.Explains(problems, other) {
			problems = append(problems, health.PeerTLSFails(s.member.ID(), other, f.Err).Of(health.KindPeerTLS, other))
		}
	}
	return problems
}
