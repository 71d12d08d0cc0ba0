package raftfsm

import (
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A metasrv leader can't commit an entry before a majority has stored it. A candidate can't win an
// election before a majority has stored its votes. If the disks of too many members are full, both
// wait for space, and nobody would know why. So the reports of the voters include their disk space.

// majoritySpace is the disk space that a majority of the voters has. Only the metasrv leader knows
// it, and members that know no metasrv leader.
type majoritySpace struct {
	// shortage is nil while a majority has enough space.
	shortage atomic.Pointer[shortage]
}

// shortage says that no majority has enough space, and why.
type shortage struct {
	level disk.Level
	cause string
}

// full returns ErrDiskFull if the disk space of a majority is at level from or worse, and nil
// otherwise.
func (m *majoritySpace) full(from disk.Level) error {
	s := m.shortage.Load()
	if s == nil || s.level < from {
		return nil
	}
	return metasrv.ErrDiskFull.With("writes and elections need free disk space on a majority of the members, but %s. Free some space there; no restart is needed", s.cause)
}

// SetMinFreeDisk changes Config.MinFreeDisk while the member runs.
func (n *Node) SetMinFreeDisk(bytes uint64) { n.disk.SetFloor(bytes) }

// Shortage returns ErrDiskFull if no majority has space left. Only the metasrv leader finds that
// out, and members that know no metasrv leader. The shortage may be the reason why there is no
// leader.
func (n *Node) Shortage() error { return n.majoritySpace.full(disk.Out) }

// shortageOf returns the shortage of a majority, or nil if a majority has space. Silent members
// alone are no shortage: if no disk is full, the problem is something else.
func shortageOf(reports []memberReport) *shortage {
	var causes, silent []string
	with := map[disk.Level]int{} // the number of voters that answer, by their level
	for _, v := range reports {
		if v.missed >= patientLooks {
			silent = append(silent, fmt.Sprintf("member %s does not answer", v.id))
			continue
		}
		if v.level != disk.Enough {
			causes = append(causes, fmt.Sprintf("the disk of member %s is full", v.id))
		}
		with[v.level]++
	}
	need := len(reports)/2 + 1
	if len(causes) == 0 || with[disk.Enough] >= need {
		return nil
	}
	s := &shortage{level: disk.Out, cause: strings.Join(append(causes, silent...), ", ")}
	if with[disk.Enough]+with[disk.Low] >= need {
		s.level = disk.Low
	}
	return s
}

func (n *Node) noteMajoritySpace(now *shortage) {
	was := n.majoritySpace.shortage.Swap(now)
	switch {
	case was == nil && now != nil:
		n.log.Error("no majority of the members has free disk space: writes are refused, but reads still work. Free some space there; no restart is needed",
			"cause", now.cause)
	case was != nil && now == nil:
		n.log.Info("a majority of the members has free disk space again, so writes are accepted")
	}
}

func toldSpace(answer *peerpb.TermResponse) disk.Level {
	switch {
	case answer.GetDiskOut():
		return disk.Out
	case answer.GetDiskLow():
		return disk.Low
	}
	return disk.Enough
}

// requireSpace returns ErrDiskFull if this member's disk, or the disks of a majority, have no space
// for a proposal. Commands of clients are refused first. The last space is for duties, and for the
// records that members publish about themselves.
func (n *Node) requireSpace(proposal state.Proposal) error {
	from := disk.Low
	if proposal.PlannedTerm != 0 || proposal.Kind == storagepb.CommandKind_COMMAND_KIND_PUBLISH_MEMBER {
		from = disk.Out
	}
	if err := n.disk.Full(from); err != nil {
		return err
	}
	return n.majoritySpace.full(from)
}
