package heartbeat

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/phi"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Tracker has the latest reports of all nodes, as the metasrv leader of one term received them. It
// is empty at the start of each term, and safe for concurrent use. Its methods take the time from
// the caller, who must use a monotonic clock.
type Tracker struct {
	// cfg is the configuration at the beginning of the term. present is the configuration now. They
	// differ only in the lengths of leases.
	cfg     Config
	present atomic.Pointer[Config]
	term    uint64
	started time.Time

	mu    sync.RWMutex // guards the map, but not its values
	nodes map[metasrv.NodeID]*heard

	records  recordCache
	room     room
	counters *Counters

	attention      attention
	wrongAddresses wrongAddresses
	copyLimits     atomic.Pointer[copyLimits] // nil before LimitCopies

	// newcomers has a channel for each node, used as a lock. The new process that holds it may
	// replace the node's previous process. See Session.queue.
	newcomers sync.Map
	// addresses has the open *stream of a datanode for each address: see awaitAddress.
	addresses sync.Map
	// barred has the nodes that are being forgotten: see Bar.
	barred sync.Map

	askMu sync.Mutex
	askAt time.Time // the earliest time at which mayAsk allows the next full report
}

// heard is what the metasrv leader knows about one node in this term.
type heard struct {
	mu sync.Mutex

	// dropped says that Forget has taken this value out of the tracker. Nobody may connect to it.
	dropped     bool
	incarnation metasrv.Incarnation
	frontend    bool      // it serves no region
	stream      *stream   // the last one opened, nil if it was closed
	connected   time.Time // when the last stream was opened
	lastBeat    time.Time
	beaten      bool
	// leasable is the arrival of the last heartbeat that could get a lease. Heartbeats without a
	// valid report don't count, so a node whose reports fail is treated as silent.
	leasable   time.Time
	lastReport time.Time
	periodEnd  uint64
	period     time.Duration
	stat       *metasrvpb.NodeStat
	rates      Rates
	reads      float64 // rate of read units with the compute units included
	readLoad   readLoad
	served     served // since the last call of TakeNodeUnits
	reports    reports
	// samples has the replicas in the last call of SampleRegions, sorted. sampled is the time of
	// the node's last report before it.
	samples []sample
	sampled time.Time
	// found is the index of the last report that Region returned.
	found     int
	anomalies Anomalies
	screen    screen
	group     groupSide
	inventory inventory
	inability inability
	unreached time.Time // when a caller last said that it could not reach the node
	// unfit has the replicas that failed to lead, and the times until which they are not elected.
	unfit  map[metasrv.ReplicaID]unfitness
	grants grants
	// history has the arrivals of scheduled heartbeats. noted is the last of them.
	history phi.History
	noted   time.Time

	accord
}

// stream identifies one open stream.
type stream struct {
	id          metasrv.NodeID
	incarnation metasrv.Incarnation
	legacy      bool
	node        *heard
	sequence    uint64        // of the last heartbeat, guarded by node.mu
	replaced    chan struct{} // closed when another stream replaces this one
	wake        chan struct{} // has a token when there is something to compare
}

// NewTracker returns an empty tracker for a term in which this member leads since now. The lengths
// of leases in cfg must come from a state that has everything committed before the term.
func NewTracker(cfg Config, term uint64, now time.Time) (*Tracker, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	t := &Tracker{cfg: cfg, term: term, started: now, nodes: map[metasrv.NodeID]*heard{}, counters: &Counters{}, attention: attention{since: now}}
	t.present.Store(&cfg)
	return t, nil
}

// Term returns the term of the tracker.
func (t *Tracker) Term() uint64 { return t.term }

// Config returns the present configuration.
func (t *Tracker) Config() Config { return *t.present.Load() }

