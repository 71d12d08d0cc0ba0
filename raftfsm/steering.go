package raftfsm

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/internal/sleep"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// Raft keeps any leader that reaches a quorum. But a slow disk on the leader delays every commit,
// a broken link costs a member and its zone, and an operator may prefer certain members. So the
// metasrv leader compares itself with the other members every second, and hands over to a clearly
// better one.
//
// Three rules prevent flapping. A disk only counts as slow relative to much faster disks. A
// successor must have been eligible for some time. A member that has handed over for being slow is
// avoided during a cooldown, because its disk may only be slow under a leader's work, such as
// backups.

// DefaultLeaderPriority is the default of Config.LeaderPriority. It also applies to members of
// releases without priorities.
const DefaultLeaderPriority = 1

const (
	leaderSteeringInterval = time.Second
	// minSlowDiskDuration is how long high write latency must persist before a disk counts as slow.
	minSlowDiskDuration = 3 * time.Second
	// minBrokenLinkDuration is how long another member must reach more voters than the leader. When
	// a member fails or returns, the others notice that at slightly different times.
	minBrokenLinkDuration = 3 * time.Second
	// successorStabilizationTime is how long a member with a higher priority must stay healthy in
	// this term before the leader hands over to it. A leader with priority 0 waits only
	// zeroPriorityStabilizationTime.
	successorStabilizationTime, zeroPriorityStabilizationTime = 10 * time.Second, time.Second
	// transferRetryDelay is the pause after a failed attempt to hand over, because an attempt may
	// stall writes.
	transferRetryDelay = 5 * time.Second
	// linkStabilizationTime is how long a leader with priority 0 waits for a member that has
	// yielded, after that member's links have recovered.
	linkStabilizationTime = time.Minute
	// slowDiskProbeInterval is how often the leader proposes an empty entry to measure a slow disk
	// again.
	slowDiskProbeInterval = 10 * time.Second
	// electionDelayFactor is how long a member that should not lead waits before it campaigns, in
	// heartbeat timeouts. Other followers wait for at most three, so they campaign first.
	electionDelayFactor = 6
	// standBackTime is how long a member that has stepped down lets the others campaign first.
	standBackTime = time.Minute
)

// leaderCandidate is the metasrv leader's view of a member as a possible leader.
type leaderCandidate struct {
	id             string
	voter          bool
	priority       uint32
	writeLatencies writeLatencies
	// eligible is true if the member can take over: it is a responsive and ready voter, has spare
	// disk space, is reachable by datanodes and frontends, and its links are as good as the
	// leader's.
	eligible bool
	// reachesMore is true if the member reaches more voters than the leader does.
	reachesMore bool
	// hasWorseLinks is true if the member's links are worse than the leader's. worseLinksAt is when
	// that was last true in this term, or zero.
	hasWorseLinks bool
	worseLinksAt  time.Time
	// distance is how far the member is from a majority.
	distance time.Duration
	// yielded is true if the member recently gave up the leadership for being slow or unreachable.
	yielded bool
	// eligibleSince is when the member became eligible, slowSince is when its disk became slow, and
	// reachesMoreSince is when reachesMore became true. Each is zero while its condition is false.
	eligibleSince, slowSince, reachesMoreSince time.Time
}

func hasLasted(since, now time.Time, minimum time.Duration) bool {
	return !since.IsZero() && now.Sub(since) >= minimum
}

func (c *leaderCandidate) hasSlowDisk(now time.Time) bool {
	return hasLasted(c.slowSince, now, minSlowDiskDuration)
}

// mayFlap reports whether the member has yielded, and its links have only just recovered.
func (c *leaderCandidate) mayFlap(now time.Time) bool {
	return c.yielded && now.Sub(c.worseLinksAt) < linkStabilizationTime
}

// leaderCandidates lists all members as possible leaders. Element 0 is the current metasrv leader.
type leaderCandidates []leaderCandidate

// updateHealth sets eligibleSince and slowSince of each candidate, continuing from the previous
// evaluation. It returns true if more latency samples are needed: some member's latest write was
// slow, but its disk doesn't count as slow yet.
func (all leaderCandidates) updateHealth(previous leaderCandidates, now time.Time) (suspect bool) {
	since := func(holds bool, was time.Time) time.Time {
		switch {
		case !holds:
			return time.Time{}
		case was.IsZero():
			return now
		}
		return was
	}
	for i := range all {
		c, was := &all[i], leaderCandidate{}
		if j := slices.IndexFunc(previous, func(b leaderCandidate) bool { return b.id == c.id }); j >= 0 {
			was = previous[j]
		}
		others, majority := all.voterLatenciesExcept(c.id)
		c.eligibleSince = since(c.eligible, was.eligibleSince)
		c.reachesMoreSince = since(c.reachesMore, was.reachesMoreSince)
		c.worseLinksAt = was.worseLinksAt
		if c.hasWorseLinks {
			c.worseLinksAt = now
		}
		c.slowSince = since(len(c.writeLatencies) >= writeLatencySampleCount && isLatencyOutlier(slices.Min(c.writeLatencies), others, majority), was.slowSince)
		suspect = suspect || len(c.writeLatencies) > 0 && !c.hasSlowDisk(now) && isLatencyOutlier(c.writeLatencies[len(c.writeLatencies)-1], others, majority)
	}
	return suspect
}

