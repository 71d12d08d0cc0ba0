package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Names of kinds that members report in their status, and that other code looks for.
const (
	KindLostEntries      = "lost_entries"
	KindWrongAddress     = "wrong_address"
	KindSlowDisk         = "slow_disk"
	KindPromotionPending = "promotion_due"
	KindPeerTLS          = "peer_tls"
	KindAuthMissing      = "auth_missing"
)

// ReportedProblems returns the problems in the status responses of all members, without duplicates.
func (c *Cluster) ReportedProblems() (problems []*metasrvpb.Problem) {
	all := slices.Clone(c.Leader.GetProblems())
	for _, m := range c.Members {
		all = append(all, m.Status.GetProblems()...)
	}
	for _, p := range all {
		if !hasProblem(problems, p.GetKind(), p.GetMember()) {
			problems = append(problems, p)
		}
	}
	return problems
}

// HasLogConflict reports whether member refuses to follow the leader, because it has committed
// entries that the leader lacks. Such a member looks unresponsive, but replacing it, the usual
// advice, would lose those entries.
func HasLogConflict(problems []*metasrvpb.Problem, member string) bool {
	return hasProblem(problems, KindLostEntries, member)
}

// HasKnownCause reports whether one of the problems already explains why member is unresponsive or
// sees no leader. If so, callers omit their generic advice, which would be misleading.
func HasKnownCause(problems []*metasrvpb.Problem, member string) bool {
	return HasLogConflict(problems, member) || hasProblem(problems, KindWrongAddress, member) || hasProblem(problems, KindSlowDisk, member) ||
		hasProblem(problems, KindPeerTLS, member)
}

// IsAuthMissing reports whether problems shows that member runs without the required --auth.
func IsAuthMissing(problems []*metasrvpb.Problem, member string) bool {
	return hasProblem(problems, KindAuthMissing, member)
}

func hasProblem(problems []*metasrvpb.Problem, kind, member string) bool {
	return slices.ContainsFunc(problems, func(p *metasrvpb.Problem) bool { return p.GetKind() == kind && p.GetMember() == member })
}

// LeaderLacksCommittedEntries describes a member with committed entries that the metasrv leader
// lacks.
func LeaderLacksCommittedEntries(id string, conflict error) Problem {
	return rowOf(KindLostEntries).problem("%s", conflict.Error()).
		ofMember(id).
		inspect("Keep all data folders, and save the current state", "metactl snapshot save FILE").
		run("Then choose. To go on with the writes of "+id+", and lose the later ones, stop all members, and run on its machine", cmdRecover).
		run("To give up the writes of "+id+", replace it", "metactl member remove "+shell.Arg(id))
}

// DuplicateMember describes two processes that run as one member, on copies of one data folder.
// location describes where they run.
func DuplicateMember(id, location string) Problem {
	return rowOf("copied_member").problem("member %s runs %s. The two processes have copies of one data folder, and accept different writes", id, location).
		ofMember(id).
		inspect("Save the state of each", "metactl snapshot save FILE --endpoints HOST:PORT").
		run("Then stop the one that the nodes should not use, on its machine", cmdDisableMember)
}

// UnreachableFromNodes describes a member whose client port is unreachable from the given nodes,
// although other members are reachable.
func UnreachableFromNodes(id, addr string, nodes []uint64) Problem {
	return rowOf("unreachable_member").problem("%s, such as node %d, could reach other members, but not member %s at %s",
		plural.Count(uint64(len(nodes)), "node"), nodes[0], id, addr).
		ofMember(id).
		suchAs(nodeSubject(nodes[0])).
		inspect("Look at the firewalls and proxies before that address, and test it from the machine of the node", statusCommand(addr)).
		run("If this stays after the repair, let the nodes try again", "metactl member transfer-leader "+shell.Arg(id))
}

