package groups

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/shell"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// GroupPlan is the decision whether to elect a new writer for a group, and which node.
type GroupPlan struct {
	// Elect is the node to make the writer, or 0.
	Elect       metasrv.NodeID
	Incarnation metasrv.Incarnation
	// Failed is true if the election also removes the current writer from the in-sync set.
	Failed bool
	// Unclean is true if the elected node is not in sync. Unable is true if the current writer is
	// live, but doesn't write.
	Unclean, Unable bool
	// Reason explains to operators why there is an election.
	Reason string
	// Problem explains to operators why nobody can be elected although the group needs a writer.
	Problem string
	// Remedy says what an operator can do about Problem, besides starting the nodes.
	Remedy GroupRemedy
	// Waits explains to operators why the writer must be replaced. It is set while the election
	// waits for the writer's lease to expire.
	Waits string
}

// GroupRemedy is advice for an operator, and the command that goes with it. It may be empty.
type GroupRemedy struct{ Advice, Command string }

var showQuarantine = GroupRemedy{"See what the restore waits for", "metactl quarantine show"}

// Plan decides whether the group needs a new writer, and which node to elect.
func (v GroupView) Plan(c timing.Config) GroupPlan {
	g := v.Group
	p := groupPlanner{Config: c, group: g, members: v.Members, writerHasLease: v.Leased, pauseReason: v.Paused}
	switch {
	case g.Restored && (g.Epoch > 0 || slices.ContainsFunc(v.Members, GroupMember.hasSeenWriter)):
		return p.planAfterRestore(v.Due, v.AcceptLoss)
	case g.Restored && (v.Quarantined || !v.Due):
		return GroupPlan{} // the group looks new, but a node with data may yet report
	case g.Epoch == 0:
		return p.planFirstElection(v.Known)
	case g.SuccessorNodeId != 0:
		return p.planHandover()
	}
	return p.planFailover()
}

type groupPlanner struct {
	timing.Config
	group          *storagepb.GroupRecord
	members        []GroupMember
	writerHasLease bool
	pauseReason    string
}

// member returns the member with the given node id, or the zero value if there is none.
func (p groupPlanner) member(id uint64) GroupMember {
	if i := slices.IndexFunc(p.members, func(m GroupMember) bool { return uint64(m.ID) == id }); i >= 0 {
		return p.members[i]
	}
	return GroupMember{}
}

// planFirstElection plans the election of a group that has no writer or in-sync set yet. It prefers
// a node that already acts as the writer, from before the group used metasrv. Otherwise it gives
// all nodes time to report, and picks the longest log.
func (p groupPlanner) planFirstElection(known time.Duration) GroupPlan {
	chosen, ok := p.bestCandidate(func(m GroupMember) bool { return true })
	switch {
	case !ok:
		return GroupPlan{Problem: p.noCandidateMessage("has no writer yet")}
	case !chosen.Report.Leads && known < firstElectionWaitHeartbeats*p.Interval:
		return GroupPlan{}
	}
	return GroupPlan{Elect: chosen.ID, Incarnation: chosen.Incarnation, Reason: "the group had no writer"}
}

// firstElectionWaitHeartbeats is the number of heartbeat intervals that a new metasrv leader waits
// for a group's nodes to report.
const firstElectionWaitHeartbeats = 3

// planHandover plans the election that completes a handover. The successor is elected once the
// writer has stopped or its lease has expired. If the successor is unavailable, the writer is
// re-elected in a new epoch.
func (p groupPlanner) planHandover() GroupPlan {
	writer, successor := p.member(p.group.WriterNodeId), p.member(p.group.SuccessorNodeId)
	if !successor.isElectable() || !successor.InSync || successor.ID == writer.ID {
		if successor.InSync && successor.Registered && successor.CanWrite && !p.isSilent(successor) && successor.ID != writer.ID {
			return GroupPlan{} // wait for the successor's next heartbeat
		}
		if writer.isElectable() && writer.InSync {
			return GroupPlan{
				Elect: writer.ID, Incarnation: writer.Incarnation,
				Reason: fmt.Sprintf("node %d can't take over, so node %d continues", p.group.SuccessorNodeId, writer.ID),
			}
		}
		return p.planFailover()
	}
	if p.writerHasLease && !p.hasStopped(writer) {
		return GroupPlan{}
	}
	return GroupPlan{
		Elect: successor.ID, Incarnation: successor.Incarnation,
		Reason: fmt.Sprintf("node %d hands over", p.group.WriterNodeId),
	}
}

