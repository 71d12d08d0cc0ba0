package timing

import (
	"sync/atomic"
	"time"
)

// TermConfig is the configuration during one term.
type TermConfig struct {
	// initial is the effective configuration at the start of the term.
	initial Config
	Started time.Time
	current atomic.Pointer[configVersion]
}

// configVersion holds the settings as they were given, and with the extended lease applied.
type configVersion struct{ configured, effective Config }

// NewTermConfig returns the configuration of a term that began at started.
func NewTermConfig(cfg Config, started time.Time) *TermConfig {
	c := &TermConfig{initial: cfg.effective(), Started: started}
	c.set(cfg)
	return c
}

func (c *TermConfig) set(cfg Config) { c.current.Store(&configVersion{cfg, cfg.effective()}) }

// Get returns the effective configuration, which must not be modified.
func (c *TermConfig) Get() *Config { return &c.current.Load().effective }

// Configured returns the configuration without the effects of an extended lease.
func (c *TermConfig) Configured() Config { return c.current.Load().configured }

// Slowdown returns the factor by which the extended lease lengthens the interval, at least 1.
func (c *TermConfig) Slowdown() int {
	v := c.current.Load()
	return int(v.effective.Interval / v.configured.Interval)
}

// Config returns a copy of the effective configuration.
func (c *TermConfig) Config() Config { return *c.Get() }

// SetLeases implements heartbeat.Tracker.SetLeases.
func (c *TermConfig) SetLeases(from Config) {
	cfg := c.Configured()
	cfg.Lease, cfg.Longest, cfg.ExtendedLease, cfg.MaxExtendedLease = from.Lease, from.Longest, from.ExtendedLease, from.MaxExtendedLease
	c.set(cfg)
}

// Lease returns the duration for new leases. Call it before the read barrier, which then confirms
// that this member was still the metasrv leader when it read the duration. So any later leader
// knows about this duration, and waits for such leases to expire.
func (c *TermConfig) Lease() time.Duration { return c.Get().Lease }

// CapLease returns the smaller of lease and the current lease duration, in case SetLease has
// reduced it during the read barrier. Shortening a lease is always safe. The node's mutex is held.
func (c *TermConfig) CapLease(lease time.Duration) time.Duration { return min(lease, c.Lease()) }

// InheritedLeaseExpiry implements heartbeat.Tracker.InheritedLeaseExpiry.
func (c *TermConfig) InheritedLeaseExpiry() time.Time {
	return c.Started.Add(c.initial.maxLeaseWithMargin())
}

// FirstReportDeadline implements heartbeat.Tracker.FirstReportDeadline.
func (c *TermConfig) FirstReportDeadline() time.Time {
	return c.Started.Add(max(LeaseWithMargin(c.initial.Lease), ReconnectGraceHeartbeats*c.initial.Interval) + 2*c.initial.Interval)
}