// UnreachableFromClients is like UnreachableFromNodes, for clients that are not nodes.
func UnreachableFromClients(id, addr string) Problem {
	return rowOf("unreachable_member").problem("clients could reach other members, but not member %s at %s", id, addr).
		ofMember(id).
		inspect("Look at the firewalls and proxies before that address, and test it from the machine of a client", statusCommand(addr)).
		run("If this stays after the repair, let the clients try again", "metactl member transfer-leader "+shell.Arg(id))
}

// ClientPortHangs describes a member that is active in raft, but whose client port times out.
// failure is the error message.
func ClientPortHangs(id, failure string, leads bool) Problem {
	p := rowOf("client_port_hangs").problem("%s, although the other members hear member %s", failure, id).ofMember(id)
	if leads {
		p = p.run("Let another member lead", "metactl member transfer-leader")
	}
	return p.run("Look at the firewalls and proxies before that address. Then check it", cmdAwaitElection)
}

// ForwardingFails describes a follower that can't connect to the gRPC port of the metasrv leader.
func ForwardingFails(id, leader, addr, reason string) Problem {
	return rowOf("forwarding_fails").problem("member %s can't forward calls of HTTP and GreptimeDB clients to the metasrv leader %s at %s: %s",
		id, leader, addr, reason).
		ofMember(id).
		suchAs(subject{subjectMember, leader}).
		run("Check the leader's advertise-grpc-addr, the firewalls, and with TLS the certificates. If only this leader is affected",
			"metactl member transfer-leader")
}

// WrongMemberAtAddress describes a member whose address is answered by a different member. cluster
// is the responder's cluster id, or 0 if it is in the same cluster.
func WrongMemberAtAddress(id, addr, other string, cluster uint64) Problem {
	if cluster != 0 {
		other += fmt.Sprintf(" of another cluster (%d)", cluster)
	}
	return rowOf(KindWrongAddress).problem("member %s responds at %s, which is the address of member %s", other, addr, id).
		ofMember(id).
		run("If DNS is out of date, correct it. If "+id+" doesn't run, start it on its machine", cmdStartMember).
		run("Then wait", cmdAwaitElection)
}

// OpenFileLimitReached describes a member that refuses clients because of the limit of open files.
func OpenFileLimitReached(id string, connections, files int) Problem {
	return rowOf("too_many_connections").problem("member %s refuses clients: it has the %d connections that its limit of %d open files allows",
		id, connections, files).
		ofMember(id).
		run("Close unused clients, or raise LimitNOFILE or ulimit -n, and restart it on its machine", cmdRestartMember)
}

// ConnectionLimitReached describes a member that refuses clients because of --max-connections.
func ConnectionLimitReached(id string, connections int) Problem {
	return rowOf("too_many_connections").problem("member %s refuses clients: it has the %d connections that max-connections allows", id, connections).
		ofMember(id).
		run("Close unused clients, or raise max-connections in its configuration, and reload it on its machine", cmdReloadMember)
}

// DiskSlow describes a member whose disk is much slower than those of a majority.
func DiskSlow(id string, write time.Duration) Problem {
	return rowOf(KindSlowDisk).problem("the disk of member %s needs %s for a write, much longer than the others. Writes get as slow if another member fails",
		id, write.Round(10*time.Millisecond)).
		ofMember(id).
		run("Look for other load on that disk, or move the data folder to a faster one. Then wait", cmdAwaitElection)
}

// HeartbeatsSlowedDown describes a metasrv leader that has lengthened the heartbeat interval and
// the lease, and keeps up at that pace.
func HeartbeatsSlowedDown(interval, lease time.Duration) Problem {
	return rowOf("overloaded_leader").problem(
		"the metasrv leader fell behind with heartbeats. It now asks for one every %s, and grants leases of %s, so failover takes that long",
		interval, lease).
		run("This ends by itself when the load allows it", cmdAwaitCatchUp).
		advise(overloadRemedy)
}