// hasStopped reports whether the writer has confirmed that it stopped writing for the handover.
func (p groupPlanner) hasStopped(writer GroupMember) bool {
	r := writer.Report
	return writer.Registered && !r.Leads && r.Epoch == p.group.Epoch && r.Version >= p.group.Version
}

// planFailover plans a failover if the writer has failed and its lease has expired
// (docs/correctness.md, rule 17).
func (p groupPlanner) planFailover() GroupPlan {
	writer := p.member(p.group.WriterNodeId)
	why := ""
	switch {
	case writer.ID == 0:
		why = fmt.Sprintf("its writer, node %d, has left it", p.group.WriterNodeId)
	case writer.Registered && !writer.CanWrite:
		return GroupPlan{Problem: fmt.Sprintf("its writer, node %d, no longer keeps leases, so nobody can take over from it", writer.ID)}
	case !writer.InSync:
		why = fmt.Sprintf("its writer, node %d, came back with other storage", writer.ID)
	case !writer.Registered:
		why = fmt.Sprintf("its writer, node %d, is no longer registered", writer.ID)
	case p.isSilent(writer), p.writerHasLease && writer.Silence >= p.SuspectAfter:
		why = fmt.Sprintf("its writer, node %d, sends no heartbeats", writer.ID)
		if writer.Unreporting {
			why = fmt.Sprintf("its writer, node %d, sends only heartbeats without a report", writer.ID)
		}
	case writer.SetBack:
		why = fmt.Sprintf("its writer, node %d, has fewer writes than before: its disk was set back to an earlier state", writer.ID)
	case writer.Unable:
		why = fmt.Sprintf("its writer, node %d, was told to write, but does not", writer.ID)
	default:
		return GroupPlan{}
	}
	switch {
	case p.writerHasLease:
		return GroupPlan{Waits: why}
	case p.pauseReason != "":
		return GroupPlan{Problem: why + ", and metasrv elects no other writer at the moment: " + p.pauseReason}
	}
	next := succession.FindSuccessors(p.members, p.asReplica, false)
	unable := p.asReplica(writer).Condition == succession.Unable
	// If the writer is live but can't write, skip candidates in backoff. Otherwise two broken nodes
	// would replace each other forever.
	chosen, ok := p.bestCandidate(func(m GroupMember) bool { return hasMember(next.Candidates, m.ID) && (!unable || !m.Avoided) })
	if !ok {
		return GroupPlan{Problem: p.noCandidateMessage(why) + p.reattachStorageHint(), Remedy: p.remedyForOldDisks()}
	}
	return GroupPlan{Elect: chosen.ID, Incarnation: chosen.Incarnation, Failed: hasMember(next.Failed, writer.ID), Unable: unable, Reason: why}
}

// asReplica converts m to a succession.Replica, so that groups use the same election rules as
// regions.
func (p groupPlanner) asReplica(m GroupMember) succession.Replica {
	r := succession.Replica{Leads: uint64(m.ID) == p.group.WriterNodeId, InSync: m.InSync}
	switch {
	case !m.Registered:
		r.Condition = succession.Removed
	case !m.CanWrite:
		r.Condition = succession.Unleased
	case m.SetBack:
		r.Condition = succession.SetBack
	case p.isSilent(m):
		r.Condition = succession.Failed
	case m.Unable:
		r.Condition = succession.Unable
	case !m.isElectable():
		r.Condition = succession.Silent
	}
	return r
}

func hasMember(members []GroupMember, id metasrv.NodeID) bool {
	return slices.ContainsFunc(members, func(m GroupMember) bool { return m.ID == id })
}

// reattachStorageHint returns a hint to restart a node on a previous data folder that has all
// writes, or "" if there is no such folder.
func (p groupPlanner) reattachStorageHint() string {
	for _, m := range p.members {
		if m.Storage != "" {
			return fmt.Sprintf(": start node %d with storage %s again", m.ID, m.Storage)
		}
	}
	return ""
}

// remedyForOldDisks returns a remedy if a disk was set back, and no other folder has all writes.
func (p groupPlanner) remedyForOldDisks() GroupRemedy {
	if p.reattachStorageHint() != "" || !slices.ContainsFunc(p.members, func(m GroupMember) bool { return m.SetBack }) {
		return GroupRemedy{}
	}
	return GroupRemedy{
		"Start its nodes on their newest disks. If these are lost",
		"metactl group elect " + shell.Args([]string{p.group.Name, "NODE"}, "--lose-writes"),
	}
}

