package heartbeat

import (
	"sync/atomic"
	"time"
)

// termConfig is the configuration during one term. Only the lease lengths can change.
type termConfig struct {

	// initial is the configuration at started, the beginning of the term.
	initial Config
	started time.Time
	current atomic.Pointer[Config]
}

// Config implements [Tracker.Config].
func (c *termConfig) Config() Config { return *c.current.Load() }

// SetLease implements [Tracker.SetLease].
func (c *termConfig) SetLease(lease, longest time.Duration) {
	cfg := c.initial
	cfg.Lease, cfg.Longest = lease, longest
	c.current.Store(&cfg)
}

// lease returns the length of a new lease. The caller must read it before its barrier begins. The
// barrier confirms that there was no later metasrv leader at that time. So every successor knows
// this length when it takes over.
func (c *termConfig) lease() time.Duration { return c.current.Load().Lease }

// capLease limits a lease length that was read before the barrier to the current length. If
// SetLease has made leases shorter since, the lease becomes shorter, too. That is safe, because a
// successor that waits for the longer lease also waits for the shorter one. ns.mu is held.
func (c *termConfig) capLease(lease time.Duration) time.Duration { return min(lease, c.lease()) }

// PredecessorsEnd implements [Tracker.PredecessorsEnd].
func (c *termConfig) PredecessorsEnd() time.Time { return c.started.Add(c.initial.longestHeldFor()) }

// ReportsDue implements [Tracker.ReportsDue].
func (c *termConfig) ReportsDue() time.Time {
	return c.started.Add(max(HeldFor(c.initial.Lease), graceBeats*c.initial.Interval) + 2*c.initial.Interval)
}
