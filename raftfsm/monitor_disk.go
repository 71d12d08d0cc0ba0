package raftfsm

import (
	"fmt"
	"strings"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A metasrv leader can't commit an entry before a majority has stored it. A candidate can't win an
// election before a majority has stored its votes. If the disks of too many members are full, both
// wait for space, and nobody would know why. So the reports of the voters include their disk space.

// diskShortage says that no majority has enough space, and why.
type diskShortage struct {
	level disk.Level
	cause string
}

// majorityFull returns ErrDiskFull if the disk space of a majority is at level from or worse, and
// nil otherwise.
func (mm *memberMonitor) majorityFull(from disk.Level) error {
	s := mm.shortage.Load()
	if s == nil || s.level < from {
		return nil
	}
	return metasrv.ErrDiskFull.With("writes and elections need free disk space on a majority of the members, but %s. Free some space there; no restart is needed", s.cause)
}

// shortageOf returns the shortage of a majority, or nil if a majority has space. Silent members
// alone are no shortage: if no disk is full, the problem is something else.
func shortageOf(reports []memberReport) *diskShortage {
	var causes, silent []string
	with := map[disk.Level]int{} // the number of voters that respond, by their level
	for _, v := range reports {
		if v.missed >= maxMissedPolls {
			silent = append(silent, fmt.Sprintf("member %s does not answer", v.id))
			continue
		}
		if v.diskLevel != disk.Enough {
			causes = append(causes, fmt.Sprintf("the disk of member %s is full", v.id))
		}
		with[v.diskLevel]++
	}
	need := len(reports)/2 + 1
	if len(causes) == 0 || with[disk.Enough] >= need {
		return nil
	}
	s := &diskShortage{level: disk.Out, cause: strings.Join(append(causes, silent...), ", ")}
	if with[disk.Enough]+with[disk.Low] >= need {
		s.level = disk.Low
	}
	return s
}

func (mm *memberMonitor) setShortage(now *diskShortage) {
	was := mm.shortage.Swap(now)
	switch {
	case was == nil && now != nil:
		mm.log.Error("no majority of the members has free disk space: writes are refused, but reads still work. Free some space there; no restart is needed",
			"cause", now.cause)
	case was != nil && now == nil:
		mm.log.Info("a majority of the members has free disk space again, so writes are accepted")
	}
}

func diskLevelOf(resp *peerpb.TermResponse) disk.Level {
	switch {
	case resp.GetDiskOut():
		return disk.Out
	case resp.GetDiskLow():
		return disk.Low
	}
	return disk.Enough
}

// requireSpace returns ErrDiskFull if this member's disk, or the disks of a majority, have no space
// for a proposal. Commands of clients are refused first. The last space is for duties, and for the
// records that members publish about themselves.
func (mm *memberMonitor) requireSpace(proposal state.Proposal) error {
	from := disk.Low
	if proposal.PlannedTerm != 0 || proposal.Kind == storagepb.CommandKind_COMMAND_KIND_PUBLISH_MEMBER {
		from = disk.Out
	}
	if err := mm.disk.Full(from); err != nil {
		return err
	}
	return mm.majorityFull(from)
}
