package heartbeat

import (
	"sync/atomic"
	"time"
)

// termConfig is the configuration during one term. Only the lease lengths can change.
type termConfig struct {

	// initial is the configuration at the start of the term.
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

// lease returns the duration for new leases. Call it before the read barrier, which then confirms
// that this member was still the metasrv leader when it read the duration. So any later leader
// knows about this duration, and waits for such leases to expire.
func (c *termConfig) lease() time.Duration { return c.current.Load().Lease }

// capLease returns the smaller of lease and the current lease duration, in case SetLease has
// reduced it during the read barrier. Shortening a lease is always safe. The node's mutex is held.
func (c *termConfig) capLease(lease time.Duration) time.Duration { return min(lease, c.lease()) }

// InheritedLeaseExpiry implements [Tracker.InheritedLeaseExpiry].
func (c *termConfig) InheritedLeaseExpiry() time.Time {
	return c.started.Add(c.initial.maxLeaseWithMargin())
}

// FirstReportDeadline implements [Tracker.FirstReportDeadline].
func (c *termConfig) FirstReportDeadline() time.Time {
	return c.started.Add(max(LeaseWithMargin(c.initial.Lease), reconnectGraceHeartbeats*c.initial.Interval) + 2*c.initial.Interval)
}
