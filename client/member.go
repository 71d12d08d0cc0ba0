package client

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// members tracks the addresses that calls can use: the configured endpoints, the discovered
// members, and the metasrv leader. It never drops a configured endpoint.
type members struct {
	logger     *slog.Logger
	minBackoff time.Duration
	maxBackoff time.Duration
	// onAllFailed is called when a call has asked every member without success.
	onAllFailed func()

	endpoints []string // configured; never changed

	mu      sync.Mutex
	learned []string // addresses from ListMembers that are not endpoints
	// ids maps each address in the cluster's member list to the ids of the members that advertise
	// it.
	ids         map[string][]string
	listVersion listVersion // version of the discovered member list
	leader      string      // empty if unknown
	// hint is the last leader address from a redirect that shouldFollowRedirect rejected.
	hint string
	// lastResponder is the member that responded last.
	lastResponder string
	cursor        int // round-robin index into endpoints followed by discovered
	// health tracks the reachability of each address.
	health map[string]addrHealth
}

// listVersion orders ListMembers responses, so that an old member list never replaces a newer one.
type listVersion struct{ configuration, revision uint64 }

// addrHealth records the outcome of past attempts to reach one address.
type addrHealth struct {
	// responded is true if the last attempt got a response, and everResponded if any attempt did. A
	// discovered address may never respond, for example if it is internal to a container network.
	responded, everResponded bool
	// avoidUntil deprioritizes the address until this time, after a failure.
	avoidUntil time.Time
	// foreignUntil deprioritizes the address until this time, after another cluster responded
	// there.
	foreignUntil time.Time
}

// firstTarget selects the member that a call asks first.
type firstTarget int

const (
	firstLeader firstTarget = iota
	firstRoundRobin
	firstNearest
)

const (
	// avoidTime is how long an address is deprioritized after a failure.
	avoidTime = 2 * time.Second
	// foreignTime is how long an address is deprioritized after another cluster responded there.
	foreignTime = time.Minute
)

// Ranks of addresses. A call asks addresses with a lower rank first.
const (
	rankReachable = iota
	rankAvoided
	rankForeign
	// rankUnverified is the rank of discovered addresses that are untried or didn't respond last
	// time. Calls use them only as a last resort. The client probes them in the background.
	rankUnverified
	ranks
)

func newMembers(cfg Config) *members {
	return &members{
		logger:      cfg.Logger,
		minBackoff:  cfg.MinBackoff,
		maxBackoff:  cfg.MaxBackoff,
		onAllFailed: func() {},
		endpoints:   cfg.Endpoints,
		health:      map[string]addrHealth{},
	}
}

// rankLocked returns the rank of the i-th address, counting m.endpoints first and then
// m.discovered.
func (m *members) rankLocked(i int, now time.Time) int {
	c, known := m.health[m.addrLocked(i)]
	configured := i < len(m.endpoints)
	switch {
	case !known && configured:
		return rankReachable
	case now.Before(c.foreignUntil):
		return rankForeign
	case !configured && !c.responded:
		return rankUnverified
	case now.Before(c.avoidUntil):
		return rankAvoided
	}
	return rankReachable
}

func (m *members) addrLocked(i int) string {
	if i < len(m.endpoints) {
		return m.endpoints[i]
	}
	return m.learned[i-len(m.endpoints)]
}

// pick returns the best-ranked address that is not in asked, or "" if there is none. It advances
// the round-robin cursor. It considers addresses of rankUnverified only if unverified is true.
func (m *members) pick(asked []string, unverified bool) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.pickLocked(asked, unverified)
}

func (m *members) pickLocked(asked []string, unverified bool) string {
	i, addr := m.bestLocked(asked, unverified)
	if addr != "" {
		m.cursor = i + 1
	}
	return addr
}

// best returns the same member as pick, but does not advance the round-robin cursor.
func (m *members) best(asked []string, unverified bool) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, addr := m.bestLocked(asked, unverified)
	return addr
}

func (m *members) bestLocked(asked []string, unverified bool) (index int, addr string) {
	now, all := time.Now(), len(m.endpoints)+len(m.learned)
	best, at := ranks, 0
	if !unverified {
		best = rankUnverified
	}
	for n := range all {
		i := (m.cursor + n) % all
		if rank := m.rankLocked(i, now); rank < best && !slices.Contains(asked, m.addrLocked(i)) {
			best, at = rank, i
		}
	}
	if best == ranks || !unverified && best == rankUnverified {
		return 0, ""
	}
	return at, m.addrLocked(at)
}

// rotate returns the next member in round-robin order, skipping except. If there is no other
// member, it returns except.
func (m *members) rotate(not string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.rotateLocked(not)
}

