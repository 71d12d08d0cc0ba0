package raftfsm

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
)

// maxMissedPolls is the number of consecutive failed polls after which a member counts as
// unresponsive.
const maxMissedPolls = 3

// memberReport is the status that a member reported last.
type memberReport struct {
	id        string
	voter     bool
	diskLevel disk.Level
	// missedPolls is the number of consecutive polls that the member has not responded to.
	missedPolls int
	// notReadyReason is why clients should not use the member.
	notReadyReason string
	// notices are the member's warnings for an operator.
	notices []string
	// hasSpareSpace is true if the member's free disk space exceeds the minimum by a safety margin.
	hasSpareSpace bool
	// responded is true once the member has responded to a poll during this member's leadership.
	// report is nil for members of an earlier release.
	responded bool
	report    *peerpb.MemberReport
}

// isReady reports whether the member responded to the latest poll and reported itself ready.
func (r memberReport) isReady() bool {
	return r.responded && r.missedPolls == 0 && r.notReadyReason == ""
}

// reportIfResponsive returns the member's last report, or nil if the member is unresponsive.
func (r memberReport) reportIfResponsive() *peerpb.MemberReport {
	if r.missedPolls >= maxMissedPolls {
		return nil
	}
	return r.report
}

// memberMonitor polls the other members for their health and disk space. It is idle and empty while
// another member leads.
type memberMonitor struct {
	id     string
	timing Timing
	log    *slog.Logger
	disk   *disk.Space
	group  *raftGroup
	peers  *peerClient

	// reports holds the latest status of each other member. It is nil unless this member leads.
	reports atomic.Pointer[map[raft.ServerID]memberReport]
	// shortage is nil while a majority of the voters has enough disk space.
	shortage   atomic.Pointer[diskShortage]
	heartbeats heartbeatFailures
}

// reportOf returns the latest status of member id, or the zero value.
func (mm *memberMonitor) reportOf(id raft.ServerID) memberReport {
	if latest := mm.reports.Load(); latest != nil {
		return (*latest)[id]
	}
	return memberReport{}
}

// mayHaveSpace is false if member id has reported that its disk is full.
func (mm *memberMonitor) mayHaveSpace(id raft.ServerID) bool {
	return mm.reportOf(id).diskLevel == disk.LevelOK
}

// run polls the other members while this member leads or there is no known leader. It runs until
// ctx is done.
func (mm *memberMonitor) run(ctx context.Context) {
	ticker := time.NewTicker(disk.MeasureInterval)
	defer ticker.Stop()
	known := map[raft.ServerID]*memberReport{}
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if _, leader := mm.group.raft.LeaderWithID(); leader != "" && string(leader) != mm.id {
			mm.shortage.Store(nil)
			mm.reports.Store(nil)
			clear(known)
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, disk.MeasureInterval)
		reports := mm.poll(bounded, known)
		cancel()
		if ctx.Err() == nil {
			mm.setDiskShortage(quorumDiskShortage(voterReports(reports)))
			mm.setReports(reports)
		}
	}
}

// poll fetches the status of the voters, and on the metasrv leader also of the non-voters. An
// unresponsive member keeps its previous status.
func (mm *memberMonitor) poll(ctx context.Context, known map[raft.ServerID]*memberReport) []memberReport {
	asked, leads := mm.group.voters(), mm.group.raft.State() == raft.Leader
	if leads {
		asked = mm.group.configuration().Servers
	}
	// Request readiness only while leading. During an election all members report "not ready", and
	// the winner would start its term with those outdated results.
	responses := mm.peers.fetchStatuses(ctx, asked, leads)
	var reports []memberReport
	for _, s := range asked {
		v := known[s.ID]
		if v == nil {
			v = &memberReport{id: string(s.ID)}
			known[s.ID] = v
		}
		v.voter = isVoter(s)
		resp, responded := responses[s.ID]
		switch {
		case v.id == mm.id:
			v.diskLevel = mm.disk.Level()
		case responded:
			v.diskLevel, v.missedPolls = diskLevelOf(resp), 0
			v.notReadyReason, v.notices = resp.GetNotReady(), resp.GetNotices()
			v.hasSpareSpace, v.responded, v.report = resp.GetHasSpace(), leads, resp.GetReport()
		default:
			v.missedPolls++
		}
		reports = append(reports, *v)
	}
	return reports
}

// voterReports returns the reports of the members that vote.
func voterReports(reports []memberReport) []memberReport {
	return slices.DeleteFunc(slices.Clone(reports), func(r memberReport) bool { return !r.voter })
}

// setReports keeps the reports of the other members while this member leads.
func (mm *memberMonitor) setReports(reports []memberReport) {
	if mm.group.raft.State() != raft.Leader {
		mm.reports.Store(nil)
		return
	}
	others := make(map[raft.ServerID]memberReport, len(reports))
	for _, v := range reports {
		if v.id != mm.id {
			others[raft.ServerID(v.id)] = v
		}
	}
	mm.reports.Store(&others)
}

// unresponsiveDuration returns how long a member has not responded to raft's heartbeats, or 0.
func (mm *memberMonitor) unresponsiveDuration(id raft.ServerID) time.Duration {
	return mm.heartbeats.unresponsiveDuration(id, mm.timing.Heartbeat)
}

// observeRaft subscribes to raft's heartbeat failures.
func (mm *memberMonitor) observeRaft() { mm.heartbeats.watch(mm.group.raft) }

// checkDiskSpaceForEntry returns ErrDiskFull if disk space is low on this member or on too many
// voters. Call it before proposing, because a leader that fails to write an entry loses its
// leadership.
func (mm *memberMonitor) checkDiskSpaceForEntry() error {
	if err := mm.disk.CheckLevel(disk.LevelLow); err != nil {
		return err
	}
	return mm.checkQuorumDiskSpace(disk.LevelLow)
}
