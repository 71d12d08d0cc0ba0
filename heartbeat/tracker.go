package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/admission"
	"github.com/metasrv/metasrv/heartbeat/internal/liveness"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/internal/requests"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	"github.com/metasrv/metasrv/internal/nodehealth"
	"github.com/metasrv/metasrv/internal/statehash"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Tracker holds the latest reports and the leases of all nodes, on the metasrv leader. Each term
// starts with an empty Tracker. It is safe for concurrent use. Times passed to its methods must
// come from a monotonic clock.
//
// Tracker is a facade for the packages below heartbeat/internal.
type Tracker struct {
	term uint64

	// Each component may refer to the components above it. None refers to the Tracker.
	cfg        *timing.TermConfig
	pacer      *timing.Pacer
	pauses     *timing.PauseDetector
	liveness   *liveness.Detector
	records    *registry.RecordCache
	nodes      *nodes.Table
	reconciler *nodes.Reconciler
	addresses  *admission.AddressBook
	registrar  *admission.Registrar
	suspects   *nodehealth.Registry
	openings   nodehealth.BlockedOpenings
	refusals   admission.Refusals
	stops      stopList
	copyLimits requests.CopyLimitStore
	keySamples requests.KeySamples
	hashes     statehash.Registry
	hashStarts statehash.Starts
	storeTasks requests.StoreTasks
	warnings   warningSummary
}

// NewTracker returns an empty Tracker for a leadership term that began at now. The lease durations
// in cfg must reflect all commands committed before the term.
func NewTracker(cfg Config, term uint64, now time.Time) (*Tracker, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	t := &Tracker{term: term, cfg: timing.NewTermConfig(cfg, now), records: &registry.RecordCache{}}
	t.pacer = timing.NewPacer(t.cfg)
	t.pauses = timing.NewPauseDetector(t.pacer)
	t.liveness = liveness.NewDetector(t.cfg, t.pauses)
	t.nodes = nodes.NewTable(t.cfg, t.pauses, t.liveness)
	t.reconciler = nodes.NewReconciler(t.nodes, t.records)
	t.addresses = admission.NewAddressBook(t.cfg, t.nodes, t.records)
	t.registrar = admission.NewRegistrar(t.nodes, t.records)
	t.suspects = nodehealth.NewRegistry(now, func() time.Duration { return t.cfg.Get().Interval })
	t.warnings.byMessage = map[string]*repeatedWarning{}
	return t, nil
}

// SetCounters makes the tracker record its metrics in c, so that they accumulate across terms. It
// must be called before any other method.
func (t *Tracker) SetCounters(c *Counters) { t.nodes.Counters = c }

// Term returns the raft term for which the tracker was created.
func (t *Tracker) Term() uint64 { return t.term }

// Config returns the current configuration. While leases are extended, it has the longer lease and
// timeouts, and the longest interval that a node may be using.
func (t *Tracker) Config() Config { return t.cfg.Config() }

// SetLease sets the duration of all leases granted after it returns. longest is the maximum
// duration of any outstanding lease, and defaults to lease if it is 0. The wait for leases of
// previous metasrv leaders is not affected.
func (t *Tracker) SetLease(lease, longest time.Duration) {
	t.SetLeases(Config{Lease: lease, Longest: longest})
}

// SetLeases is like SetLease, but also sets the extended lease and its bound. It ignores the other
// fields of cfg. The durations must be committed.
func (t *Tracker) SetLeases(cfg Config) { t.cfg.SetLeases(cfg) }

// Pace reports whether the metasrv leader keeps up with the heartbeats, and how it slows them down.
func (t *Tracker) Pace() Pace { return t.pacer.Pace() }

// SetLeaderChangeTime sets how long the next metasrv leader may need to renew all leases. If that
// is more than half a lease, Pace asks for an extended lease even while this leader keeps up.
func (t *Tracker) SetLeaderChangeTime(d time.Duration) { t.pacer.SetLeaderChangeTime(d) }

// InheritedLeaseExpiry returns the time by which all leases granted by previous metasrv leaders
// have expired.
func (t *Tracker) InheritedLeaseExpiry() time.Time { return t.cfg.InheritedLeaseExpiry() }

