package router

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// Lost reports whether replica was created in a different data folder than its node currently uses.
// current is the node's registration, and is valid if registered is true. A lost replica can't
// serve until the node returns to the old folder.
func Lost(replica *storagepb.ReplicaRecord, current metasrv.Registration, registered bool) bool {
	return isLost(replica, current, registered)
}

// Reasons why a region's failover is blocked. They are used in metrics.
const (
	// StandstillUnleased means that the leader's node doesn't use leases, so it can't be fenced.
	StandstillUnleased = "node_keeps_no_leases"
	// StandstillGroup means that the leader's node was its group's writer, and no new writer is
	// elected yet.
	StandstillGroup = "group_has_no_writer"
	// StandstillSilent means that failover waits for an in-sync replica whose node is silent or
	// hasn't opened it yet.
	StandstillSilent = "in_sync_replica_silent"
	// StandstillLost means that every in-sync replica is lost, missing, or on a removed node.
	StandstillLost = "in_sync_replicas_lost"
	// StandstillNoStoreNode means that no other datanode reaches the region's shared store.
	StandstillNoStoreNode = "no_node_reaches_store"
	// StandstillBlocked means that the programs of the running nodes can't apply the region's log.
	StandstillBlocked = "in_sync_replicas_blocked"
)

// FailoverBlockReason returns the reason why region's failover is blocked, as one of the Standstill
// constants.
func FailoverBlockReason(region *storagepb.RegionRecord, condition func(*storagepb.ReplicaRecord) Condition) string {
	why := StandstillLost
	for _, r := range region.GetReplicas() {
		switch c := condition(r); {
		case r.GetReplicaId() == region.GetLeaderReplicaId() && c == GroupSilent:
			return StandstillGroup
		case r.GetReplicaId() == region.GetLeaderReplicaId() && c >= Unleased:
			return StandstillUnleased
		case r.GetInSync() && !c.Gone():
			why = StandstillSilent
		}
	}
	return why
}

// Health generates the region problem messages that operators see. Its callbacks supply the replica
// status known from heartbeats.
type Health struct {
	// Condition returns a replica's current availability.
	Condition func(*storagepb.ReplicaRecord) Condition
	// Succession returns the candidates for a region's next leader. If the field is nil, the
	// function Successors is used.
	Succession func(*storagepb.RouteRecord, *storagepb.RegionRecord) Succession
	// Storage returns the UUID of the data folder that holds a lost replica, or "" if it is not
	// recorded.
	Storage func(*storagepb.ReplicaRecord) string
	// Paused is the reason why failover is paused, or "".
	Paused string
	// Refusal returns the error message of a replica's last failed instruction, or "". The function
	// may be nil.
	Refusal func(*storagepb.ReplicaRecord) string
	// Unreporting reports whether a node's heartbeats lack replica reports, which makes the node
	// count as failed. The function may be nil.
	Unreporting func(node uint64) bool
	// Silence returns how long a failed node has been silent, or has sent no report. It may be nil.
	Silence func(node uint64) time.Duration
	// HasNextOwner reports whether a datanode could take over a shared region. It may be nil.
	HasNextOwner func(*storagepb.RouteRecord) bool
}

// describeSilence describes the missing heartbeats of a failed node.
func (h Health) describeSilence(node uint64) string {
	sends := "no heartbeats"
	if h.Unreporting != nil && h.Unreporting(node) {
		sends = "only heartbeats without a report"
	}
	if h.Silence == nil {
		return fmt.Sprintf("node %d sends %s", node, sends)
	}
	return fmt.Sprintf("node %d has sent %s for %s", node, sends, h.Silence(node).Round(time.Second))
}

// instructionErrorSuffix formats the error of r's last failed instruction in parentheses. It
// returns "" if there is none.
func (h Health) instructionErrorSuffix(r *storagepb.ReplicaRecord) string {
	if h.Refusal == nil {
		return ""
	}
	if why := h.Refusal(r); why != "" {
		return fmt.Sprintf(" (%s)", why)
	}
	return ""
}

