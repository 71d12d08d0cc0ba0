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

// Commits and elections both need disk writes on a quorum, so they stall if too many disks are
// full. Voters report their free space so that such a stall can be explained in an error.

// diskShortage describes a situation in which fewer than a quorum of voters have enough disk space.
type diskShortage struct {
	level disk.Level
	cause string
	// full has the ids of the voters whose disks are full.
	full []string
}

// checkQuorumDiskSpace returns ErrDiskFull if the cluster-wide disk shortage is at the given level
// or worse.
func (mm *memberMonitor) checkQuorumDiskSpace(threshold disk.Level) error {
	return mm.shortage.Load().check(threshold)
}

// check returns ErrDiskFull if s is at the given level or worse. s may be nil.
func (s *diskShortage) check(threshold disk.Level) error {
	if s == nil || s.level < threshold {
		return nil
	}
	return metasrv.ErrDiskFull.With("writes and elections need free disk space on a majority of the members, but %s. Free some space there; no restart is needed", s.cause)
}

// quorumDiskShortage returns a diskShortage if fewer than a quorum of the voters in reports respond
// and have enough space. It returns nil if no disk is full, even if many voters are unresponsive.
func quorumDiskShortage(reports []memberReport) *diskShortage {
	var causes, silent, full []string
	with := map[disk.Level]int{} // responsive voters per disk level
	for _, v := range reports {
		if v.missedPolls >= maxMissedPolls {
			silent = append(silent, fmt.Sprintf("member %s does not answer", v.id))
			continue
		}
		if v.diskLevel != disk.LevelOK {
			causes = append(causes, fmt.Sprintf("the disk of member %s is full", v.id))
			full = append(full, v.id)
		}
		with[v.diskLevel]++
	}
	need := len(reports)/2 + 1
	if len(causes) == 0 || with[disk.LevelOK] >= need {
		return nil
	}
	s := &diskShortage{level: disk.LevelExhausted, cause: strings.Join(append(causes, silent...), ", "), full: full}
	if with[disk.LevelOK]+with[disk.LevelLow] >= need {
		s.level = disk.LevelLow
	}
	return s
}

func (mm *memberMonitor) setDiskShortage(now *diskShortage) {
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
		return disk.LevelExhausted
	case resp.GetDiskLow():
		return disk.LevelLow
	}
	return disk.LevelOK
}

// checkDiskSpaceForProposal returns ErrDiskFull unless this member and a quorum have disk space for
// proposal. Client commands are refused as soon as space is low. The leader's internal commands and
// member records may use the reserved space. Events may not, because a failed write costs the
// leadership, and a full disk causes events.
func (mm *memberMonitor) checkDiskSpaceForProposal(proposal state.Proposal) error {
	from := disk.LevelLow
	isDuty := proposal.PlannedTerm != 0 && proposal.Kind != storagepb.CommandKind_COMMAND_KIND_RECORD_EVENTS
	if isDuty || proposal.Kind == storagepb.CommandKind_COMMAND_KIND_PUBLISH_MEMBER {
		from = disk.LevelExhausted
	}
	if err := mm.disk.CheckLevel(from); err != nil {
		return err
	}
	return mm.checkQuorumDiskSpace(from)
}
