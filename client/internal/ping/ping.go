// Package ping finds out which datanodes a process can't reach, and how far the others are, for
// its reports to metasrv.
package ping

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"github.com/metasrv/metasrv/client/internal/transfer"
	"github.com/metasrv/metasrv/internal/roundtrip"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// RoundInterval is how often Monitor.Round must be called.
	RoundInterval = 200 * time.Millisecond
	// interval is the time between two pings of a node, less a margin for a late round.
	interval = time.Second - RoundInterval/2
	timeout  = 5 * time.Second
	// watchTime is how long a call of Watch lasts.
	watchTime = 2 * time.Second
	// minSilence is how long a ping must lack a response to be reported.
	minSilence = 300 * time.Millisecond
	maxNodes   = 64
)

// Monitor pings the watched datanodes. It is safe for concurrent use. The zero value watches none.
type Monitor struct {
	mu    sync.Mutex
	nodes map[uint64]*node
}

type node struct {
	peer              *metasrvpb.Peer
	watchedAt, sentAt time.Time
	waiting           bool
	// silentSince is when the first ping without a response was sent or last advanced, or
	// zero.
	silentSince time.Time
	// meter follows the ping, which may queue behind large requests.
	meter     transfer.Meter
	roundTrip roundtrip.Filter
}

// Watch has a datanode pinged for the next seconds.
func (m *Monitor) Watch(peer *metasrvpb.Peer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.nodes == nil {
		m.nodes = map[uint64]*node{}
	}
	if m.nodes[peer.GetId()] == nil && len(m.nodes) < maxNodes {
		m.nodes[peer.GetId()] = &node{}
	}
	if n := m.nodes[peer.GetId()]; n != nil {
		n.peer, n.watchedAt = peer, time.Now()
	}
}

// Round starts the pings that are due, as goroutines of work.
func (m *Monitor) Round(ctx context.Context, work *sync.WaitGroup, ping func(context.Context, *metasrvpb.Peer) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.nodes, func(_ uint64, n *node) bool { return time.Since(n.watchedAt) > watchTime })
	for _, n := range m.nodes {
		if n.waiting && n.meter.Advanced() {
			n.silentSince = time.Now()
		}
		if n.waiting || time.Since(n.sentAt) < interval {
			continue
		}
		n.waiting, n.sentAt = true, time.Now()
		n.silentSince = cmp.Or(n.silentSince, n.sentAt)
		peer := n.peer
		work.Go(func() {
			limited, cancel := context.WithTimeout(transfer.WithMeter(ctx, &n.meter), timeout)
			defer cancel()
			m.record(n, ping(limited, peer))
		})
	}
}

func (m *Monitor) record(n *node, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n.waiting = false
	if err != nil {
		n.roundTrip = roundtrip.Filter{}
		return
	}
	n.silentSince = time.Time{}
	n.roundTrip.Add(time.Since(n.sentAt))
}

// RoundTrips returns the round trips to the watched datanodes that respond.
func (m *Monitor) RoundTrips() (peers []*metasrvpb.PeerRoundTrip) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, n := range m.nodes {
		if us := n.roundTrip.Micros(); us > 0 {
			peers = append(peers, &metasrvpb.PeerRoundTrip{NodeId: id, RoundTripUs: us})
		}
	}
	return peers
}

// Unreachable returns the watched datanodes that don't respond.
func (m *Monitor) Unreachable() (peers []*metasrvpb.UnreachablePeer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, n := range m.nodes {
		if silence := time.Since(n.silentSince); !n.silentSince.IsZero() && silence >= minSilence {
			peers = append(peers, &metasrvpb.UnreachablePeer{NodeId: id, DurationMs: uint64(silence.Milliseconds())})
		}
	}
	return peers
}
