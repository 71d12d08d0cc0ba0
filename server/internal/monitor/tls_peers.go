package monitor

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
)

// tlsProbeInterval is the interval between TLS probes of the other members.
const tlsProbeInterval = 3 * time.Second

// ProbePeers periodically tests a fresh TLS connection to each peer, until ctx is done. Long-lived
// connections would otherwise hide an expired or wrongly renewed certificate until the next
// restart.
func (m *Monitor) ProbePeers(ctx context.Context, peers *peernet.TLS) {
	for control.Pause(ctx, tlsProbeInterval) {
		var failures []raftfsm.TLSFailure
		for _, other := range m.member.PeerStatus().Peers {
			if other.ID == "" {
				continue
			}
			if err := peers.Probe(ctx, other.RaftAddr); err != nil {
				failures = append(failures, raftfsm.TLSFailure{Member: other, Err: err})
			}
		}
		m.failedProbes.Store(&failures)
	}
}

// tlsProblems returns one problem for each peer with a TLS failure. It combines the given failures
// with the latest results of ProbePeers.
func (m *Monitor) tlsProblems(failures []raftfsm.TLSFailure) (problems []*metasrvpb.Problem) {
	if probed := m.failedProbes.Load(); probed != nil {
		failures = slices.Concat(failures, *probed)
	}
	for _, f := range failures {
		if other := cmp.Or(f.Member.ID, f.Member.RaftAddr); !health.HasKnownCause(problems, other) {
			problems = append(problems, health.PeerTLSFails(m.member.ID(), other, f.Err).ToProto(health.KindPeerTLS, other))
		}
	}
	return problems
}