// voterLatenciesExcept returns the write latencies of all voters except id, and the quorum size.
func (all leaderCandidates) voterLatenciesExcept(id string) (others []writeLatencies, majority int) {
	voters := 0
	for _, c := range all {
		if !c.voter {
			continue
		}
		if voters++; c.id != id {
			others = append(others, c.writeLatencies)
		}
	}
	return others, voters/2 + 1
}

// betterLeader returns the member to which the metasrv leader should hand over, and why. It returns
// "" if the leader should stay.
func (all leaderCandidates) betterLeader(now time.Time) (id, why string) {
	own := &all[0]
	var best *leaderCandidate
	for i := 1; i < len(all); i++ {
		c, fastDisk := &all[i], all[i].slowSince.IsZero()
		switch {
		case !c.eligible:
		case best != nil && !c.isBetterThan(best):
		case hasLasted(c.reachesMoreSince, now, minBrokenLinkDuration):
			best, why = c, "a link is broken, and another member reaches more members"
		case c.priority == 0, c.mayFlap(now):
		case own.priority == 0 && hasLasted(c.eligibleSince, now, zeroPriorityStabilizationTime):
			best, why = c, "its leader priority is 0"
		case own.hasSlowDisk(now) && fastDisk && !c.yielded:
			best, why = c, fmt.Sprintf("its disk needs %s for a write, much longer than the others", slices.Min(own.writeLatencies).Round(time.Millisecond))
		case c.priority > own.priority && fastDisk && !c.yielded && hasLasted(c.eligibleSince, now, successorStabilizationTime):
			best, why = c, "another member has a higher leader priority"
		}
	}
	if best == nil {
		return "", ""
	}
	return best.id, why
}

// isLeaderImpaired reports whether the metasrv leader has a slow disk or a broken link.
func (all leaderCandidates) isLeaderImpaired(now time.Time) bool {
	return all[0].hasSlowDisk(now) || slices.ContainsFunc(all, func(c leaderCandidate) bool { return c.reachesMore })
}

// isBetterThan reports whether c is a better successor than other.
func (c *leaderCandidate) isBetterThan(other *leaderCandidate) bool {
	if c.reachesMore != other.reachesMore {
		return c.reachesMore
	}
	if fastDisk := c.slowSince.IsZero(); fastDisk != other.slowSince.IsZero() {
		return fastDisk
	}
	if c.yielded != other.yielded {
		return other.yielded
	}
	if c.priority != other.priority {
		return c.priority > other.priority
	}
	return c.distance < other.distance
}

// leaderSteering moves the leadership to a member with better links, a faster disk or a higher
// priority.
type leaderSteering struct {
	id                 string
	timing             Timing
	extendReport       func(*peerpb.MemberReport)
	log                *slog.Logger
	writes             *writeLatencyTracker
	transferLeadership transferFunc
	life               *lifecycle
	group              *raftGroup
	monitor            *memberMonitor
	links              *linkMonitor
	leader             *leaderState

	// startedAt is when the member started.
	startedAt time.Time
	// priority is the current value of Config.LeaderPriority.
	priority atomic.Uint32
	cooldown leadershipCooldown
	// steppedDownAt is when standBack was last called, or nil.
	steppedDownAt atomic.Pointer[time.Time]
	// lastCandidates is the result of the last evaluation. It is nil unless this member leads.
	lastCandidates atomic.Pointer[leaderCandidates]
}

// run hands the leadership over whenever another member is clearly better, until ctx is done.
func (sr *leaderSteering) run(ctx context.Context) {
	defer sr.lastCandidates.Store(nil)
	var all leaderCandidates
	var probe <-chan error
	var probed time.Time
	for sleep.For(ctx, leaderSteeringInterval); ctx.Err() == nil; sleep.For(ctx, leaderSteeringInterval) {
		now, evaluated := time.Now(), sr.listCandidates()
		suspect := evaluated.updateHealth(all, now)
		all = evaluated
		sr.lastCandidates.Store(&evaluated)
		if id, why := all.betterLeader(now); id != "" {
			sr.yieldLeadershipTo(ctx, id, why, all.isLeaderImpaired(now))
			continue
		}
		// Probe slow or suspect disks with an empty entry, because an idle cluster produces no new
		// latency samples.
		stale := now.Sub(probed) >= slowDiskProbeInterval && slices.ContainsFunc(all, func(c leaderCandidate) bool { return c.hasSlowDisk(now) })
		if (suspect || stale) && (probe == nil || len(probe) > 0) {
			probe, probed = sr.leader.proposeEmptyEntry(), now
		}
	}
}