// Problem describes for operators what is wrong with a region. It returns "" if no problem is
// known.
func (h Health) Problem(r Record, region *storagepb.RegionRecord) string {
	if !catalog.IsMaintained(r.Table.GetState()) {
		return ""
	}
	if h.isHealthy(r.Route, region) {
		return ""
	}
	if AwaitsRestore(region) {
		return "it has no leader, so nobody can write; its replicas must be compared after the restore: metactl quarantine show"
	}
	if isBeingRecreated(region) {
		return fmt.Sprintf("nobody can write until node %d has created its empty replica", region.Replicas[0].NodeId)
	}
	if IsShared(r.Route) {
		return h.sharedProblem(r.Route, region)
	}
	p := problemList{Health: h, route: r.Route, region: region}
	p.checkLeader(replicaOf(region, region.LeaderReplicaId))
	available := 0
	for _, replica := range region.Replicas {
		if replica.ReplicaId != region.LeaderReplicaId {
			p.checkFollower(replica)
		}
		if c := h.Condition(replica); !replica.Learner && c != OtherStorage && c != Removed {
			available++
		}
	}
	if region.Demoting {
		p.add("its leadership is being handed over, so nobody can write at the moment")
	}
	if n, needed := CountInSync(region), r.Route.GetMinInSyncReplicas(); n < needed {
		p.add("it refuses writes, because its table requires %d in-sync replicas, and it has %d", needed, n)
	}
	if wanted := int(r.Route.GetReplicas()); available < wanted {
		p.add("it has %d of %d replicas", available, wanted)
	}
	return strings.Join(p.messages, "; ")
}

// sharedProblem is Problem for a region in a shared store, whose rows no datanode can lose.
func (h Health) sharedProblem(route *storagepb.RouteRecord, region *storagepb.RegionRecord) string {
	owner, fault := replicaOf(region, region.LeaderReplicaId), ""
	switch c := h.Condition(owner); {
	case c.MayLead() && region.Demoting:
		return "it is being handed over, so nobody can write at the moment"
	case c.MayLead():
		return ""
	case c == Failed || c == Down:
		fault = h.describeSilence(owner.NodeId) + ", but owns it"
	case c == OtherStorage || c == Removed:
		fault = fmt.Sprintf("the process of node %d that owned it has ended", owner.NodeId)
	case h.instructionErrorSuffix(owner) != "":
		return fmt.Sprintf("node %d has not opened it%s; nobody can write; if objects are missing or damaged, put them back, or see: metactl region recover %s",
			owner.NodeId, h.instructionErrorSuffix(owner), metasrv.RegionID(region.RegionId))
	default:
		return fmt.Sprintf("node %d has not opened it; nobody can write", owner.NodeId)
	}
	switch {
	case h.HasNextOwner != nil && !h.HasNextOwner(route):
		return fmt.Sprintf("%s; nobody can write; start a datanode that reaches shared store %d", fault, route.SharedStoreId)
	case h.Paused != "":
		return fault + "; nobody can write; another datanode could own it, but " + h.Paused
	}
	return fault + "; nobody can write; it is about to get another owner"
}

// isHealthy reports whether region has a leader and enough replicas, all in sync and reachable. It
// is the fast path for listing up to a million regions.
func (h Health) isHealthy(route *storagepb.RouteRecord, region *storagepb.RegionRecord) bool {
	if region.Demoting || len(region.Replicas) < int(route.GetReplicas()) {
		return false
	}
	isLed := false
	for _, r := range region.Replicas {
		if !r.CountsAsInSync() || r.Learner || h.Condition(r) != Reachable {
			return false
		}
		isLed = isLed || r.ReplicaId == region.LeaderReplicaId
	}
	return isLed
}

// problemList collects the problems of a region.
type problemList struct {
	Health
	route    *storagepb.RouteRecord
	region   *storagepb.RegionRecord
	messages []string
}

func (p *problemList) add(format string, args ...any) {
	p.messages = append(p.messages, fmt.Sprintf(format, args...))
}

