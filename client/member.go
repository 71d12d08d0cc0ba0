package client

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// members tracks the addresses that calls can use: the configured endpoints, the members that the
// cluster has named, and the metasrv leader. It never forgets the configured endpoints.
type members struct {
	logger     *slog.Logger
	minBackoff time.Duration
	maxBackoff time.Duration
	// searching is called when a call has asked every member without success.
	searching func()

	endpoints []string // configured; never changed

	mu      sync.Mutex
	learned []string // other members, as named by the cluster
	// ids has the members that the cluster has named, by their address.
	ids    map[string][]string
	named  listing // version of the list in learned
	leader string  // empty if unknown
	// hint is the last address of a metasrv leader that was not followed. See reachable.
	hint string
	// heard is the member that answered last.
	heard string
	turn  int // index of the next member to ask, in endpoints and then learned
	// contacts has the results of earlier attempts, by address.
	contacts map[string]contact
}

// listing is the version of a list of members.
type listing struct{ configuration, revision uint64 }

// contact has the results of earlier attempts to use an address.
type contact struct {
	// answered is true if the last attempt got an answer. proven is true if any attempt did. This
	// client may be unable to reach a learned address, such as the address of a container.
	answered, proven bool
	// avoidUntil is when the address stops ranking lower because it failed.
	avoidUntil time.Time
	// foreignUntil is when the address stops ranking lower because another cluster uses it.
	foreignUntil time.Time
}

// first selects the member that a call asks first.
type first int

const (
	firstLeader first = iota
	firstInTurn
	firstNearest
)

const (
	// avoidTime is how long an address ranks lower after a failure.
	avoidTime = 2 * time.Second
	// foreignTime is how long an address ranks lower after another cluster answered there.
	foreignTime = time.Minute
)

// Ranks of addresses. A call asks addresses with a lower rank first.
const (
	rankReachable = iota
	rankAvoided
	rankForeign
	// rankDoubtful is the rank of learned addresses that have never answered, or did not answer the
	// last time. A call asks them only if no other member answers. Meanwhile the client tests them
	// in the background.
	rankDoubtful
	ranks
)

func newMembers(cfg Config) *members {
	return &members{
		logger:     cfg.Logger,
		minBackoff: cfg.MinBackoff,
		maxBackoff: cfg.MaxBackoff,
		searching:  func() {},
		endpoints:  cfg.Endpoints,
		contacts:   map[string]contact{},
	}
}

// rankLocked returns the rank of an address. The index i counts endpoints first, then learned.
func (m *members) rankLocked(i int, now time.Time) int {
	c, known := m.contacts[m.addrLocked(i)]
	configured := i < len(m.endpoints)
	switch {
	case !known && configured:
		return rankReachable
	case now.Before(c.foreignUntil):
		return rankForeign
	case !configured && !c.answered:
		return rankDoubtful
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

// pick returns the member with the best rank that is not in asked, and advances the turn. It
// returns an empty string if there is none. It includes members of rankDoubtful only if doubtful is
// set.
func (m *members) pick(asked []string, doubtful bool) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.pickLocked(asked, doubtful)
}

func (m *members) pickLocked(asked []string, doubtful bool) string {
	i, addr := m.bestLocked(asked, doubtful)
	if addr != "" {
		m.turn = i + 1
	}
	return addr
}

// best returns the same member as pick, but does not advance the turn.
func (m *members) best(asked []string, doubtful bool) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, addr := m.bestLocked(asked, doubtful)
	return addr
}

func (m *members) bestLocked(asked []string, doubtful bool) (index int, addr string) {
	now, all := time.Now(), len(m.endpoints)+len(m.learned)
	best, at := ranks, 0
	if !doubtful {
		best = rankDoubtful
	}
	for n := range all {
		i := (m.turn + n) % all
		if rank := m.rankLocked(i, now); rank < best && !slices.Contains(asked, m.addrLocked(i)) {
			best, at = rank, i
		}
	}
	if best == ranks || !doubtful && best == rankDoubtful {
		return 0, ""
	}
	return at, m.addrLocked(at)
}

// rotate returns the next member in turn whose address is not the given one. If there is no other
// member, it returns the given address.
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
// turn.
func (m *members) leaderOrNext() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.leader != "" {
		return m.leader
	}
	return m.rotateLocked("")
}

// nearest returns the first endpoint that has not failed recently. If there is none, it returns the
// next member in turn.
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

// answered records that a member of the cluster answered at addr. It reports whether this is the
// first answer of the cluster.
func (m *members) answered(addr string) (first bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	first, m.heard = m.heard == "", addr
	if now := (contact{answered: true, proven: true}); m.contacts[addr] != now {
		m.contacts[addr] = now
	}
	return first
}

// failed records that a member could not serve a call. silent means that it did not answer at all.
func (m *members) failed(addr string, silent bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.contacts[addr]
	c.answered, c.proven, c.avoidUntil = !silent, c.proven || !silent, time.Now().Add(avoidTime)
	m.contacts[addr] = c
}

// markForeign records that another cluster answered at addr.
func (m *members) markForeign(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.contacts[addr] = contact{foreignUntil: time.Now().Add(foreignTime)}
}

// allForeign reports whether another cluster answers at every configured endpoint.
func (m *members) allForeign() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	return !slices.ContainsFunc(m.endpoints, func(addr string) bool { return !now.Before(m.contacts[addr].foreignUntil) })
}

// reachable reports whether a call should follow a redirect to addr. It should not if earlier
// attempts at addr never got an answer. The client may reach the same member at another address.
func (m *members) reachable(addr string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	c, tried := m.contacts[addr]
	if !tried || c.proven || m.isConfigured(addr) {
		return true
	}
	m.hint = addr
	return false
}

// doubtful returns the addresses that the cluster has named and that do not answer so far.
func (m *members) doubtful() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var addrs []string
	now := time.Now()
	for i := range m.learned {
		if m.rankLocked(len(m.endpoints)+i, now) == rankDoubtful {
			addrs = append(addrs, m.learned[i])
		}
	}
	if m.hint != "" && !m.contacts[m.hint].answered && !slices.Contains(addrs, m.hint) {
		addrs = append(addrs, m.hint)
	}
	return addrs
}

// lastHeard returns the member that answered last, or an empty string before the first answer.
func (m *members) lastHeard() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.heard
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

// learn replaces the learned members, unless the present list is newer.
func (m *members) learn(listed []*metasrvpb.Member, now listing) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now.configuration < m.named.configuration || now.revision < m.named.revision {
		return
	}
	m.named, m.learned, m.ids = now, nil, map[string][]string{}
	for _, member := range listed {
		addr := member.GetGrpcAddr()
		m.ids[addr] = append(m.ids[addr], member.GetId())
		if addr != "" && !m.isConfigured(addr) && !slices.Contains(m.learned, addr) {
			m.learned = append(m.learned, addr)
		}
	}
	for addr := range m.contacts {
		if !m.isKnownLocked(addr) && addr != m.hint {
			delete(m.contacts, addr)
		}
	}
}

// renew lets the next list replace the present one, whatever their versions are. It is called after
// the cluster was restored or recovered.
func (m *members) renew() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.named = listing{}
}

// isConfigured reports whether addr is a configured endpoint.
func (m *members) isConfigured(addr string) bool { return slices.Contains(m.endpoints, addr) }

// isKnown reports whether an idle connection to addr should stay open.
func (m *members) isKnown(addr string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.isKnownLocked(addr)
}

func (m *members) isKnownLocked(addr string) bool {
	return addr == m.leader || m.isConfigured(addr) || slices.Contains(m.learned, addr)
}