// Region returns the latest report of a node about a replica, and whether there is one.
func (t *Tracker) Region(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) (RegionReport, bool) {
	h := t.get(node)
	if h == nil {
		return RegionReport{}, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	// Lists ask for the replicas of a node in order, so try the next report first.
	if next := h.found + 1; next < len(h.reports) && h.reports[next].Region == region && h.reports[next].Replica == replica {
		h.found = next
		return h.reports[next], true
	}
	i := h.reports.find(region, replica)
	if i < 0 {
		return RegionReport{}, false
	}
	h.found = i
	return h.reports[i], true
}

// AppendRegions appends the latest reports of a node to dst, sorted by region, and returns the
// result.
func (t *Tracker) AppendRegions(dst []RegionReport, node metasrv.NodeID) []RegionReport {
	h := t.get(node)
	if h == nil {
		return dst
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return append(dst, h.reports...)
}

// Anomalies returns the sums over all nodes.
func (t *Tracker) Anomalies() Anomalies {
	t.mu.RLock()
	defer t.mu.RUnlock()
	var sum Anomalies
	for _, h := range t.nodes {
		h.mu.Lock()
		sum.add(h.anomalies)
		h.mu.Unlock()
	}
	return sum
}

func (t *Tracker) get(id metasrv.NodeID) *heard {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.nodes[id]
}

func (t *Tracker) getOrAdd(id metasrv.NodeID) *heard {
	if h := t.get(id); h != nil {
		return h
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.nodes[id]
	if h == nil {
		h = t.unheard()
		t.nodes[id] = h
	}
	return h
}

// lock is like getOrAdd. It returns the value with its mutex held, and never one that Forget drops.
func (t *Tracker) lock(id metasrv.NodeID) *heard {
	for {
		h := t.getOrAdd(id)
		h.mu.Lock()
		if !h.dropped {
			return h
		}
		h.mu.Unlock()
	}
}

// unheard returns the initial value for a node that wasn't heard.
func (t *Tracker) unheard() *heard {
	return &heard{grants: grantsUntil(t.PredecessorsEnd()), inventory: inventory{inherited: t.PredecessorsEnd()}}
}

// holds reports whether the present process of a node has an open stream and is live.
func (t *Tracker) holds(id metasrv.NodeID, now time.Time) bool {
	h := t.get(id)
	if h == nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stream != nil && h.beaten &&
		t.stateOf(true, t.silence(h.lastBeat, now)) == metasrvpb.NodeState_NODE_STATE_LIVE
}

// replicas returns the number of replicas in the latest reports of a node.
func (t *Tracker) replicas(id metasrv.NodeID) int {
	h := t.get(id)
	if h == nil {
		return 0
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.reports)
}

// connect makes a new stream the present one of its node. It returns ErrStaleIncarnation if a later
// process of the node has connected.
func (t *Tracker) connect(id metasrv.NodeID, incarnation metasrv.Incarnation, legacy bool) (*stream, error) {
	h := t.lock(id)
	defer h.mu.Unlock()
	if incarnation < h.incarnation {
		return nil, errStale(id, incarnation, h.incarnation)
	}
	if _, is := t.barred.Load(id); is {
		return nil, metasrv.ErrNotReady.With("node %d is being forgotten, because it was silent for a long time", id)
	}
	if h.stream != nil {
		close(h.stream.replaced)
	}
	if incarnation > h.incarnation {
		// Reports of another process say nothing about this one.
		h.incarnation = incarnation
		h.lastReport, h.periodEnd, h.period = time.Time{}, 0, 0
		h.stat, h.rates = nil, Rates{}
		h.history.Forget()
		h.group.forget()
		h.forgetReports()
	}
	h.grants.begin()
	h.stream = &stream{
		id: id, incarnation: incarnation, legacy: legacy, node: h,
		replaced: make(chan struct{}), wake: make(chan struct{}, 1),
	}
	return h.stream, nil
}

// disconnect removes a stream that ended.
func (t *Tracker) disconnect(s *stream) {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	if s.node.stream == s {
		s.node.stream = nil
	}
}

// forgetReports removes the reports of the node's previous process, and marks their tables to be
// compared. h.mu is held.
func (h *heard) forgetReports() {
	for _, r := range h.reports {
		h.addDirty(r.Region.Table())
	}
	h.forgetAbsences() // they count from the first heartbeat of the new process
	h.remember()
	h.inventory = inventory{inherited: h.inventory.inherited}
	h.inability.refused = time.Time{}
	h.reports, h.digest, h.everything, h.presumed, h.refusals = nil, 0, true, false, nil
}

// forgetAbsences makes all absences begin with the next comparison. h.mu is held.
func (h *heard) forgetAbsences() {
	for _, d := range h.differences {
		for i := range d.absent {
			d.absent[i].since = time.Time{}
		}
	}
}

// counts returns nil if a stream is the present one of its node, and otherwise ErrStreamReplaced or
// ErrStaleIncarnation. h.mu is held.
func (h *heard) counts(s *stream) error {
	switch {
	case s.incarnation < h.incarnation:
		return errStale(s.id, s.incarnation, h.incarnation)
	case h.stream != s:
		return metasrv.ErrStreamReplaced.With("node %d has opened a newer stream", s.id)
	}
	return nil
}

func errStale(id metasrv.NodeID, incarnation, present metasrv.Incarnation) error {
	return metasrv.ErrStaleIncarnation.With("incarnation %d of node %d has ended, because another process has registered as incarnation %d",
		incarnation, id, present)
}