// FirstReportDeadline returns the time by which every running node should have reported to this
// metasrv leader. By then, leases from previous leaders have also expired, unless they were longer
// than Config.Lease.
func (t *Tracker) FirstReportDeadline() time.Time { return t.cfg.FirstReportDeadline() }

// Tick feeds the pause detector, which treats a long gap between calls as a stall of this process.
// It also updates Pace. After the first call, it must be called every TickInterval.
func (t *Tracker) Tick() { t.TickWithReadDelay(0) }

// TickWithReadDelay is Tick for a server in which heartbeats currently wait for readDelay before
// they reach their Session.
func (t *Tracker) TickWithReadDelay(readDelay time.Duration) {
	now := time.Now()
	t.pacer.Tick(now, t.pauses.Tick(), readDelay)
	t.warnings.flush(now)
}

// NodesWithUnannouncedAddress returns the records of nodes whose addresses may not have been
// propagated to their regions yet. The records must not be modified.
func (t *Tracker) NodesWithUnannouncedAddress(v state.View) ([]*storagepb.NodeRecord, error) {
	return t.addresses.NodesWithUnannouncedAddress(v)
}

// SharedAddress returns an address that several live datanodes advertise, and two of these nodes.
// It returns "" if there is none. Registration rejects duplicate addresses, but concurrent
// registrations can slip through.
func (t *Tracker) SharedAddress(v state.View, now time.Time) (addr string, nodes []metasrv.NodeID) {
	return t.addresses.SharedAddress(v, now)
}

// WrongAddresses returns the datanodes whose addresses were recently reported to reach a different
// node, sorted by id.
func (t *Tracker) WrongAddresses(v state.View, now time.Time) (reports []WrongAddress) {
	return t.addresses.WrongAddresses(v, now)
}

// IsNodeQuotaHalfUsed reports whether the registrations have reached half of MaxNodes or
// MaxNodeBytes.
func (t *Tracker) IsNodeQuotaHalfUsed(v state.View, now time.Time) bool {
	return t.registrar.IsNodeQuotaHalfUsed(v, now)
}

// ExpiredRegistrations returns the nodes whose registrations can be garbage-collected, because they
// have sent no heartbeat for the given duration in this term. The result fits into one ForgetNodes
// command. exclude must return true for nodes that have replicas or are about to get some.
func (t *Tracker) ExpiredRegistrations(v state.View, now time.Time, silence time.Duration, exclude func(metasrv.NodeID) bool) ([]*storagepb.SilentNode, error) {
	return t.registrar.ExpiredRegistrations(v, now, silence, exclude)
}

// BlockSilentNodes rejects new streams from the given nodes until Tracker.UnblockNodes is called.
// It skips nodes that have become active again, and returns the blocked nodes. This keeps a node
// from reconnecting and getting replicas while its registration is being deleted.
func (t *Tracker) BlockSilentNodes(nodes []*storagepb.SilentNode, now time.Time, silence time.Duration) []*storagepb.SilentNode {
	return t.registrar.BlockSilentNodes(nodes, now, silence)
}

// UnblockNodes undoes Tracker.BlockSilentNodes, so that the given nodes can connect again. The
// ForgetNodes command for them must already be applied on this member.
func (t *Tracker) UnblockNodes(nodes []*storagepb.SilentNode) { t.registrar.UnblockNodes(nodes) }

// Forget discards the in-memory state of the given nodes, except those still registered in v.
func (t *Tracker) Forget(v state.View, nodes []*storagepb.SilentNode) { t.registrar.Forget(v, nodes) }

// SetCopyRateLimits sets how many bytes per second each node may send to fill new replicas. The
// second argument is the default for nodes not in byNode, and 0 means unlimited. The limits replace
// all earlier ones, and are sent with the next heartbeat response. byNode is copied.
func (t *Tracker) SetCopyRateLimits(byNode map[metasrv.NodeID]uint64, others uint64) {
	t.copyLimits.SetCopyRateLimits(byNode, others)
}

// CopyLimit returns the node's bandwidth limit for copying replicas, in bytes per second, or 0 if
// it is unlimited.
func (t *Tracker) CopyLimit(node metasrv.NodeID) uint64 { return t.copyLimits.CopyLimit(node) }
