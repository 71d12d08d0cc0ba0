package client

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

// lookupInterval is the time between two lookups of a member that the client can't connect to.
const lookupInterval = 500 * time.Millisecond

// superviseConn requests lookups of addr while cc tries to connect. It returns when cc is closed.
//
// gRPC requests a lookup only when it has lost a connection or given up an attempt. So it would
// dial the old IP address of a restarted member, and wait there for its whole connect timeout.
func (c *connPool) superviseConn(addr string, cc *grpc.ClientConn, dns dnsResolverBuilder) {
	for state := cc.GetState(); state != connectivity.Shutdown; state = cc.GetState() {
		if state == connectivity.Ready {
			c.members.markConnected(addr)
		}
		if state == connectivity.Ready || state == connectivity.Idle {
			cc.WaitForStateChange(context.Background(), state)
			continue
		}
		dns.requestLookup()
		ctx, cancel := context.WithTimeout(context.Background(), lookupInterval)
		if !cc.WaitForStateChange(ctx, state) {
			c.closeIdle() // the member may have been removed
		}
		cancel()
	}
}

func (c *connPool) closeIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeIdleLocked()
}

// markConnected lets calls follow redirects to addr again, although it has never responded.
func (m *memberTracker) markConnected(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if h := m.health[addr]; !h.everResponded && h.foreignUntil.IsZero() && !m.isConfigured(addr) {
		delete(m.health, addr)
	}
}