// planAfterRestore plans the first election after a restore, which picks the member with the newest
// log. Any member may have been the writer since the backup, so all must report first. An empty log
// in a different data folder doesn't count, because the real disk may be unmounted.
//
// A group created after the backup has no complete member list in the state. Only its last writer
// knows all members, so that node must report too.
func (p groupPlanner) planAfterRestore(due, acceptLoss bool) GroupPlan {
	var heard []GroupMember
	var silent []metasrv.NodeID
	hasLog := func(m GroupMember) bool { return m.Report.Log() != succession.LogPosition{} }
	written := slices.ContainsFunc(p.members, hasLog)
	for _, m := range p.members {
		unmounted := written
		if r := registry.MemberOf(p.group, uint64(m.ID)); r != nil && r.CompleteStorageGeneration != nil {
			unmounted = *r.CompleteStorageGeneration != r.StorageGeneration
		}
		switch {
		case m.Registered && !m.CanWrite && m.State == metasrvpb.NodeState_NODE_STATE_LIVE:
		case !m.Final, unmounted && !hasLog(m):
			silent = append(silent, m.ID)
		default:
			heard = append(heard, m)
		}
		for _, f := range m.Report.Followers { // a follower may have joined after the backup
			if id := metasrv.NodeID(f.GetPeer().GetId()); !hasMember(p.members, id) {
				silent = append(silent, id)
			}
		}
	}
	switch {
	case !due:
		return GroupPlan{Problem: "its nodes are being compared after the restore"}
	case len(heard) == 0, len(silent) > 0 && !acceptLoss:
		return GroupPlan{Problem: fmt.Sprintf("nodes %v may have newer writes, but have reported none since the restore%s",
			slices.Compact(slices.Sorted(slices.Values(silent))), p.reattachStorageHint()), Remedy: showQuarantine}
	}
	newest := slices.MaxFunc(heard, func(a, b GroupMember) int {
		return cmp.Or(
			a.Report.Log().Compare(b.Report.Log()), cmp.Compare(a.Report.Epoch, b.Report.Epoch), compareBools(a.Report.Leads, b.Report.Leads),
			compareBools(uint64(a.ID) == p.group.WriterNodeId, uint64(b.ID) == p.group.WriterNodeId),
		)
	})
	if p.group.Epoch == 0 && !acceptLoss && !slices.ContainsFunc(heard, func(m GroupMember) bool { return m.Report.Leads && m.Report.Log() == newest.Report.Log() }) {
		return GroupPlan{
			Problem: "a node that has not registered since the restore may have newer writes. If all its nodes run, there is none", Remedy: showQuarantine,
		}
	}
	return GroupPlan{Elect: newest.ID, Incarnation: newest.Incarnation, Unclean: true, Reason: "it has the newest log after the restore"}
}

// isSilent reports whether m has sent no report for longer than a lease. The timeout is at least
// firstElectionWaitHeartbeats intervals, so that nodes can find a new metasrv leader.
func (p groupPlanner) isSilent(m GroupMember) bool {
	return m.Silence > max(timing.LeaseWithMargin(p.Lease), firstElectionWaitHeartbeats*p.Interval)
}

// bestCandidate returns the best live member that passes the filter, or false if there is none. It
// prefers nodes that are not draining, then the longest log, then the lowest id. In the first
// election, a node that already acts as the writer comes first.
func (p groupPlanner) bestCandidate(filter func(GroupMember) bool) (GroupMember, bool) {
	var candidates []GroupMember
	for _, m := range p.members {
		if m.isElectable() && filter(m) {
			candidates = append(candidates, m)
		}
	}
	if len(candidates) == 0 {
		return GroupMember{}, false
	}
	return slices.MinFunc(candidates, func(a, b GroupMember) int {
		return cmp.Or(
			-compareBools(p.group.Epoch == 0 && a.Report.Leads, p.group.Epoch == 0 && b.Report.Leads),
			compareBools(a.Draining, b.Draining),
			-a.Report.Log().Compare(b.Report.Log()),
			cmp.Compare(a.ID, b.ID),
		)
	}), true
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// noCandidateMessage returns the given reason, followed by an explanation that no member can be
// elected.
func (p groupPlanner) noCandidateMessage(why string) string {
	if p.group.Epoch == 0 {
		return why + ", and none of its nodes is live and keeps leases"
	}
	return why + ", and none of the other nodes in sync is live and keeps leases"
}

// Command returns the ChangeGroup command that performs the planned election in g.
func (p GroupPlan) Command(g *storagepb.GroupRecord) *storagepb.ChangeGroup {
	return &storagepb.ChangeGroup{Name: g.Name, Version: g.Version, Change: &storagepb.ChangeGroup_Elect{Elect: &storagepb.ElectWriter{
		NodeId: uint64(p.Elect), Incarnation: uint64(p.Incarnation), Failed: p.Failed, Unclean: p.Unclean,
	}}}
}
