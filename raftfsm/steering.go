package raftfsm

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// Raft keeps a leader as long as it reaches a majority. But each commit waits for the leader's own
// disk, and an operator may prefer some members. So the metasrv leader compares itself with the
// others once a second, and hands over to a member that is clearly better.
//
// The leadership doesn't bounce. A disk counts as slow only beside much faster ones, a member must
// have been fit for a while, and a member that has given way doesn't get the leadership back soon.
// That matters if leading itself makes a disk slow, as a backup may.

// DefaultLeaderPriority is the priority of a member that sets none, or that runs an earlier
// release.
const DefaultLeaderPriority = 1

const (
	steerPeriod = time.Second
	// slowAfter is how long a disk must look slow before it counts as slow.
	slowAfter = 3 * time.Second
	// fitAfter is how long a member must have been fit in this term before it gets the leadership
	// because of its priority. A leader with priority 0 waits only for fitAfterLastResort.
	fitAfter, fitAfterLastResort = 10 * time.Second, time.Second
	// steerPause is the pause after a failed attempt to hand over, because an attempt may stall
	// writes.
	steerPause = 5 * time.Second
	// yieldedLasts is how long a member reports that it has given way.
	yieldedLasts = 5 * time.Minute
	// probePeriod is the time between two empty entries that show whether a disk is still slow.
	probePeriod = 10 * time.Second
	// lastResortDelay is how long a member with priority 0 lets the others stand for election
	// first, in multiples of Timing.Heartbeat. Raft makes a follower wait for up to three of them.
	lastResortDelay = 6
)

// contender is a member as the metasrv leader judges it.
type contender struct {
	id       string
	voter    bool
	priority uint32
	writes   writeTimes
	// able says that the member answers, votes, is ready, has disk space, and is reached by nodes.
	able bool
	// yielded says that the member has lately given way.
	yielded bool
	// ableSince and slowSince are the times since which the member has been able, and since which
	// its disk has looked slow. They are zero if it isn't, or doesn't.
	ableSince, slowSince time.Time
}

func lasted(since, now time.Time, least time.Duration) bool {
	return !since.IsZero() && now.Sub(since) >= least
}

func (c *contender) isSlow(now time.Time) bool { return lasted(c.slowSince, now, slowAfter) }

// contenders has all members. The first one is the metasrv leader.
type contenders []contender

// judge sets the times of the members, given their times at the previous look. doubtful reports
// whether the latest write of a disk was slow, although the disk doesn't count as slow yet.
func (all contenders) judge(before contenders, now time.Time) (doubtful bool) {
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
		c, was := &all[i], contender{}
		if j := slices.IndexFunc(before, func(b contender) bool { return b.id == c.id }); j >= 0 {
			was = before[j]
		}
		others, majority := all.writesBeside(c.id)
		c.ableSince = since(c.able, was.ableSince)
		c.slowSince = since(len(c.writes) >= timedWrites && isSlow(slices.Min(c.writes), others, majority), was.slowSince)
		doubtful = doubtful || len(c.writes) > 0 && !c.isSlow(now) && isSlow(c.writes[len(c.writes)-1], others, majority)
	}
	return doubtful
}

// writesBeside returns the writes of the voters without one member, and the size of a majority.
func (all contenders) writesBeside(id string) (others []writeTimes, majority int) {
	voters := 0
	for _, c := range all {
		if !c.voter {
			continue
		}
		if voters++; c.id != id {
			others = append(others, c.writes)
		}
	}
	return others, voters/2 + 1
}

// better returns the member to which the metasrv leader should hand over, and why. It returns "" if
// the leader should stay.
func (all contenders) better(now time.Time) (id, why string) {
	own := &all[0]
	var best *contender
	for i := 1; i < len(all); i++ {
		c, sound := &all[i], all[i].slowSince.IsZero()
		switch {
		case !c.able || c.priority == 0:
		case best != nil && !c.precedes(best):
		case own.priority == 0 && lasted(c.ableSince, now, fitAfterLastResort):
			best, why = c, "its leader priority is 0"
		case own.isSlow(now) && sound && !c.yielded:
			best, why = c, fmt.Sprintf("its disk needs %s for a write, much longer than the others", slices.Min(own.writes).Round(time.Millisecond))
		case c.priority > own.priority && sound && !c.yielded && lasted(c.ableSince, now, fitAfter):
			best, why = c, "another member has a higher leader priority"
		}
	}
	if best == nil {
		return "", ""
	}
	return best.id, why
}

// precedes reports whether c is a better successor than other.
func (c *contender) precedes(other *contender) bool {
	if sound := c.slowSince.IsZero(); sound != other.slowSince.IsZero() {
		return sound
	}
	if c.yielded != other.yielded {
		return other.yielded
	}
	return c.priority > other.priority
}

