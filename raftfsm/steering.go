package raftfsm

import (
	"context"
	"fmt"
	"slices"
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

// steer hands the leadership over whenever another member is clearly better, until ctx ends.
func (n *Node) steer(ctx context.Context) {
	defer n.judged.Store(nil)
	var all contenders
	var probe <-chan error
	var probed time.Time
	for sleep(ctx, steerPeriod); ctx.Err() == nil; sleep(ctx, steerPeriod) {
		now, judged := time.Now(), n.contenders()
		doubtful := judged.judge(all, now)
		all = judged
		n.judged.Store(&judged)
		if id, why := all.better(now); id != "" {
			n.giveWay(ctx, id, why, all[0].isSlow(now))
			continue
		}
		// Without writes, a member would be judged by its last ones for ever.
		stale := now.Sub(probed) >= probePeriod && slices.ContainsFunc(all, func(c contender) bool { return c.isSlow(now) })
		if (doubtful || stale) && (probe == nil || len(probe) > 0) {
			probe, probed = n.proposeNothing(), now
		}
	}
}

// giveWay hands the leadership over to a member. unfit says that this member is at fault.
func (n *Node) giveWay(ctx context.Context, id, why string, unfit bool) {
	if unfit {
		n.noteYielded()
	}
	n.log.Warn("this member hands the metasrv leadership over, because "+why, "to", id)
	bounded, cancel := context.WithTimeout(ctx, yieldTimeout+4*n.writes.latest().longest())
	defer cancel()
	if _, err := n.TransferLeadership(bounded, id); err != nil && ctx.Err() == nil {
		n.log.Warn("the metasrv leadership was not handed over", "error", err)
		sleep(ctx, steerPause)
	}
}

// contenders returns the members by their latest reports.
func (n *Node) contenders() contenders {
	all := contenders{contenderOf(n.cfg.MemberID, n.ownReport())}
	all[0].voter = true
	for _, s := range n.configuration().Servers {
		if string(s.ID) == n.cfg.MemberID {
			continue
		}
		r := n.reports.of(s.ID)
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
func (n *Node) ownReport() *peerpb.MemberReport {
	r := &peerpb.MemberReport{LeaderPriority: n.priority.Load()}
	for _, took := range n.writes.latest() {
		r.WriteTimesUs = append(r.WriteTimesUs, uint64(took.Microseconds()))
	}
	if n.cfg.Report != nil {
		n.cfg.Report(r)
	}
	if r.Unreachable {
		n.noteYielded()
	}
	yielded := n.yielded.Load()
	r.Yielded = yielded != nil && time.Since(*yielded) < yieldedLasts
	return r
}

func (n *Node) noteYielded() { n.yielded.Store(new(time.Now())) }

// slowDisk returns how long the writes of a member take if its disk is clearly slower than the
// others, or else 0. Only the metasrv leader knows it.
func (n *Node) slowDisk(id raft.ServerID) time.Duration {
	if all := n.judged.Load(); all != nil {
		for _, c := range *all {
			if c.id == string(id) && c.isSlow(time.Now()) {
				return slices.Min(c.writes)
			}
		}
	}
	return 0
}

// SetLeaderPriority changes Config.LeaderPriority while the member runs.
func (n *Node) SetLeaderPriority(priority uint32) { n.priority.Store(priority) }

// letsOthersStand reports whether this member must not stand for election yet, because its priority
// is 0.
func (n *Node) letsOthersStand() bool {
	if n.priority.Load() != 0 {
		return false
	}
	select {
	case <-n.started:
	default:
		return true
	}
	return min(time.Since(n.opened), time.Since(n.raft.LastContact())) < lastResortDelay*n.cfg.Timing.Heartbeat
}
