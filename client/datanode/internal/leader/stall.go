package leader

import (
	"slices"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// StallTimeout is how long a follower may lag without progress before it leaves the in-sync
	// set.
	StallTimeout = 1500 * time.Millisecond
	// disconnectTimeout replaces it for a follower whose process has probably ended.
	disconnectTimeout = 300 * time.Millisecond
	// maxTransferTime is how long writes wait for a follower whose request keeps advancing.
	maxTransferTime = 2 * time.Minute
	// maxTransferRetries is how often a failed request may be repeated and still count as progress.
	maxTransferRetries = 1
	// ProbeInterval is how often one follower on each quiet node is probed, on at most maxProbes
	// nodes.
	ProbeInterval = time.Second
	maxProbes     = 100
)

// Tick advances the timers of the followers. It reports whether one of them has stalled while no
// change is pending. Reconcile must follow.
func (l *Leader) Tick(elapsed time.Duration, advice *metasrvpb.HealthAdvice) (stalled bool) {
	for _, f := range l.followers {
		f.silentFor += elapsed
		f.stableFor += elapsed
		if !f.idle() {
			f.stalledFor += elapsed
		}
		if !f.idle() && f.stalledFor > elapsed {
			l.out.Lagging = append(l.out.Lagging, f)
		}
		f.excluded = isExcluded(f.config, advice) && f.isDispensable(advice)
		stalled = stalled || f.hasStalled()
	}
	return stalled && l.pendingChange == nil
}

// Transfer notes that the request to f has advanced through the network. So f has not stalled, and
// the requests that wait for f get their time anew. That doesn't hold if f keeps refusing the
// request after it has arrived, as a follower with a full disk does.
func (f *Follower) Transfer(now time.Time) {
	if f.stalledFor <= maxTransferTime && f.failures <= maxTransferRetries {
		f.transferredFor = f.stalledFor
		f.transferredAt = now
	}
}

func isExcluded(r *metasrvpb.ReplicaConfig, advice *metasrvpb.HealthAdvice) bool {
	return slices.Contains(advice.GetExcludedNodeIds(), r.GetPeer().GetId()) || slices.Contains(advice.GetExcludedReplicaIds(), r.GetReplicaId())
}

// isDispensable reports whether all other followers are in sync, and are enough for writes. Several
// excluded followers are dispensable only if two copies remain. It is false for a learner, which
// must join to finish its procedure.
func (f *Follower) isDispensable(advice *metasrvpb.HealthAdvice) bool {
	remaining := uint32(1)
	needed := f.l.config.GetMinInSyncReplicas()
	for _, other := range f.l.followers {
		switch c := other.config; {
		case other == f || c.GetLearner():
		case isExcluded(c, advice):
			needed = max(needed, 2)
		case !other.inSync():
			return false
		default:
			remaining++
		}
	}
	return !f.config.GetLearner() && remaining >= needed
}

// hasStalled reports whether an in-sync follower has lagged for too long, or an eligible follower
// holds up writes that the minimum allows.
func (f *Follower) hasStalled() bool {
	if f.config.GetEligible() {
		return f.l.hasMinimum()
	}
	if !f.config.GetInSync() {
		return false
	}
	hopeless := f.excluded || f.nodeSilent && f.err != nil || f.isGone()
	return f.stalledFor-f.transferredFor > StallTimeout+f.l.gracePeriod || hopeless && !f.idle()
}

// isGone reports whether f is disconnected, while other followers have the whole log. Without them,
// the leader itself may be cut off.
func (f *Follower) isGone() bool {
	if !f.disconnected || f.stalledFor-f.transferredFor <= disconnectTimeout || !f.isDispensable(nil) {
		return false
	}
	return slices.ContainsFunc(f.l.followers, func(other *Follower) bool { return other.inSync() && other.idle() && other.err == nil })
}

// NodeProber finds restarts of other nodes, and then probes all followers there. Otherwise an idle
// region would miss that a follower has lost writes, and couldn't trust its new process when
// metasrv goes down. One round calls Collect for all leaders of a node, and then Probe for all.
type NodeProber struct {
	latest map[uint64]contact
	probed map[uint64]bool
}

// contact is the latest Ack of a node, for any region.
type contact struct {
	at          time.Time
	incarnation uint64
}

// NewNodeProber returns the prober for one round.
func NewNodeProber() NodeProber { return NodeProber{map[uint64]contact{}, map[uint64]bool{}} }

// Collect notes when the nodes of l's followers have last responded.
func (p NodeProber) Collect(l *Leader) {
	for _, f := range l.followers {
		if node := f.Peer().GetId(); f.ackedAt.After(p.latest[node].at) {
			p.latest[node] = contact{f.ackedAt, f.incarnation}
		}
	}
}

// Probe is an event for l. It probes the idle followers on nodes that are quiet or have restarted.
func (p NodeProber) Probe(l *Leader, now time.Time) {
	for _, f := range l.followers {
		node := f.Peer().GetId()
		latest := p.latest[node]
		f.nodeSilent = !latest.at.IsZero() && now.Sub(latest.at) > ProbeInterval+StallTimeout
		quiet := now.Sub(latest.at) > ProbeInterval/2 && !p.probed[node] && len(p.probed) < maxProbes
		if f.idle() && (quiet || f.incarnation != latest.incarnation) {
			p.probed[node] = true
			f.probe()
		}
	}
}
