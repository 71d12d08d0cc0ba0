package client

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// memberTracker tracks the addresses that calls can use: the configured endpoints, the discovered
// members, and the metasrv leader. It never drops a configured endpoint.
type memberTracker struct {
	logger     *slog.Logger
	minBackoff time.Duration
	maxBackoff time.Duration
	// requestRefresh triggers a refresh of the member list. It is called when a call has failed at
	// every member, or has succeeded only after retries.
	requestRefresh func()

	endpoints []string // configured; never changed

	mu         sync.Mutex
	discovered []string // addresses from ListMembers that are not endpoints
	// idsByAddr maps each address in the cluster's member list to the ids of the members that
	// advertise it.
	idsByAddr   map[string][]string
	listVersion memberListVersion // version of the discovered member list
	leader      string            // empty if unknown
	// skippedRedirect is the last leader address from a redirect that shouldFollowRedirect
	// rejected.
	skippedRedirect string
	// lastResponder is the member that responded last.
	lastResponder string
	cursor        int // round-robin index into endpoints followed by discovered
	// health tracks the reachability of each address.
	health map[string]addrHealth
	// probing has the addresses whose probes are running, and probeResponded is closed at the first
	// response to these probes.
	probing        map[string]bool
	probeResponded chan struct{}
}

// memberListVersion orders ListMembers responses, so that an old member list never replaces a newer
// one.
type memberListVersion struct{ configuration, revision uint64 }

// addrHealth records the outcome of past attempts to reach one address.
type addrHealth struct {
	// responded is true if the last attempt got a response, and everResponded if any attempt did. A
	// discovered address may never respond, for example if it is internal to a container network.
	responded, everResponded bool
	// member is the id of the member that responded last, or empty.
	member string
	// avoidUntil deprioritizes the address until this time, after a failure.
	avoidUntil time.Time
	// foreignUntil deprioritizes the address until this time, after another cluster responded
	// there.
	foreignUntil time.Time
}

// routingPolicy selects the member that a call asks first.
type routingPolicy int

const (
	targetLeader routingPolicy = iota
	targetRoundRobin
	targetNearest
)

const (
	// failurePenalty is how long an address is deprioritized after a failure.
	failurePenalty = 2 * time.Second
	// foreignClusterPenalty is how long an address is deprioritized after another cluster responded
	// there.
	foreignClusterPenalty = time.Minute
)

// Ranks of addresses. A call asks addresses with a lower rank first.
const (
	rankReachable = iota
	rankRecentlyFailed
	// rankProbing is the rank of addresses that have not responded since another member was silent.
	rankProbing
	rankForeignCluster
	// rankUnverified is the rank of discovered addresses that are untried or didn't respond last
	// time. Calls use them only as a last resort. The client probes them in the background.
	rankUnverified
	numRanks
)

func newMemberTracker(cfg Config) *memberTracker {
	return &memberTracker{
		logger:         cfg.Logger,
		minBackoff:     cfg.MinBackoff,
		maxBackoff:     cfg.MaxBackoff,
		requestRefresh: func() {},
		endpoints:      cfg.Endpoints,
		health:         map[string]addrHealth{},
		probing:        map[string]bool{},
	}
}

// rankLocked returns the rank of the i-th address, counting m.endpoints first and then
// m.discovered.
func (m *memberTracker) rankLocked(i int, now time.Time) int {
	c, known := m.health[m.addrLocked(i)]
	configured := i < len(m.endpoints)
	switch {
	case m.probing[m.addrLocked(i)]:
		return rankProbing
	case !known && configured:
		return rankReachable
	case now.Before(c.foreignUntil):
		return rankForeignCluster
	case !configured && !c.responded:
		return rankUnverified
	case now.Before(c.avoidUntil):
		return rankRecentlyFailed
	}
	return rankReachable
}

// allAddrs returns the endpoints and the discovered addresses.
func (m *memberTracker) allAddrs() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Concat(m.endpoints, m.discovered)
}

func (m *memberTracker) addrLocked(i int) string {
	if i < len(m.endpoints) {
		return m.endpoints[i]
	}
	return m.discovered[i-len(m.endpoints)]
}

// pickAddr returns the best-ranked address, excluding those already asked, or "" if there is none.
// It advances the round-robin cursor. It considers addresses of rankUnverified only if unverified
// is true.
func (m *memberTracker) pickAddr(asked []string, unverified bool) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.pickAddrLocked(asked, unverified)
}

func (m *memberTracker) pickAddrLocked(asked []string, unverified bool) string {
	i, addr := m.peekAddrLocked(asked, unverified)
	if addr != "" {
		m.cursor = i + 1
	}
	return addr
}

// peekAddr returns the same member as pickAddr, but does not advance the round-robin cursor.
func (m *memberTracker) peekAddr(asked []string, unverified bool) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, addr := m.peekAddrLocked(asked, unverified)
	return addr
}

func (m *memberTracker) peekAddrLocked(asked []string, unverified bool) (index int, addr string) {
	now, all := time.Now(), len(m.endpoints)+len(m.discovered)
	best, at := numRanks, 0
	if !unverified {
		best = rankUnverified
	}
	for n := range all {
		i := (m.cursor + n) % all
		if rank := m.rankLocked(i, now); rank < best && !slices.Contains(asked, m.addrLocked(i)) {
			best, at = rank, i
		}
	}
	if best == numRanks || !unverified && best == rankUnverified {
		return 0, ""
	}
	return at, m.addrLocked(at)
}