// checkFollower adds the problems of a replica that does not lead.
func (p *problemList) checkFollower(r *storagepb.ReplicaRecord) {
	switch c := p.Condition(r); {
	case c == OtherStorage:
		p.add("replica %d is lost: node %d came back with other storage", r.ReplicaId, r.NodeId)
	case c == Removed:
		p.add("replica %d is lost: node %d was removed", r.ReplicaId, r.NodeId)
	case r.Learner:
	case c == SetBack:
		p.add("node %d has replica %d with fewer writes than before: its disk was set back to an earlier state", r.NodeId, r.ReplicaId)
	case c == Opening:
		p.add("node %d has not opened replica %d yet%s", r.NodeId, r.ReplicaId, p.instructionErrorSuffix(r))
	case c == Absent && r.CountsAsInSync():
		p.add("node %d doesn't have replica %d, which is in sync%s", r.NodeId, r.ReplicaId, p.instructionErrorSuffix(r))
	case c == Absent:
		p.add("node %d doesn't have replica %d%s", r.NodeId, r.ReplicaId, p.instructionErrorSuffix(r))
	case r.Eligible && (c == Failed || c == Down):
		p.add("replica %d on node %d is not in sync but eligible, and %s: reads may fail too", r.ReplicaId, r.NodeId, p.describeSilence(r.NodeId))
	case r.Eligible:
		p.add("replica %d on node %d is not in sync but eligible%s", r.ReplicaId, r.NodeId, p.instructionErrorSuffix(r))
	case !r.InSync && (c == Failed || c == Down):
		p.add("replica %d on node %d is not in sync, and %s", r.ReplicaId, r.NodeId, p.describeSilence(r.NodeId))
	case !r.InSync:
		p.add("replica %d on node %d is not in sync%s", r.ReplicaId, r.NodeId, p.instructionErrorSuffix(r))
	case (c == Failed || c == Down) && p.hasUsableLeader():
		p.add("%s, but its replica %d is in sync: the next write waits until the region leader continues without this replica", p.describeSilence(r.NodeId), r.ReplicaId)
	case c == Failed || c == Down:
		p.add("%s, but its replica %d is in sync", p.describeSilence(r.NodeId), r.ReplicaId)
	}
}

// hasUsableLeader reports whether the region leader may serve the region.
func (p *problemList) hasUsableLeader() bool {
	leader := replicaOf(p.region, p.region.LeaderReplicaId)
	return leader != nil && p.Condition(leader).MayLead()
}

// checkLeader adds the problems of the region leader.
func (p *problemList) checkLeader(r *storagepb.ReplicaRecord) {
	switch p.Condition(r) {
	case OtherStorage:
		p.add("its leader, replica %d, is lost: node %d came back with other storage; nobody can write; %s", r.ReplicaId, r.NodeId, p.describeSuccessor())
	case Removed:
		p.add("its leader, replica %d, is lost: node %d was removed; nobody can write; %s", r.ReplicaId, r.NodeId, p.describeSuccessor())
	case SetBack:
		p.add("node %d has the region leader, replica %d, with fewer writes than before: its disk was set back to an earlier state; put the "+
			"latest state back; nobody can write; %s", r.NodeId, r.ReplicaId, p.describeSuccessor())
	case Opening:
		p.add("node %d has not opened the region leader, replica %d, yet%s; nobody can write; %s", r.NodeId, r.ReplicaId, p.instructionErrorSuffix(r), p.describeSuccessor())
	case Unable:
		p.add("node %d was told to lead it with replica %d, but does not%s; nobody can write; %s", r.NodeId, r.ReplicaId, p.instructionErrorSuffix(r), p.describeSuccessor())
	case Absent:
		p.add("node %d doesn't have the region leader, replica %d%s; nobody can write; %s", r.NodeId, r.ReplicaId, p.instructionErrorSuffix(r), p.describeSuccessor())
	case Failed, Down:
		p.add("%s, but its replica %d leads the region; nobody can write; %s", p.describeSilence(r.NodeId), r.ReplicaId, p.describeSuccessor())
	case UnleasedSilent:
		p.add("%s, but its replica %d leads the region. The node keeps no leases, so no other node can take over: start it again",
			p.describeSilence(r.NodeId), r.ReplicaId)
	case GroupSilent:
		p.add("%s, but its replica %d leads the region, as the writer of its group; nobody can write; %s", p.describeSilence(r.NodeId), r.ReplicaId, p.describeNextWriter())
	}
}