// LeaderBehind describes a metasrv leader at which heartbeats wait for delay. canExtend is false if
// the cluster version doesn't allow extended leases.
func LeaderBehind(delay, interval, lease time.Duration, canExtend bool) Problem {
	text := fmt.Sprintf("the metasrv leader is behind: heartbeats wait for %s. It asks for one every %s, and grants leases of %s", delay.Round(10*time.Millisecond), interval, lease)
	switch {
	case canExtend:
		return rowOf("overloaded_leader").problem("%s. It lengthens both up to a limit", text).
			run(overloadRemedy+". Then wait", cmdAwaitCatchUp)
	case lease < 10*interval:
		return rowOf("overloaded_leader").problem("%s", text).
			run("It can't lengthen them until all members are upgraded. Until then", fmt.Sprintf("metactl config set lease %s", 10*interval)).
			advise(overloadRemedy)
	}
	return rowOf("overloaded_leader").problem("%s", text).
		run("Upgrade all members, so that it can lengthen them. "+overloadRemedy+". Then wait", cmdAwaitCatchUp)
}

// LeaseTooShortForLeaderChange describes a cluster that is too large for its configured lease.
// granted and interval are the lease and the heartbeat interval in effect.
func LeaseTooShortForLeaderChange(leaderChange, configured, granted, interval time.Duration) Problem {
	text := fmt.Sprintf("a new metasrv leader may need %s to renew all leases of this large cluster, which is over half of the configured lease of %s",
		leaderChange.Round(100*time.Millisecond), configured)
	if granted > configured {
		text += fmt.Sprintf(". The heartbeat interval is now %s. Leases are extended to %s, so failover takes that long", interval, granted)
	}
	if granted < 2*leaderChange {
		text += ". Datanodes may refuse writes for a while when the metasrv leader changes"
	}
	return rowOf("lease_too_short").problem("%s", text).
		run("Give the members more CPU, or configure a lease that needs no extension",
			fmt.Sprintf("metactl config set lease %s", (3*leaderChange).Truncate(time.Second)+time.Second))
}

const overloadRemedy = "If it lasts, give the members more CPU and check the network between them, or raise the lease and their heartbeat-interval"

// MembersOnLoopback describes members that all advertise the same loopback address to clients.
func MembersOnLoopback(ids []string, addr string) Problem {
	return rowOf("loopback_address").problem("the members %s all tell clients the address %s, so clients can't follow redirects to them",
		strings.Join(ids, ", "), addr).
		suchAs(subjects(subjectMember, ids)...).
		run("Set grpc-addr of each to an address of its machine, and restart one at a time", cmdRestartMember)
}

// MembersMissing describes a cluster that still has fewer voters than before a restore or recovery.
// lost lists the ids of the former voters. After a restore it is only a notice, because the backup
// may have been restored just for inspection. auto is true if members join by themselves.
func MembersMissing(missing int, lost []string, recovered, auto bool) Problem {
	event := "restore"
	if recovered {
		event = "recovery"
	}
	add := step{"Start each new member with an empty folder, and add it", "metactl member add NEW-ID --raft-addr HOST:PORT --promote"}
	if auto {
		add = step{"New members join by themselves. Start them with empty folders, each on its machine", cmdStartMember}
	}
	n := uint64(missing)
	return rowOf("missing_members").problem("%s %s missing since the %s, in which the cluster lost %s",
		plural.Count(n, "member"), isOrAre(n), event, strings.Join(lost, ", ")).
		severityIf(recovered, severityDegraded).
		suchAs(subjects(subjectMember, lost)...).
		run(add.advice, add.command).
		run("To go on with one member fewer", "metactl member remove "+shell.Arg(lost[len(lost)-1]))
}

// PromotionPending describes a non-voter that will be promoted automatically once it has caught up.
func PromotionPending(id string) Problem {
	return rowOf(KindPromotionPending).problem("member %s doesn't vote yet, and is promoted as soon as it has caught up", id).
		ofMember(id).
		run("Wait for it", cmdAwaitCatchUp).
		run("If that lasts, this says why", "metactl member promote "+shell.Arg(id))
}

