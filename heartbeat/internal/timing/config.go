package timing

import (
	"time"

	"github.com/metasrv/metasrv"
)

// Config holds the heartbeat interval, the lease duration and the liveness timeouts.
type Config struct {
	// Interval is the time between two heartbeats of a node. Default 1 s.
	Interval time.Duration
	// SuspectAfter is the time without heartbeats after which a node is suspect and gets no new
	// replicas. Default 3 s.
	SuspectAfter time.Duration
	// SuspectPhi is the threshold of the phi accrual failure detector, which can mark a node as
	// suspect before SuspectAfter. The default 8 corresponds to a delay with a probability of 1 in
	// 10^8. 0 disables the detector.
	SuspectPhi float64
	// DownAfter is the time without heartbeats after which a node is down. Default 10 s.
	DownAfter time.Duration
	// Grace is how long a new metasrv leader waits for a node's first heartbeat before it marks the
	// node as down. Until then the node is UNKNOWN. It must be at least DownAfter. Default 10 s.
	Grace time.Duration
	// Lease is how long a node may serve its regions after a heartbeat, measured from when the node
	// sent it. Default 3 s.
	Lease time.Duration
	// Longest is the maximum duration of any outstanding lease. It exceeds Lease for a while after
	// Lease is reduced. If it is 0, Lease is used.
	Longest time.Duration
	// ExtendedLease is the lease that the metasrv leader has committed, or 0. It applies
	// if it is longer than Lease, and lengthens the interval and the timeouts too.
	ExtendedLease time.Duration
	// MaxExtendedLease is the upper bound of ExtendedLease. 0 means that leases are never extended.
	MaxExtendedLease time.Duration
}

// DefaultConfig returns the default configuration.
func DefaultConfig() Config {
	return Config{
		Interval: time.Second, SuspectAfter: 3 * time.Second, DownAfter: 10 * time.Second, Grace: 10 * time.Second,
		Lease: 3 * time.Second, SuspectPhi: 8,
	}
}

// Validate returns an ErrInvalidArgument that names the first invalid field, or nil.
func (c Config) Validate() error {
	switch {
	case c.Interval < time.Millisecond:
		return metasrv.InvalidArgument("heartbeat_interval", "is %s, but must be at least 1ms", c.Interval)
	case c.SuspectAfter <= c.Interval:
		return metasrv.InvalidArgument("suspect_after", "is %s, but must be longer than heartbeat_interval %s", c.SuspectAfter, c.Interval)
	case c.DownAfter <= c.SuspectAfter:
		return metasrv.InvalidArgument("down_after", "is %s, but must be longer than suspect_after %s", c.DownAfter, c.SuspectAfter)
	case c.Grace < c.DownAfter:
		return metasrv.InvalidArgument("grace", "is %s, but must be at least down_after %s", c.Grace, c.DownAfter)
	case c.Lease <= c.Interval:
		return metasrv.InvalidArgument("region_lease", "is %s, but must be longer than heartbeat_interval %s", c.Lease, c.Interval)
	}
	return nil
}

const (
	// maxSlowdown is the largest factor by which the metasrv leader lengthens the interval.
	maxSlowdown = 8
	// An extended lease lasts for extendedLeaseIntervals, so that a slow member has time to take
	// over. Config.MaxExtendedLease may cut it down to minExtendedLeaseIntervals.
	extendedLeaseIntervals, minExtendedLeaseIntervals = 5, 3
)

// maxInterval returns the longest interval that an extended lease allows.
func (c Config) maxInterval() time.Duration {
	interval := c.Interval
	for interval < maxSlowdown*c.Interval && minExtendedLeaseIntervals*2*interval <= c.MaxExtendedLease {
		interval *= 2
	}
	return interval
}

// leaseFor returns the extended lease that suits interval, or 0 if interval is not lengthened.
func (c Config) leaseFor(interval time.Duration) time.Duration {
	if interval <= c.Interval {
		return 0
	}
	return min(extendedLeaseIntervals*interval, c.MaxExtendedLease).Truncate(time.Millisecond)
}

// effective returns c with the lease, the interval and the timeouts that c.ExtendedLease implies.
func (c Config) effective() Config {
	interval := c.maxInterval()
	for c.leaseFor(interval) > c.ExtendedLease {
		interval /= 2
	}
	extra := ReconnectGraceHeartbeats * (interval - c.Interval)
	c.Interval, c.Lease = interval, max(c.Lease, c.ExtendedLease)
	c.SuspectAfter, c.DownAfter, c.Grace = c.SuspectAfter+extra, c.DownAfter+extra, c.Grace+extra
	return c
}

// ReconnectGraceHeartbeats is the grace period, in heartbeat intervals, after a leader change or a
// pause of this process. No node is declared failed during it, so that nodes have time to
// reconnect.
const ReconnectGraceHeartbeats = 3

// leaseMarginDivisor is the divisor for the safety margin of a lease. metasrv counts a lease as
// valid for 1/20 longer than the node does, because their clocks may drift.
const leaseMarginDivisor = 20

// LeaseWithMargin returns the given lease duration plus a margin for clock drift. metasrv treats a
// lease as valid for this long after the heartbeat's arrival.
func LeaseWithMargin(lease time.Duration) time.Duration { return lease + lease/leaseMarginDivisor }

// LeaseWithoutMargin is the inverse of LeaseWithMargin.
func LeaseWithoutMargin(d time.Duration) time.Duration { return d - d/(leaseMarginDivisor+1) }

// maxLeaseWithMargin returns the duration of the longest lease that may still be valid, plus the
// margin for clock drift.
func (c Config) maxLeaseWithMargin() time.Duration { return LeaseWithMargin(max(c.Lease, c.Longest)) }

// NearFailureTimeout returns the time without heartbeats after which a node counts as about to
// fail. It is one heartbeat interval less than the failure timeout. Nodes that crash together time
// out up to one interval apart, so this margin counts them all when the first one fails.
func (c Config) NearFailureTimeout() time.Duration { return LeaseWithMargin(c.Lease) - c.Interval }