// steering moves the leadership to a member with a faster disk or a higher priority.
type steering struct {
	id                 string
	timing             Timing
	extendReport       func(*peerpb.MemberReport)
	log                *slog.Logger
	writes             *writeTimer
	transferLeadership transferFunc
	life               *lifecycle
	group              *raftGroup
	monitor            *memberMonitor
	leader             *leaderState

	// opened is when the member started.
	opened time.Time
	// priority is Config.LeaderPriority.
	priority atomic.Uint32
	// yieldedAt is when this member last gave up the leadership because of its own fault, or nil.
	yieldedAt atomic.Pointer[time.Time]
	// latest is the result of the last evaluation. It is nil unless this member leads.
	latest atomic.Pointer[contenders]
}

// run hands the leadership over whenever another member is clearly better, until ctx ends.
func (sr *steering) run(ctx context.Context) {
	defer sr.latest.Store(nil)
	var all contenders
	var probe <-chan error
	var probed time.Time
	for sleep(ctx, steerPeriod); ctx.Err() == nil; sleep(ctx, steerPeriod) {
		now, judged := time.Now(), sr.listCandidates()
		doubtful := judged.judge(all, now)
		all = judged
		sr.latest.Store(&judged)
		if id, why := all.better(now); id != "" {
			sr.yieldTo(ctx, id, why, all[0].isSlow(now))
			continue
		}
		// Without writes, a member would be judged by its last ones for ever.
		stale := now.Sub(probed) >= probePeriod && slices.ContainsFunc(all, func(c contender) bool { return c.isSlow(now) })
		if (doubtful || stale) && (probe == nil || len(probe) > 0) {
			probe, probed = sr.leader.proposeEmpty(), now
		}
	}
}

// yieldTo hands the leadership over to a member. unfit says that this member is at fault.
func (sr *steering) yieldTo(ctx context.Context, id, why string, unfit bool) {
	if unfit {
		sr.markYielded()
	}
	sr.log.Warn("this member hands the metasrv leadership over, because "+why, "to", id)
	bounded, cancel := context.WithTimeout(ctx, yieldTimeout+4*sr.writes.latest().longest())
	defer cancel()
	if _, err := sr.transferLeadership(bounded, id); err != nil && ctx.Err() == nil {
		sr.log.Warn("the metasrv leadership was not handed over", "error", err)
		sleep(ctx, steerPause)
	}
}

// listCandidates returns the members by their latest reports.
func (sr *steering) listCandidates() contenders {
	all := contenders{contenderOf(sr.id, sr.ownReport())}
	all[0].voter = true
	for _, s := range sr.group.configuration().Servers {
		if string(s.ID) == sr.id {
			continue
		}
		r := sr.monitor.reportOf(s.ID)
		c := contenderOf(string(s.ID), r.fresh())
		c.voter = isVoter(s)
		c.able = c.voter && r.isReady() && r.ample && !r.report.GetUnreachable()
		all = append(all, c)
	}
	return all
}

func contenderOf(id string, r *peerpb.MemberReport) contender {
	c := contender{id: id, priority: priorityOf(r), yielded: r.GetYielded()}
	for _, us := range r.GetWriteTimesUs() {
		c.writes = append(c.writes, time.Duration(us)*time.Microsecond)
	}
	return c
}

func priorityOf(r *peerpb.MemberReport) uint32 {
	if r == nil {
		return DefaultLeaderPriority
	}
	return r.GetLeaderPriority()
}

// ownReport returns what this member tells the metasrv leader about itself.
func (sr *steering) ownReport() *peerpb.MemberReport {
	r := &peerpb.MemberReport{LeaderPriority: sr.priority.Load()}
	for _, took := range sr.writes.latest() {
		r.WriteTimesUs = append(r.WriteTimesUs, uint64(took.Microseconds()))
	}
	if sr.extendReport != nil {
		sr.extendReport(r)
	}
	if r.Unreachable {
		sr.markYielded()
	}
	yielded := sr.yieldedAt.Load()
	r.Yielded = yielded != nil && time.Since(*yielded) < yieldedLasts
	return r
}

func (sr *steering) markYielded() { sr.yieldedAt.Store(new(time.Now())) }

// slowDisk returns how long the writes of a member take if its disk is clearly slower than the
// others, or else 0. Only the metasrv leader knows it.
func (sr *steering) slowDisk(id raft.ServerID) time.Duration {
	if all := sr.latest.Load(); all != nil {
		for _, c := range *all {
			if c.id == string(id) && c.isSlow(time.Now()) {
				return slices.Min(c.writes)
			}
		}
	}
	return 0
}

// setPriority implements Node.SetLeaderPriority.
func (sr *steering) setPriority(priority uint32) { sr.priority.Store(priority) }

// delaysElection reports whether this member must not stand for election yet, because its priority
// is 0.
func (sr *steering) delaysElection() bool {
	if sr.priority.Load() != 0 {
		return false
	}
	select {
	case <-sr.life.started:
	default:
		return true
	}
	return min(time.Since(sr.opened), time.Since(sr.group.raft.LastContact())) < lastResortDelay*sr.timing.Heartbeat
}

func (sr *steering) leaderPriority() uint32 { return sr.priority.Load() }