// NodeBreaksProtocol describes a mistake in the heartbeats of a node. otherNodeCount is the number
// of other nodes with mistakes.
func NodeBreaksProtocol(node metasrv.NodeID, mistake string, otherNodeCount int) Problem {
	text := fmt.Sprintf("node %d breaks the heartbeat protocol: %s", node, mistake)
	text += countOthers("Also affected:", otherNodeCount, "more node")
	return rowOf("node_protocol_error").problem("%s", text).
		suchAs(nodeSubject(node)).
		run("Fix the datanode; see docs/datanode-protocol.md. Test it with", "metactl check datanode -- COMMAND")
}

// NodesShareAddress describes running datanodes that advertise the same address.
func NodesShareAddress(nodes []metasrv.NodeID, addr string) Problem {
	return rowOf("shared_node_address").problem("the datanodes %d and %d both advertise %s, so requests for one of them fail", nodes[0], nodes[1], addr).
		suchAs(nodeSubject(nodes[0]), nodeSubject(nodes[1])).
		run("Restart one of them with the address at which other nodes reach it. Then wait", cmdAwaitElection)
}

// WrongNodeAtAddress describes a datanode whose address is answered by a different node. caller is
// the node that detected this, and refusal is the error it received. otherNodeCount is the number
// of other affected datanodes.
func WrongNodeAtAddress(node metasrv.NodeID, addr string, down bool, caller metasrv.NodeID, refusal string, otherNodeCount int) Problem {
	text := fmt.Sprintf("another node responds at %s, the address of datanode %d. So requests for that datanode fail. Node %d was told: %s", addr, node, caller, refusal)
	text += countOthers("The same holds for", otherNodeCount, "more datanode")
	if down {
		return rowOf("wrong_node_address").problem("%s", text).
			suchAs(nodeSubject(node)).
			run(fmt.Sprintf("Start node %d again, at a free address. If it is gone for good", node), fmt.Sprintf("metactl node remove %d --force", node))
	}
	return rowOf("wrong_node_address").problem("%s", text).
		suchAs(nodeSubject(node)).
		advise("If DNS is out of date, correct it").
		run(fmt.Sprintf("Otherwise restart node %d with the address at which other nodes reach it. Then wait", node), cmdAwaitElection)
}

// ImplausibleNodeStats describes a node that keeps reporting implausible stats. example is one such
// value. otherNodeCount is the number of other affected nodes.
func ImplausibleNodeStats(node metasrv.NodeID, example string, otherNodeCount int) Problem {
	text := fmt.Sprintf("node %d keeps reporting implausible stats, such as %s", node, example)
	text += countOthers("The same holds for", otherNodeCount, "more node")
	return rowOf("implausible_stats").problem("%s", text).
		suchAs(nodeSubject(node)).
		inspect("They are dropped. Look at its counters and its stated capacity", fmt.Sprintf("metactl node get %d", node)).
		drain("If they can't be corrected, move its replicas away", node)
}

// PurgesBlocked describes dropped tables whose objects can't be deleted from their shared store.
func PurgesBlocked(tables uint64, example error) Problem {
	return rowOf("purge_blocked").problem("the objects of %s can't be deleted yet, such as of %v", plural.Count(tables, "dropped table"), example).
		advise("If the store is gone for good, remove all its datanodes").
		run("Otherwise start one, and let it delete objects. Then wait", cmdAwaitCatchUp)
}

// StoreNotListed describes a shared store that may have tables that a restored state lacks.
func StoreNotListed(waitsFor string) Problem {
	return rowOf("store_not_listed").problem("tables may still be missing after the restore, which waits for %s", waitsFor).
		inspect("See what has come back", "metactl quarantine show").
		run("Start a datanode of that store if none runs. Then wait", cmdAwaitCatchUp)
}

// TableDropsBlocked describes dropped tables whose cleanup is blocked by datanodes that are down.
// node is one of those datanodes.
func TableDropsBlocked(tables uint64, node metasrv.NodeID) Problem {
	return rowOf("drop_blocked").problem("the removal of %s waits for datanodes that are down, such as node %d", plural.Count(tables, "dropped table"), node).
		suchAs(nodeSubject(node)).
		run("Start that node again. If it is gone for good", fmt.Sprintf("metactl node remove %d --force", node))
}
