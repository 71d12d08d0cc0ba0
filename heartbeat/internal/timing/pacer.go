package timing

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// lateTicks is by how many the late ticks must outnumber the others before the metasrv leader
	// counts as behind. A single stall therefore changes nothing.
	lateTicks = 4
	// longQueue is the average number of waiting heartbeats at which a shorter delay counts as
	// late. Such a leader still renews leases in time, but its successor could not.
	longQueue = 100
	// behindHoldTime is how much longer than an interval the leader counts as behind.
	behindHoldTime = 3 * time.Second
	// MinSettleTime is how long the leader must keep up before it halves the interval. The time
	// doubles, up to maxSettleTime, each time that the shorter interval turns out to be too short.
	MinSettleTime, maxSettleTime = 30 * time.Second, 4 * time.Minute
)

// Pace describes whether the metasrv leader keeps up with the heartbeats.
type Pace struct {
	// Behind is true while heartbeats wait too long. Delay is then their mean waiting time.
	Behind bool
	Delay  time.Duration
	// Interval is the heartbeat interval that nodes are asked for.
	Interval time.Duration
	// WantedLease is the extended lease that the load calls for, or 0 for none. It takes effect
	// once it is committed and passed to Tracker.SetLeases.
	WantedLease time.Duration
	// Recovering is true while WantedLease is longer than a leader change needs, because this
	// leader or its predecessor was behind.
	Recovering bool
	// LeaderChangeTime is the time given to Tracker.SetLeaderChangeTime, if the configured lease is
	// too short for it. Otherwise it is 0.
	LeaderChangeTime time.Duration
}

// Pacer slows heartbeats down while the metasrv leader is behind. The lease grows before the
// interval does, and shrinks only after the shorter interval has proved to work.
type Pacer struct {
	cfg    *TermConfig
	Delays DelayMeter
	// lag is how much of a node's silence may be the fault of this process, in ns. It is 0 if no
	// heartbeat was late recently.
	lag atomic.Int64
	// readDelay is the latest argument of Tracker.TickWithReadDelay, in ns.
	readDelay atomic.Int64

	mu sync.Mutex
	// interval is the wanted heartbeat interval. The lease must suit leasedInterval, which is the
	// same, or twice as long while a shorter interval is being tried.
	interval, leasedInterval time.Duration
	// lateScore rises with each late tick and falls with each other one, from 0 to lateTicks.
	lateScore int
	behind    bool
	delay     time.Duration
	// peakDelay is the longest late delay, which counts until peakExpiry.
	peakDelay  time.Duration
	peakExpiry time.Time
	// calmSince is when the leader was last found behind, or last sped up.
	calmSince  time.Time
	settleTime time.Duration
	// recovered is true once leasedInterval has reached minInterval, until the leader is behind.
	recovered        bool
	leaderChangeTime time.Duration
}

// NewPacer returns a pacer at the interval with which the term began.
func NewPacer(cfg *TermConfig) *Pacer {
	interval := cfg.initial.Interval
	return &Pacer{cfg: cfg, interval: interval, leasedInterval: interval, calmSince: cfg.Started, settleTime: MinSettleTime}
}

// CurrentInterval returns the interval that nodes are asked for. It suits the committed lease.
func (p *Pacer) CurrentInterval() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(p.interval, p.cfg.Get().Interval)
}

// Pace implements heartbeat.Tracker.Pace.
func (p *Pacer) Pace() Pace {
	interval := p.CurrentInterval()
	p.mu.Lock()
	defer p.mu.Unlock()
	pace := Pace{Behind: p.behind, Delay: p.delay, Interval: interval, WantedLease: p.cfg.Configured().leaseFor(p.leasedInterval)}
	pace.Recovering = !p.recovered && pace.WantedLease > 0
	if !p.outlastsLeaderChange(p.cfg.Configured().Lease) {
		pace.LeaderChangeTime = p.leaderChangeTime
	}
	return pace
}

