package raftfsm

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/internal/sleep"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/mesh"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// Each member pings each other member, over a connection that carries nothing else. The response
// has the other member's links, so each member knows all links of the cluster. Both messages are
// small, so they pass where large packets are dropped. Padded pings on a second connection find
// such links, also while nothing large is written.

const (
	// pingInterval is the time between two pings, and shortPingInterval the time while a link needs
	// more samples.
	pingInterval, shortPingInterval = 250 * time.Millisecond, 40 * time.Millisecond
	// basePingTimeout is the timeout of a ping, beyond the round trips that a new connection needs.
	basePingTimeout = time.Second
	// connectRoundTrips covers TCP, TLS and the first request.
	connectRoundTrips = 4
	// paddingBytes makes a ping larger than a packet of an ordinary network. paddedPingInterval is
	// the time between two such pings.
	paddingBytes, paddedPingInterval = 2048, 2 * time.Second
	// maxTimerDelay is how late a timer may fire before this process counts as short of CPU.
	maxTimerDelay = 40 * time.Millisecond
)

// peerLink is what this member knows from its pings to another member. linkMonitor.mu guards it.
type peerLink struct {
	meter mesh.Meter
	// links is what the other member has last reported. reportsProgress is false if it runs an
	// earlier release, which reports neither links nor receivingAt.
	links           []*peerpb.Link
	reportsProgress bool
	// receivingAt is when it has last said that it receives or stores raft messages.
	receivingAt time.Time
	// saturatedAt is when it has last said that a large transfer arrives.
	saturatedAt time.Time
	// failed is true if the last ping has failed.
	failed bool
	// missedRequest is true if another request has failed since the last response to a ping.
	missedRequest bool
	// fastest caches meter.Fastest.
	fastest time.Duration
}

// linkMonitor measures the links to the other members.
type linkMonitor struct {
	id     string
	timing Timing
	group  *raftGroup
	peers  *peerClient
	// successor, if not nil, is the member that the pings ask to start an election.
	successor atomic.Pointer[campaignRequest]

	mu    sync.Mutex
	links map[raft.ServerID]*peerLink
}

// run pings the other members of raft's configuration, until ctx is done.
func (lm *linkMonitor) run(ctx context.Context) {
	var pingers sync.WaitGroup
	defer pingers.Wait()
	for range sleep.NowAndEvery(ctx, pingInterval) {
		for _, s := range lm.group.configuration().Servers {
			if link := lm.addLink(s.ID); link != nil {
				pingers.Go(func() { lm.pingWhileMember(ctx, s.ID, link, lm.pingPadded) })
				pingers.Go(func() {
					lm.pingWhileMember(ctx, s.ID, link, lm.ping)
					lm.removeLink(s.ID)
				})
			}
		}
	}
}

// addLink returns a new link to member id. It returns nil if that link exists, or leads nowhere.
func (lm *linkMonitor) addLink(id raft.ServerID) *peerLink {
	lm.mu.Lock()
	defer lm.mu.Unlock()
	if string(id) == lm.id || lm.links[id] != nil {
		return nil
	}
	lm.links[id] = &peerLink{}
	return lm.links[id]
}

func (lm *linkMonitor) removeLink(id raft.ServerID) {
	lm.mu.Lock()
	defer lm.mu.Unlock()
	delete(lm.links, id)
}

// pinger sends one ping, and records the result. It returns the time until the next ping.
type pinger func(ctx context.Context, conn *peernet.Link, to raft.Server, link *peerLink) time.Duration

func (lm *linkMonitor) pingWhileMember(ctx context.Context, id raft.ServerID, link *peerLink, ping pinger) {
	conn := &peernet.Link{Client: lm.peers.client}
	defer conn.Close()
	for ctx.Err() == nil {
		server, isMember := findServer(lm.group.configuration(), string(id))
		if !isMember {
			return
		}
		sleep.For(ctx, ping(ctx, conn, server, link))
	}
}

// pingPadded is the pinger that finds dropped large packets.
func (lm *linkMonitor) pingPadded(ctx context.Context, conn *peernet.Link, to raft.Server, link *peerLink) time.Duration {
	request := lm.peers.termRequest(string(to.ID))
	request.GetTerm().Ping = &peerpb.PingRequest{Padding: make([]byte, paddingBytes)}
	timeout := basePingTimeout + connectRoundTrips*lm.roundTripTo(to.ID)
	began := time.Now()
	_, err := conn.Call(ctx, string(to.Address), timeout, request)
	now := time.Now()

	lm.mu.Lock()
	defer lm.mu.Unlock()
	isExcused := link.saturatedAt.After(began) || lm.group.mux.Intake().Saturated
	link.meter.RecordPadded(began, now, err != nil && now.Sub(began) >= timeout && !isExcused)
	return paddedPingInterval - now.Sub(began)
}