// yieldLeadershipTo hands the leadership over to member id. If impaired is set, this member is
// avoided as leader for a while.
func (sr *leaderSteering) yieldLeadershipTo(ctx context.Context, id, reason string, impaired bool) {
	if impaired {
		sr.cooldown.backOff(time.Now())
	}
	sr.log.Warn("this member hands the metasrv leadership over, because "+reason, "to", id)
	bounded, cancel := context.WithTimeout(ctx, autoTransferTimeout+4*sr.writes.latest().longest())
	defer cancel()
	if _, err := sr.transferLeadership(bounded, id); err != nil && ctx.Err() == nil {
		sr.log.Warn("the metasrv leadership was not handed over", "error", err)
		sleep.For(ctx, transferRetryDelay)
	}
}

// listCandidates returns all members as leader candidates, based on their latest status reports.
func (sr *leaderSteering) listCandidates() leaderCandidates {
	all := leaderCandidates{candidateOf(sr.id, sr.ownReport())}
	all[0].voter = true
	own, voters := sr.links.positionOf(sr.id), len(sr.group.voters())
	for _, s := range sr.group.configuration().Servers {
		if string(s.ID) == sr.id {
			continue
		}
		r := sr.monitor.reportOf(s.ID)
		c := candidateOf(string(s.ID), r.reportIfResponsive())
		c.voter = isVoter(s)
		position := sr.links.positionOf(c.id)
		c.hasWorseLinks = position.IsWorseThan(own)
		c.eligible = c.voter && r.isReady() && r.hasSpareSpace && !r.report.GetUnreachable() && !c.hasWorseLinks
		c.reachesMore = c.voter && position.ReachesMoreThan(own, voters)
		c.distance = sr.links.distanceOf(s.ID)
		all = append(all, c)
	}
	return all
}

func candidateOf(id string, r *peerpb.MemberReport) leaderCandidate {
	c := leaderCandidate{id: id, priority: leaderPriorityOf(r), yielded: r.GetYielded()}
	for _, us := range r.GetWriteTimesUs() {
		c.writeLatencies = append(c.writeLatencies, time.Duration(us)*time.Microsecond)
	}
	return c
}

func leaderPriorityOf(r *peerpb.MemberReport) uint32 {
	if r == nil {
		return DefaultLeaderPriority
	}
	return r.GetLeaderPriority()
}

// ownReport returns this member's status report for the metasrv leader.
func (sr *leaderSteering) ownReport() *peerpb.MemberReport {
	r := &peerpb.MemberReport{LeaderPriority: sr.priority.Load()}
	for _, took := range sr.writes.latest() {
		r.WriteTimesUs = append(r.WriteTimesUs, uint64(took.Microseconds()))
	}
	if sr.extendReport != nil {
		sr.extendReport(r)
	}
	if r.Unreachable {
		sr.cooldown.renew(time.Now())
	}
	r.Yielded = sr.cooldown.isActive(time.Now())
	return r
}

// slowDiskLatency returns the write latency of member id if its disk counts as slow, or else 0. It
// always returns 0 on a follower.
func (sr *leaderSteering) slowDiskLatency(id raft.ServerID) time.Duration {
	if all := sr.lastCandidates.Load(); all != nil {
		for _, c := range *all {
			if c.id == string(id) && c.hasSlowDisk(time.Now()) {
				return slices.Min(c.writeLatencies)
			}
		}
	}
	return 0
}

// setPriority implements Node.SetLeaderPriority.
func (sr *leaderSteering) setPriority(priority uint32) { sr.priority.Store(priority) }

// standBack keeps the leadership from returning to this member, which is stepping down.
func (sr *leaderSteering) standBack() {
	now := time.Now()
	sr.cooldown.backOff(now)
	sr.steppedDownAt.Store(&now)
}

// shouldDelayElection reports whether this member must not start an election yet, because another
// member would be a better leader.
func (sr *leaderSteering) shouldDelayElection() bool {
	select {
	case <-sr.life.started:
	default:
		return sr.priority.Load() == 0
	}
	if sr.priority.Load() != 0 && !sr.hasBadLinks() {
		return false
	}
	leaderless := min(time.Since(sr.startedAt), time.Since(sr.group.raft.LastContact()))
	return leaderless < electionDelayFactor*sr.group.raft.ReloadableConfig().HeartbeatTimeout
}

// hasBadLinks reports whether this member has lately stepped down, or whether it lacks the clean
// links to a majority that another voter has.
func (sr *leaderSteering) hasBadLinks() bool {
	if at := sr.steppedDownAt.Load(); at != nil && time.Since(*at) < standBackTime {
		return true
	}
	isClean := func(id string) bool { return sr.links.positionWithout(id, sr.id).Clean }
	return sr.links.positionOf(sr.id).Poor && slices.ContainsFunc(sr.group.voterIDs(), isClean)
}

func (sr *leaderSteering) leaderPriority() uint32 { return sr.priority.Load() }
