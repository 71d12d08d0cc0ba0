package client

import (
	"context"
	"sync"
	"time"
)

// Members often fall silent together, for example the two members in one zone of a cluster with
// five. A call that asked them in turn would wait for a timeout at each. So after one member has
// been silent, the client probes all others at once, and calls prefer those that have responded.

const (
	// minSilence is how long a failed attempt must have waited to cause probes. A refused
	// connection fails at once, so the call loses no time by asking the members in turn.
	minSilence = 250 * time.Millisecond
	// maxProbeWait is how long a call waits for the first response to the probes.
	maxProbeWait = time.Second
)

// probeOthers probes all reachable members but the silent one, and waits for the first response.
// Concurrent calls share their probes.
func (c *Client) probeOthers(ctx context.Context, silent string) {
	addrs, responded := c.members.beginProbes(silent)
	if len(addrs) > 0 {
		c.startProbes(addrs, sync.OnceFunc(func() { close(responded) }))
	}
	if responded == nil {
		return
	}
	timer := time.NewTimer(min(maxProbeWait, c.cfg.AttemptTimeout))
	defer timer.Stop()
	select {
	case <-responded:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// startProbes calls onResponse for each member that responds. The probes outlast the caller, so
// that later calls avoid the silent members too.
func (c *Client) startProbes(addrs []string, onResponse func()) {
	for _, addr := range addrs {
		ctx, done, err := c.beginCall(context.Background())
		if err != nil {
			return // the client is closed
		}
		go func() {
			defer done()
			c.fetchMembers(ctx, addr)
			c.members.endProbe(addr)
			if !c.members.isUnresponsive(addr) {
				onResponse()
			}
		}()
	}
}

// beginProbes returns the addresses that the caller must probe, and a channel that is closed at the
// first response. There are no addresses while earlier probes run. The channel is nil if a call has
// no choice between members.
func (m *memberTracker) beginProbes(silent string) (addrs []string, responded chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.probing) > 0 {
		return nil, m.probeResponded
	}
	now := time.Now()
	for i := range len(m.endpoints) + len(m.discovered) {
		if addr := m.addrLocked(i); addr != silent && m.rankLocked(i, now) <= rankRecentlyFailed {
			addrs = append(addrs, addr)
		}
	}
	if len(addrs) < 2 {
		return nil, nil
	}
	for _, addr := range addrs {
		m.probing[addr] = true
	}
	m.probeResponded = make(chan struct{})
	return addrs, m.probeResponded
}

func (m *memberTracker) endProbe(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.probing, addr)
}