// describeNextWriter returns a message about the pending writer election of the region's group, or
// about why it is paused.
func (p *problemList) describeNextWriter() string {
	if p.Paused != "" {
		return "the group gets no other writer, because " + p.Paused
	}
	return "the next writer of the group will lead it; see: metactl group list"
}

// describeSuccessor returns a message that announces an imminent failover, or explains what blocks
// it.
func (p *problemList) describeSuccessor() string {
	var s Succession
	if p.Succession != nil {
		s = p.Succession(p.route, p.region)
	} else {
		s = Successors(p.route, p.region, p.Condition)
	}
	switch {
	case len(s.Candidates) > 0 && p.Paused != "":
		return "another replica could lead it, but " + p.Paused
	case len(s.Candidates) > 0:
		return "another replica is about to lead it"
	}
	return p.recoveryAdvice()
}

// recoveryAdvice tells the operator how to recover a region that has no electable replica.
func (p *problemList) recoveryAdvice() string {
	var nodes, opening, disks, failing, lacking []string
	leader := replicaOf(p.region, p.region.LeaderReplicaId)
	isUnable := leader != nil && p.Condition(leader) == Unable
	for _, r := range p.region.Replicas {
		switch c := p.Condition(r); {
		case r.InSync && c == OtherStorage && p.Storage(r) != "":
			disks = append(disks, fmt.Sprintf("node %d with storage %s", r.NodeId, p.Storage(r)))
		case r.InSync && c == Absent:
			lacking = append(lacking, fmt.Sprint(r.NodeId))
		case !r.InSync || c.Gone():
		case c == Unable || c == Reachable && isUnable:
			failing = append(failing, fmt.Sprint(r.NodeId))
		case c == Opening || c == Reachable:
			opening = append(opening, fmt.Sprint(r.NodeId))
		default:
			nodes = append(nodes, fmt.Sprint(r.NodeId))
		}
	}
	slices.Sort(nodes)
	slices.Sort(opening)
	copies := disks
	if len(nodes) > 0 {
		copies = append([]string{"node " + strings.Join(nodes, " or ")}, disks...)
	}
	start := "no other replica is in sync and can be reached: start " + strings.Join(copies, ", or ") + " again"
	hasSurvivor, recovery := slices.ContainsFunc(p.region.Replicas, p.isSurvivor), "metactl region recover "+metasrv.RegionID(p.region.RegionId).String()
	switch {
	case len(failing) > 0:
		return diskAdvice(failing)
	case len(opening) > 0:
		return fmt.Sprintf("it gets a leader when node %s has opened its replica: look at the log there", strings.Join(opening, " or "))
	case len(nodes) > 0 && p.route.GetUncleanFailover():
		return start + ". If they count as down, a replica that may lack rows is elected"
	case len(copies) > 0 && hasSurvivor:
		return start + ". If that is impossible, go on with fewer rows: " + recovery
	case len(copies) > 0:
		return start
	case len(lacking) > 0: // a node with a full disk reports no replicas, although it has them
		return diskAdvice(lacking) + ". Only if the rows are gone there, restore the table from a backup"
	case p.route.GetUncleanFailover():
		return "no replica that was in sync is left, and none of the others can be reached"
	case hasSurvivor:
		return "no replica that was in sync is left with all rows. To go on with fewer rows: " + recovery
	}
	return "no replica that was in sync is left, and the table was not created with unclean_failover: restore the table from a backup. " +
		"To go on without the region's rows: " + recovery + " --recreate-empty"
}

// isSurvivor reports whether a recovery may find rows on r.
func (p *problemList) isSurvivor(r *storagepb.ReplicaRecord) bool {
	c := p.Condition(r)
	return !r.Learner && (c == Reachable || c == SetBack)
}

// diskAdvice returns the advice for nodes that run, but can't serve their in-sync replicas.
func diskAdvice(nodes []string) string {
	if len(nodes) == 1 {
		return "no other replica can lead it: look at the disk and the log of node " + nodes[0]
	}
	return "no other replica can lead it: look at the disks and the logs of nodes " + strings.Join(slices.Sorted(slices.Values(nodes)), " and ")
}