// ping is the pinger that measures round trips and loss.
func (lm *linkMonitor) ping(ctx context.Context, conn *peernet.Link, to raft.Server, link *peerLink) time.Duration {
	request := lm.peers.termRequest(string(to.ID))
	request.GetTerm().Ping = &peerpb.PingRequest{CampaignTerm: lm.successor.Load().termFor(to.ID)}
	lm.mu.Lock()
	fastest, connects := link.fastest, link.failed
	timeout := basePingTimeout + connectRoundTrips*link.meter.RoundTrip()
	lm.mu.Unlock()
	if fastest == 0 {
		timeout = max(timeout, lm.timing.PeerTimeout)
	}

	began := time.Now()
	wasStarved := watchScheduling(fastest + mesh.LateMargin/2)
	response, err := conn.Call(ctx, string(to.Address), timeout, request)
	now, starved := time.Now(), wasStarved()

	lm.mu.Lock()
	defer lm.mu.Unlock()
	link.failed = err != nil
	if err != nil {
		timedOut := errors.Is(err, os.ErrDeadlineExceeded) || now.Sub(began) >= timeout
		link.meter.RecordFailure(began, now, timedOut && !starved)
		return pingInterval - now.Sub(began)
	}
	pong := response.GetTerm().GetPing()
	link.links, link.reportsProgress = pong.GetLinks(), pong != nil
	if pong.GetSaturated() {
		link.saturatedAt = now
	}
	if pong.GetReceiving() {
		link.receivingAt = now
	}
	// A large transfer fills the queues of the network, and any leader would cause one.
	link.meter.RecordResponse(began, now, connects || starved || pong.GetSaturated() || lm.group.mux.Intake().Saturated)
	link.fastest = link.meter.Fastest()
	link.missedRequest = false
	if link.meter.NeedsSamples() {
		return shortPingInterval
	}
	return pingInterval - now.Sub(began)
}

// watchScheduling starts a timer. The returned function stops it, and reports whether it was due
// but ran late. Then this process was paused or short of CPU, and its measurements are too long.
func watchScheduling(after time.Duration) (wasStarved func() bool) {
	limit := time.Now().Add(after + maxTimerDelay)
	var onTime atomic.Bool
	timer := time.AfterFunc(after, func() { onTime.Store(time.Now().Before(limit)) })
	return func() bool {
		timer.Stop()
		return time.Now().After(limit) && !onTime.Load()
	}
}

// pingResponse returns this member's response to a ping.
func (lm *linkMonitor) pingResponse() *peerpb.PingResponse {
	intake := lm.group.mux.Intake()
	return &peerpb.PingResponse{Links: lm.linksOf(lm.id), Receiving: intake.Active, Saturated: intake.Saturated}
}

// linksOf returns the links of member id, sorted by the id of their other end. It returns nil if
// the member doesn't respond, or reports none. The result must not be modified.
func (lm *linkMonitor) linksOf(id string) (links []*peerpb.Link) {
	lm.mu.Lock()
	defer lm.mu.Unlock()
	if id != lm.id {
		if link := lm.links[raft.ServerID(id)]; link != nil && link.meter.State() != peerpb.LinkState_LINK_STATE_DOWN {
			return link.links
		}
		return nil
	}
	for _, other := range slices.Sorted(maps.Keys(lm.links)) {
		link := lm.links[other]
		state := link.meter.State()
		if state == peerpb.LinkState_LINK_STATE_UP && !link.failed && lm.stalledForLocked(other) > 0 {
			state = peerpb.LinkState_LINK_STATE_STALLED
		}
		links = append(links, &peerpb.Link{MemberId: string(other), RoundTripUs: uint64(link.meter.RoundTrip().Microseconds()), State: state})
	}
	return links
}

// positionOf summarizes the links of member id to the voters.
func (lm *linkMonitor) positionOf(id string) mesh.Position { return lm.positionWithout(id, "") }

// positionWithout is like positionOf, but takes the member without for lost.
func (lm *linkMonitor) positionWithout(id, without string) mesh.Position {
	voters := mesh.Voters{}
	for _, s := range lm.group.voters() {
		voters[string(s.ID)] = lm.linksOf(string(s.ID))
	}
	return voters.PositionOf(id, without)
}

// roundTripTo returns the usual round trip to member id, or 0 if it is unknown.
func (lm *linkMonitor) roundTripTo(id raft.ServerID) time.Duration {
	lm.mu.Lock()
	defer lm.mu.Unlock()
	if link := lm.links[id]; link != nil {
		return link.meter.RoundTrip()
	}
	return 0
}

// wasCutFrom reports whether the link to member id is cut, or was cut seconds ago.
func (lm *linkMonitor) wasCutFrom(id raft.ServerID) bool {
	lm.mu.Lock()
	defer lm.mu.Unlock()
	link := lm.links[id]
	return link != nil && link.meter.WasCut()
}

// distanceOf returns how far member id is from a majority. For a member that reports no links, the
// distance from this member must do.
func (lm *linkMonitor) distanceOf(id raft.ServerID) time.Duration {
	if majority := lm.positionOf(string(id)).Majority; majority > 0 {
		return mesh.Distance(majority)
	}
	return mesh.Distance(lm.roundTripTo(id))
}

// stalledFor returns how long replication to member id has made no progress. It returns 0 while
// that time is still usual, and on a follower.
func (lm *linkMonitor) stalledFor(id raft.ServerID) time.Duration {
	lm.mu.Lock()
	defer lm.mu.Unlock()
	return lm.stalledForLocked(id)
}

func (lm *linkMonitor) stalledForLocked(id raft.ServerID) time.Duration {
	link := lm.links[id]
	if link == nil || lm.group.raft.State() != raft.Leader {
		return 0
	}
	stalled := min(lm.group.trans.Progress(id).UnansweredFor(lm.group.raft.CurrentTerm()), time.Since(link.receivingAt))
	limit := max(minStallTime, 2*lm.timing.Election) + connectRoundTrips*link.meter.RoundTrip()
	if !link.reportsProgress {
		limit = max(limit, lm.timing.messageTimeout()) // its disk or a slow link may still be at work
	}
	if stalled < limit {
		return 0
	}
	return stalled
}

// Links returns what this member has measured of its links to the other members, sorted by id.
func (n *Node) Links() []*peerpb.Link { return n.links.linksOf(n.cfg.MemberID) }
