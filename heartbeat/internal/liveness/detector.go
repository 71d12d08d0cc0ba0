package liveness

import (
	"time"

	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Detector classifies nodes as live, suspect, down or failed, based on heartbeat arrivals
// and lease expiry.
type Detector struct {
	cfg    *timing.TermConfig
	pauses *timing.PauseDetector
}

// NewDetector returns the detector of one term.
func NewDetector(cfg *timing.TermConfig, pauses *timing.PauseDetector) *Detector {
	return &Detector{cfg: cfg, pauses: pauses}
}

// FailureDeadline returns when the node will be declared failed if no more heartbeats arrive. since
// is the end of this process's last pause.
func (f *Detector) FailureDeadline(a *Arrivals, leaseEnd, since time.Time) time.Time {
	if since.After(f.cfg.Started) && f.pauses.ElapsedWithLag(a.LastValidBeat, since) >= f.cfg.Get().DownAfter {
		since = f.cfg.Started // a node that was down before the pause gets no grace period
	}
	at := since.Add(timing.ReconnectGraceHeartbeats * f.cfg.Get().Interval)
	if leaseEnd.After(at) {
		at = leaseEnd
	}
	// A heartbeat doesn't always renew the lease, so an expired lease doesn't prove that the node
	// is silent. Also require one lease period without a valid heartbeat.
	if silent := a.LastValidBeat.Add(timing.LeaseWithMargin(f.cfg.Lease())); a.Received && silent.After(at) {
		at = silent
	}
	return at.Add(f.pauses.Lag())
}

// IsSilent reports whether a node has been silent for at least SuspectAfter.
func (f *Detector) IsSilent(a *Arrivals, now time.Time) bool {
	last := f.cfg.Started
	if a.Received {
		last = a.LastValidBeat
	}
	return f.pauses.Elapsed(last, now) >= f.cfg.Get().SuspectAfter
}

// Silence returns the time since the node's last heartbeat, or since the term began.
func (f *Detector) Silence(a *Arrivals, now time.Time) time.Duration {
	if !a.Received {
		return f.pauses.Elapsed(f.cfg.Started, now)
	}
	return f.pauses.Elapsed(a.LastBeat, now)
}

// SendsHeartbeats reports whether the node's heartbeats arrive in time, with or without reports.
func (f *Detector) SendsHeartbeats(a *Arrivals, now time.Time) bool {
	return a.Received && f.stateOf(true, f.Silence(a, now)) == metasrvpb.NodeState_NODE_STATE_LIVE
}

// State returns the liveness state of a registered node.
func (f *Detector) State(a *Arrivals, record *storagepb.NodeRecord, now time.Time) metasrvpb.NodeState {
	if !a.Received {
		return f.stateOf(false, f.Silence(a, now)-extraLivenessTimeout(record))
	}
	state := f.stateOf(true, f.pauses.Elapsed(a.LastValidBeat, now)-extraLivenessTimeout(record))
	if state == metasrvpb.NodeState_NODE_STATE_LIVE && f.isSuspect(a, now) {
		return metasrvpb.NodeState_NODE_STATE_SUSPECT
	}
	return state
}

// stateOf maps the time since a node's last heartbeat to its liveness state. If heard is false,
// silence is measured from the start of the term.
func (f *Detector) stateOf(heard bool, silence time.Duration) metasrvpb.NodeState {
	switch {
	case !heard && silence < f.cfg.Get().Grace:
		return metasrvpb.NodeState_NODE_STATE_UNKNOWN
	case !heard || silence >= f.cfg.Get().DownAfter:
		return metasrvpb.NodeState_NODE_STATE_DOWN
	case silence >= f.cfg.Get().SuspectAfter:
		return metasrvpb.NodeState_NODE_STATE_SUSPECT
	}
	return metasrvpb.NodeState_NODE_STATE_LIVE
}

// isSuspect reports whether the node's phi value has reached SuspectPhi. Suspicion only affects the
// placement of new replicas and region leaders, and never triggers failover.
func (f *Detector) isSuspect(a *Arrivals, now time.Time) bool {
	silence := f.pauses.Elapsed(a.LastBeat, now)
	if f.cfg.Get().SuspectPhi == 0 || silence < f.cfg.Get().Interval+f.cfg.Get().Interval/2 {
		return false
	}
	p, known := a.history.Phi(a.LastBeat.Add(silence), f.cfg.Get().Interval/10)
	return known && p >= f.cfg.Get().SuspectPhi
}

// greptimeExtraLivenessTimeout extends the liveness timeouts for nodes of the GreptimeDB protocol.
// They send a heartbeat every 5 s and must stay live for 15 s.
const greptimeExtraLivenessTimeout = 12 * time.Second

func extraLivenessTimeout(record *storagepb.NodeRecord) time.Duration {
	if record.GetLegacy() {
		return greptimeExtraLivenessTimeout
	}
	return 0
}