// nextAddrExcept returns the next member in round-robin order, skipping the given address unless
// there is no other member.
func (m *memberTracker) nextAddrExcept(except string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.nextAddrExceptLocked(except)
}

func (m *memberTracker) nextAddrExceptLocked(except string) string {
	if addr := m.pickAddrLocked([]string{except}, true); addr != "" {
		return addr
	}
	return except
}

// leaderOrNextAddr returns the metasrv leader. If the leader is unknown, it returns the next member
// in round-robin order.
func (m *memberTracker) leaderOrNextAddr() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.leader != "" {
		return m.leader
	}
	return m.nextAddrExceptLocked("")
}

// nearestAddr returns the first endpoint that has not failed recently. If there is none, it returns
// the next member in round-robin order.
func (m *memberTracker) nearestAddr() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	for i, addr := range m.endpoints {
		if m.rankLocked(i, now) == rankReachable {
			return addr
		}
	}
	return m.nextAddrExceptLocked("")
}

// markResponded records a response from the member with the given id at addr.
func (m *memberTracker) markResponded(addr, id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastResponder = addr
	if now := (addrHealth{responded: true, everResponded: true, member: id}); m.health[addr] != now {
		m.health[addr] = now
	}
}

// responderAt returns the id of the member that responded last at addr, or an empty string.
func (m *memberTracker) responderAt(addr string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.health[addr].member
}

// markFailed records that the member at addr could not serve a call. silent means that it did not
// respond at all.
func (m *memberTracker) markFailed(addr string, silent bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.health[addr]
	c.responded, c.everResponded, c.avoidUntil = !silent, c.everResponded || !silent, time.Now().Add(failurePenalty)
	m.health[addr] = c
}

// markForeignCluster records that another cluster responded at addr.
func (m *memberTracker) markForeignCluster(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.health[addr] = addrHealth{foreignUntil: time.Now().Add(foreignClusterPenalty)}
}

// allEndpointsInForeignCluster reports whether another cluster responds at every configured
// endpoint.
func (m *memberTracker) allEndpointsInForeignCluster() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	return !slices.ContainsFunc(m.endpoints, func(addr string) bool { return !now.Before(m.health[addr].foreignUntil) })
}

// shouldFollowRedirect reports whether a call should follow a redirect to addr. It returns false if
// every attempt to reach addr has failed, unless addr is a configured endpoint. The call then tries
// other addresses, one of which may lead to the same member.
func (m *memberTracker) shouldFollowRedirect(addr string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	c, tried := m.health[addr]
	if !tried || c.everResponded || m.isConfigured(addr) {
		return true
	}
	m.skippedRedirect = addr
	return false
}

// unverifiedAddrs returns the discovered addresses that need a probe, because they are not known to
// respond.
func (m *memberTracker) unverifiedAddrs() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var addrs []string
	now := time.Now()
	for i := range m.discovered {
		if m.rankLocked(len(m.endpoints)+i, now) == rankUnverified {
			addrs = append(addrs, m.discovered[i])
		}
	}
	if m.skippedRedirect != "" && !m.health[m.skippedRedirect].responded && !slices.Contains(addrs, m.skippedRedirect) {
		addrs = append(addrs, m.skippedRedirect)
	}
	return addrs
}

// lastResponderAddr returns the member that responded last, or an empty string before the first
// response.
func (m *memberTracker) lastResponderAddr() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lastResponder
}

// knownLeader returns the address of the metasrv leader, or an empty string if it is unknown.
func (m *memberTracker) knownLeader() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leader
}

// setLeader records that addr is the metasrv leader.
func (m *memberTracker) setLeader(addr string) {
	m.mu.Lock()
	changed := m.leader != addr
	m.leader = addr
	m.mu.Unlock()
	if changed {
		m.logger.Debug("metasrv leader found", "member", addr)
	}
}

// forgetLeader records that addr is not the metasrv leader, or can't be reached.
func (m *memberTracker) forgetLeader(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.leader == addr {
		m.leader = ""
	}
}

// setDiscoveredMembers replaces the discovered members with the given list, unless the current list
// is newer.
func (m *memberTracker) setDiscoveredMembers(listed []*metasrvpb.Member, now memberListVersion) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now.configuration < m.listVersion.configuration || now.revision < m.listVersion.revision {
		return
	}
	m.listVersion, m.discovered, m.idsByAddr = now, nil, map[string][]string{}
	for _, member := range listed {
		addr := member.GetGrpcAddr()
		m.idsByAddr[addr] = append(m.idsByAddr[addr], member.GetId())
		if addr != "" && !m.isConfigured(addr) && !slices.Contains(m.discovered, addr) {
			m.discovered = append(m.discovered, addr)
		}
	}
	maps.DeleteFunc(m.health, func(addr string, _ addrHealth) bool {
		return !m.isKnownLocked(addr) && addr != m.skippedRedirect
	})
}

// resetListVersion makes the client accept the next member list regardless of its version. Versions
// can go backwards when the cluster is restored or recovered.
func (m *memberTracker) resetListVersion() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.listVersion = memberListVersion{}
}

// isConfigured reports whether addr is a configured endpoint.
func (m *memberTracker) isConfigured(addr string) bool { return slices.Contains(m.endpoints, addr) }

// isKnown reports whether addr is a configured endpoint, a discovered member or the metasrv leader.
func (m *memberTracker) isKnown(addr string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.isKnownLocked(addr)
}

func (m *memberTracker) isKnownLocked(addr string) bool {
	return addr == m.leader || m.isConfigured(addr) || slices.Contains(m.discovered, addr)
}