// SetLeaderChangeTime implements heartbeat.Tracker.SetLeaderChangeTime.
func (p *Pacer) SetLeaderChangeTime(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leaderChangeTime = d
	p.interval = max(p.interval, p.minInterval())
	p.leasedInterval = max(p.leasedInterval, p.interval)
	p.recovered = p.recovered || p.leasedInterval == p.minInterval()
}

// outlastsLeaderChange reports whether the next leader can renew a lease in time. Half of the lease
// is left for the age of the last heartbeat, and for the election. p.mu is held.
func (p *Pacer) outlastsLeaderChange(lease time.Duration) bool { return lease >= 2*p.leaderChangeTime }

// minInterval returns the shortest interval whose lease outlasts a leader change, or is as long as
// it can be. p.mu is held.
func (p *Pacer) minInterval() time.Duration {
	cfg := p.cfg.Configured()
	for interval := cfg.Interval; ; interval *= 2 {
		if lease := max(cfg.Lease, cfg.leaseFor(interval)); p.outlastsLeaderChange(lease) || lease >= cfg.leaseFor(cfg.maxInterval()) {
			return interval
		}
	}
}

// Tick evaluates the delays since the last tick. tickDelay is how late this tick is. Heartbeats
// wait about as long for a processor before they are read, and then for readDelay.
func (p *Pacer) Tick(now time.Time, tickDelay, readDelay time.Duration) {
	interval := p.CurrentInterval()
	p.readDelay.Store(int64(readDelay))
	limit := max(interval/2, TickInterval)
	s := p.Delays.take(now, limit)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.updateLag(now, s.longest+tickDelay+readDelay, limit)
	if s.count > 0 {
		delay := s.total/time.Duration(s.count) + tickDelay + readDelay
		waiting := time.Duration(s.count) * delay / (TickInterval + tickDelay) // Little's law
		if delay > limit || delay > limit/5 && waiting >= longQueue {
			p.lateScore, p.delay = p.lateScore+1, delay
		} else {
			p.lateScore = max(0, p.lateScore-1)
		}
	}
	switch {
	case p.lateScore >= lateTicks:
		p.lateScore, p.behind, p.calmSince = 0, true, now
		p.slowDown(interval)
	case now.Sub(p.calmSince) >= p.settleTime:
		p.behind, p.calmSince = false, now
		p.speedUp()
	case now.Sub(p.calmSince) > interval+behindHoldTime:
		p.behind = false
	}
}

// updateLag remembers a delay above limit for as long as nodes may need to reconnect after it.
func (p *Pacer) updateLag(now time.Time, delay, limit time.Duration) {
	if delay <= limit {
		delay = 0
	}
	if delay >= p.peakDelay || now.After(p.peakExpiry) {
		p.peakDelay, p.peakExpiry = delay, now.Add(ReconnectGraceHeartbeats*p.cfg.Get().Interval)
	}
	lag := 2 * p.peakDelay // a heartbeat may wait as long again before it is decoded and measured
	if p.behind {
		lag = max(lag, p.cfg.Lease()) // connections may wait unseen until they are accepted
	}
	p.lag.Store(int64(lag))
}

// slowDown doubles the current interval, if the limits allow it.
func (p *Pacer) slowDown(current time.Duration) {
	if p.interval < p.leasedInterval {
		p.settleTime = min(2*p.settleTime, maxSettleTime)
	}
	p.interval = max(min(2*current, p.cfg.Configured().maxInterval()), p.minInterval())
	p.leasedInterval, p.recovered = p.interval, false
}

// speedUp shortens the lease to suit the interval that has worked, and tries half of that interval.
func (p *Pacer) speedUp() {
	if p.interval < p.leasedInterval {
		p.settleTime = MinSettleTime
	}
	p.leasedInterval = p.interval
	p.recovered = p.recovered || p.leasedInterval == p.minInterval()
	p.interval = max(p.interval/2, p.minInterval())
}
