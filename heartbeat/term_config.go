package heartbeat

import (
	"sync/atomic"
	"time"
)

// termConfig is the configuration during one term.
type termConfig struct {
	// initial is the effective configuration at the start of the term.
	initial Config
	started time.Time
	current atomic.Pointer[configVersion]
}

// configVersion holds the settings as they were given, and with the extended lease applied.
type configVersion struct{ configured, effective Config }

func (c *termConfig) set(cfg Config) { c.current.Store(&configVersion{cfg, cfg.effective()}) }

// get returns the effective configuration, which must not be modified.
func (c *termConfig) get() *Config { return &c.current.Load().effective }

// configured returns the configuration without the effects of an extended lease.
func (c *termConfig) configured() Config { return c.current.Load().configured }

// slowdown returns the factor by which the extended lease lengthens the interval, at least 1.
func (c *termConfig) slowdown() int {
	v := c.current.Load()
	return int(v.effective.Interval / v.configured.Interval)
}

// Config implements [Tracker.Config].
func (c *termConfig) Config() Config { return *c.get() }

// SetLeases implements [Tracker.SetLeases].
func (c *termConfig) SetLeases(from Config) {
	cfg := c.configured()
	cfg.Lease, cfg.Longest, cfg.ExtendedLease, cfg.MaxExtendedLease = from.Lease, from.Longest, from.ExtendedLease, from.MaxExtendedLease
	c.set(cfg)
}

// lease returns the duration for new leases. Call it before the read barrier, which then confirms
// that this member was still the metasrv leader when it read the duration. So any later leader
// knows about this duration, and waits for such leases to expire.
func (c *termConfig) lease() time.Duration { return c.get().Lease }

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
