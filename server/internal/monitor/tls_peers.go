package monitor

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/internal/health"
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

// tlsProblems returns one problem for each peer with a TLS failure. It combines the failures of
// raft with the latest results of ProbePeers.
func tlsProblems(s *snapshot) (problems []health.Problem) {
	seen := map[string]bool{}
	for _, f := range slices.Concat(s.peers.TLSFailures, s.failedProbes) {
		if other := cmp.Or(f.Member.ID, f.Member.RaftAddr); !seen[other] {
			seen[other] = true
			problems = append(problems, health.PeerTLSFails(s.id, other, tlsFaultOf(f.Err), f.Err))
		}
	}
	return problems
}

// TLS alerts, from RFC 8446, section 6.
const (
	alertCertificateExpired tls.AlertError = 45
	alertUnknownCA          tls.AlertError = 48
)

// tlsFaultOf classifies the error of a connection to another member.
func tlsFaultOf(err error) health.TLSFault {
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case errors.Is(err, certs.ErrPlaintext), errors.Is(err, peernet.ErrNeedsTLS):
		return health.TLSOnOneSide
	case isInvalid && invalid.Reason == x509.Expired, isAlert(err, alertCertificateExpired):
		return health.TLSExpired
	case errors.As(err, new(x509.UnknownAuthorityError)), isAlert(err, alertUnknownCA):
		return health.TLSUnknownCA
	case errors.Is(err, certs.ErrNotAllowed):
		return health.TLSNotAllowed
	}
	return health.TLSBadCertificate
}

// isAlert reports whether err is the given alert. crypto/tls doesn't export the type of a received
// alert, but formats it like an AlertError.
func isAlert(err error, alert tls.AlertError) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Err.Error() == alert.Error()
}