func (m *members) rotateLocked(not string) string {
	if addr := m.pickLocked([]string{not}, true); addr != "" {
		return addr
	}
	return not
}

// leaderOrNext returns the metasrv leader. If the leader is unknown, it returns the next member in
// round-robin order.
func (m *members) leaderOrNext() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.leader != "" {
		return m.leader
	}
	return m.rotateLocked("")
}

// nearest returns the first endpoint that has not failed recently. If there is none, it returns the
// next member in round-robin order.
func (m *members) nearest() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	for i, addr := range m.endpoints {
		if m.rankLocked(i, now) == rankReachable {
			return addr
		}
	}
	return m.rotateLocked("")
}

// markResponded records a response from addr. It reports whether this is the client's first
// response from any member.
func (m *members) markResponded(addr string) (first bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	first, m.lastResponder = m.lastResponder == "", addr
	if now := (addrHealth{responded: true, everResponded: true}); m.health[addr] != now {
		m.health[addr] = now
	}
	return first
}

// failed records that the member at addr could not serve a call. silent means that it did not
// respond at all.
func (m *members) failed(addr string, silent bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.health[addr]
	c.responded, c.everResponded, c.avoidUntil = !silent, c.everResponded || !silent, time.Now().Add(avoidTime)
	m.health[addr] = c
}

// markForeign records that another cluster responded at addr.
func (m *members) markForeign(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.health[addr] = addrHealth{foreignUntil: time.Now().Add(foreignTime)}
}

// allForeign reports whether another cluster responds at every configured endpoint.
func (m *members) allForeign() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	return !slices.ContainsFunc(m.endpoints, func(addr string) bool { return !now.Before(m.health[addr].foreignUntil) })
}

// reachable reports whether a call should follow a redirect to addr. It returns false if addr is
// not a configured endpoint, was tried, and has never responded. The same member may be reachable
// at another address.
func (m *members) reachable(addr string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	c, tried := m.health[addr]
	if !tried || c.everResponded || m.isConfigured(addr) {
		return true
	}
	m.hint = addr
	return false
}

// unverified returns the discovered addresses that need a probe, because they are not known to
// respond.
func (m *members) unverified() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var addrs []string
	now := time.Now()
	for i := range m.learned {
		if m.rankLocked(len(m.endpoints)+i, now) == rankUnverified {
			addrs = append(addrs, m.learned[i])
		}
	}
	if m.hint != "" && !m.health[m.hint].responded && !slices.Contains(addrs, m.hint) {
		addrs = append(addrs, m.hint)
	}
	return addrs
}

// lastResponded returns the member that responded last, or an empty string before the first
// response.
func (m *members) lastResponded() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lastResponder
}

// knownLeader returns the address of the metasrv leader, or an empty string if it is unknown.
func (m *members) knownLeader() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leader
}

// setLeader records that addr is the metasrv leader.
func (m *members) setLeader(addr string) {
	m.mu.Lock()
	changed := m.leader != addr
	m.leader = addr
	m.mu.Unlock()
	if changed {
		m.logger.Debug("metasrv leader found", "member", addr)
	}
}

// forgetLeader records that addr is not the metasrv leader, or can't be reached.
func (m *members) forgetLeader(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.leader == addr {
		m.leader = ""
	}
}

// learn replaces the discovered members with listed, unless the current list is newer.
func (m *members) learn(listed []*metasrvpb.Member, now listVersion) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now.configuration < m.listVersion.configuration || now.revision < m.listVersion.revision {
		return
	}
	m.listVersion, m.learned, m.ids = now, nil, map[string][]string{}
	for _, member := range listed {
		addr := member.GetGrpcAddr()
		m.ids[addr] = append(m.ids[addr], member.GetId())
		if addr != "" && !m.isConfigured(addr) && !slices.Contains(m.learned, addr) {
			m.learned = append(m.learned, addr)
		}
	}
	for addr := range m.health {
		if !m.isKnownLocked(addr) && addr != m.hint {
			delete(m.health, addr)
		}
	}
}

// resetListVersion makes the client accept the next member list regardless of its version. Versions
// can go backwards when the cluster is restored or recovered.
func (m *members) resetListVersion() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.listVersion = listVersion{}
}

// isConfigured reports whether addr is a configured endpoint.
func (m *members) isConfigured(addr string) bool { return slices.Contains(m.endpoints, addr) }

// isKnown reports whether addr is a configured endpoint, a discovered member or the metasrv leader.
func (m *members) isKnown(addr string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.isKnownLocked(addr)
}

func (m *members) isKnownLocked(addr string) bool {
	return addr == m.leader || m.isConfigured(addr) || slices.Contains(m.learned, addr)
}
