package raftfsm

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// ProbeMembers asks the other members with the given ids for their status now. It returns those
// that respond within Timing.PeerTimeout and know no later term, with the status from the response.
func (n *Node) ProbeMembers(ctx context.Context, ids []string) (responding []Member) {
	term := n.group.raft.CurrentTerm()
	asked := slices.DeleteFunc(slices.Clone(n.group.configuration().Servers), func(s raft.Server) bool {
		return !slices.Contains(ids, string(s.ID))
	})
	responses := n.peers.fetchStatuses(ctx, asked, true)
	for _, m := range n.Members() {
		resp := responses[raft.ServerID(m.Record.GetId())]
		if resp.GetTerm() == 0 || resp.GetTerm() > term {
			continue
		}
		m.DiskFull = diskLevelOf(resp) != disk.LevelOK
		m.NotReady = resp.GetNotReady()
		m.Notices = resp.GetNotices()
		m.Report = resp.GetReport()
		responding = append(responding, m)
	}
	return responding
}

// UnansweredFor returns for about how long the member id has not responded to the polls of the
// metasrv leader, or 0. It shows a silent cut some seconds before Member.Silent does, but also one
// late response.
func (n *Node) UnansweredFor(id string) time.Duration {
	return time.Duration(n.monitor.reportOf(raft.ServerID(id)).missedPolls) * disk.MeasureInterval
}
