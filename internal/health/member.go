package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/metasrv/metasrv/internal/memberid"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
)

// MemberUnresponsive describes a member that the metasrv leader can't reach.
func MemberUnresponsive(id string, silent time.Duration) Problem {
	return rowOf("silent_member").problem("member %s has not responded for %s", id, silent.Round(time.Second)).
		ofMember(id).
		run("Start it on its machine", cmdStartMember).
		run("If it is lost, replace it", "metactl member remove "+shell.Arg(id))
}

// MemberUnreachable describes a member whose status probe failed. failure is the error message. The
// fix suggests removing the member only if hasLeader is true, because removal needs a leader.
func MemberUnreachable(id, failure string, hasLeader bool) Problem {
	p := rowOf("silent_member").problem("%s", failure).
		ofMember(id).
		run("Start member "+id+" on its machine", cmdStartMember).
		advise("If it runs, look at the firewalls and proxies before that address")
	if hasLeader {
		return p.run("If it is lost, replace it", "metactl member remove "+shell.Arg(id))
	}
	return p
}

// EndpointUnreachable describes an unresponsive endpoint whose member id is unknown.
func EndpointUnreachable(endpoint, failure string) Problem {
	return rowOf("silent_endpoint").problem("%s", failure).
		about(subject{subjectEndpoint, endpoint}).
		run("Start the member there", cmdStartMember).
		advise("Or correct --endpoints or METACTL_ENDPOINTS")
}

// EndpointUnknown describes an unresponsive endpoint that is not in the member list. members lists
// the endpoints that did respond.
func EndpointUnknown(endpoint, failure string, members []string) Problem {
	return rowOf("unknown_endpoint").problem("%s", failure).
		about(subject{subjectEndpoint, endpoint}).
		advise("No member of the cluster has this address. If the member was just added, start it").
		run("If it was removed or has moved, correct --endpoints or METACTL_ENDPOINTS",
			statusCommand(members...))
}

// statusCommand returns a "metactl status" command line for the given endpoints.
func statusCommand(endpoints ...string) string {
	return "metactl status --endpoints " + shell.Quote(strings.Join(endpoints, ","))
}

// MemberAddressUnknown describes a member that has not published its client address yet.
// Without a leader, a restarted member may not have replayed the address, and nobody can be
// removed.
func MemberAddressUnknown(id string, hasLeader bool) Problem {
	if !hasLeader {
		return rowOf("member_address_unknown").problem("the address of member %s is unknown while there is no metasrv leader", id).
			ofMember(id).
			run("Start it on its machine", cmdStartMember)
	}
	return rowOf("member_address_unknown").problem("member %s has not told the cluster its address yet", id).
		ofMember(id).
		run("Start it on its machine", cmdStartMember).
		run("If it has just started, wait", cmdAwaitElection).
		run("If it is lost", "metactl member remove "+shell.Arg(id))
}

// MemberNotReady describes a member that is reachable but not ready to serve, for the given reason.
func MemberNotReady(id, reason string, voter bool) Problem {
	advice := "Wait until it is"
	if voter {
		advice = "Stop no other member, and wait until it is"
	}
	return rowOf("member_not_ready").problem("member %s is not ready: %s", id, reason).
		ofMember(id).
		run(advice, cmdAwaitCatchUp).
		inspect("If that lasts, look at its log and its metrics", "metactl debug bundle")
}

// JoinWait says why a member takes no part in a cluster yet.
type JoinWait struct {
	// Reason is what the member waits for.
	Reason string
	// Command is the command that an operator must run, or "".
	Command string
	// MemberSilent is true if an initial member doesn't respond.
	MemberSilent bool
}

const kindNotJoined = "member_not_joined"

// MemberNotJoined describes a running member that has not joined the cluster.
func MemberNotJoined(id string, wait JoinWait) Problem {
	p := rowOf(kindNotJoined).problem("member %s takes no part in the cluster: it waits for %s", id, wait.Reason).ofMember(id)
	if wait.Command != "" {
		return p.run("Run", wait.Command).run("If it is not needed, stop it on its machine", cmdDisableMember)
	}
	if memberid.Name(id) != id { // it joins by itself
		return p.run("If that lasts, correct what it names, and restart it on its machine", cmdRestartMember)
	}
	return p.run("To add it to this cluster, set its initial-cluster-state to existing, and start it again", cmdRestartMember)
}

// NonVoterNotPromoted describes a non-voter that is ready for promotion. It is only a notice,
// because permanent non-voters are allowed.
func NonVoterNotPromoted(id string) Problem {
	return rowOf(KindNonVoter).problem("member %s doesn't vote, so it can't stand in for a voter that fails", id).
		ofMember(id).
		run("Let it vote", "metactl member promote "+shell.Arg(id))
}

// VotersUnexpected describes a cluster whose number of voters differs from --expected-members.
func VotersUnexpected(voters, expected int) Problem {
	p := rowOf("unexpected_member_count").problem("the cluster has %s, but --expected-members is %d", plural.Count(voters, "voter"), expected)
	if voters > expected {
		p = p.advise("A voter that falls silent is removed for good. During a replacement, stop the old machine")
	} else {
		p = p.run("Start the missing members, each on its machine", cmdStartMember)
	}
	return p.run("To keep this number, change expected-members on each member, and restart one at a time", cmdRestartMember)
}

// MemberWithoutLeader describes a reachable member that sees no leader, although the cluster has
// one. A likely cause is a wrong raft address for the member.
func MemberWithoutLeader(id, endpoint, raftAddr, leader string) Problem {
	return rowOf("member_without_leader").problem("%s at %s doesn't hear the metasrv leader %s", id, endpoint, leader).
		ofMember(id).
		run("If that lasts, look at the network between them, or tell the cluster the address of "+id,
			"metactl member update "+shell.Arg(id, "--raft-addr", shell.Quote(raftAddr)))
}

// ClaimedByOtherCluster describes a process that another cluster lists as its member. claim is the
// process's own message.
func ClaimedByOtherCluster(id, claim string) Problem {
	return rowOf("claimed_by_other_cluster").problem("%s", claim).
		ofMember(id).
		run("To stop a member, run on its machine", cmdStopMember).
		run("Only if its data is lost, run on the other cluster", "metactl member remove "+shell.Arg(id))
}

// ClusterIDMismatch describes two endpoints that belong to different clusters.
func ClusterIDMismatch(one string, cluster uint64, other string, otherCluster uint64) Problem {
	return rowOf("mixed_clusters").problem("%s belongs to cluster %d, but %s belongs to cluster %d", one, cluster, other, otherCluster).
		about(subject{subjectEndpoint, one}, subject{subjectEndpoint, other}).
		run("Name the endpoints of one cluster. For the first", statusCommand(one)).
		run("For the second", statusCommand(other))
}

// EndpointIncarnation identifies the cluster incarnation found at an endpoint. Each restore or
// recovery starts a new incarnation.
type EndpointIncarnation struct {
	Endpoint string
	ID       uint64
	// Generation is the number of restores and recoveries before this incarnation.
	Generation uint64
}

// ClusterIncarnationMismatch describes two endpoints that belong to different incarnations of a
// cluster.
func ClusterIncarnationMismatch(cluster uint64, one, other EndpointIncarnation) Problem {
	description := fmt.Sprintf("%s and %s belong to different incarnations of cluster %d (%016x and %016x), before and after a restore or a recovery",
		one.Endpoint, other.Endpoint, cluster, one.ID, other.ID)
	if one.Generation == other.Generation { // two restores of one backup
		return rowOf("mixed_incarnations").problem("%s", description).
			about(subject{subjectEndpoint, one.Endpoint}, subject{subjectEndpoint, other.Endpoint}).
			run("Name the endpoints of one incarnation. For the first", statusCommand(one.Endpoint)).
			run("For the second", statusCommand(other.Endpoint))
	}
	later := one
	if other.Generation > one.Generation {
		later = other
	}
	return rowOf("mixed_incarnations").problem("%s", description).
		about(subject{subjectEndpoint, one.Endpoint}, subject{subjectEndpoint, other.Endpoint}).
		run("Name only endpoints of the later incarnation", statusCommand(later.Endpoint))
}

// NoLeader describes a cluster without a metasrv leader.
func NoLeader() Problem {
	return leaderless().
		run("Don't restart datanodes or frontends, which may still be serving. Start the members that don't respond, each on its machine",
			cmdStartMember).
		run("If their disks are lost", cmdRecover)
}

// ElectionPending describes a cluster without a metasrv leader in which a majority of the voters
// responds. It suggests no recovery, which could lose writes.
func ElectionPending() Problem {
	return leaderless().
		run("Don't restart datanodes or frontends, which may still be serving. A majority responds, so if this lasts, "+
			"look at the members' logs and the network between their raft ports. Wait for the election", cmdAwaitElection)
}

func leaderless() Problem {
	return rowOf(kindNoLeader).problem(
		"the cluster has no metasrv leader: metadata writes and heartbeats fail until a majority of the members is up and connected")
}

// LeaderUnreachable describes a metasrv leader that exists, but has not responded to the caller.
func LeaderUnreachable(description string) Problem {
	return rowOf("unreachable_leader").problem("%s", description).
		run("Look at the network between this machine and the leader. If the leader is slow", "metactl status --timeout 30s")
}

// BootstrapPending describes a member that can't bootstrap or join yet, while no leader is known.
func BootstrapPending(id string, wait JoinWait) Problem {
	if wait.Command != "" { // a joining member; its cluster may have a leader
		return MemberNotJoined(id, wait).severityIf(true, severityUnavailable)
	}
	p := rowOf(kindBootstrapPending).problem("the cluster has no metasrv leader yet: %s waits for %s", id, wait.Reason).ofMember(id)
	if !wait.MemberSilent {
		return p.run("If the member names a correction, make it. Then wait", cmdAwaitElection)
	}
	return p.run("Start the members of --initial-cluster that don't run, each on its machine", cmdStartMember).
		advise("If the cluster now has other members, name them in --peers").
		run("Or correct what the member names. Then wait", cmdAwaitElection)
}

// LeaderNotReady describes a new metasrv leader that doesn't serve yet.
func LeaderNotReady(id string) Problem {
	return rowOf("leader_not_ready").problem("%s is taking over as metasrv leader", id).
		ofMember(id).
		run("That takes some seconds. Wait for it", cmdAwaitElection)
}

// MemberStarting describes a member that can't report the cluster's health, because it is starting
// or stopping.
func MemberStarting() Problem {
	return rowOf("member_starting").problem("the member is starting or stopping").
		run("Ask another member, or wait", cmdAwaitCatchUp)
}

// MemberListUnavailable describes a failure to read the member list.
func MemberListUnavailable() Problem {
	return rowOf("member_list_unavailable").problem("the list of the members could not be read, so only the endpoints were asked").
		run("Give it more time", "metactl status --timeout 30s")
}

// StatsUnavailable describes a failed Stats call to the metasrv leader.
func StatsUnavailable(err error) Problem {
	return rowOf("stats_unavailable").problem("the totals of the cluster could not be read: %s", err.Error()).
		run("Give it more time", "metactl status --timeout 30s")
}

// StatesDiverged describes diverged state machines, where no majority of members has the same
// state. cause lists the members.
func StatesDiverged(cause string) Problem {
	return rowOf("states_diverged").problem("writes are refused: %s", cause).
		inspect("Keep all data folders. Save the state of each member", "metactl snapshot save FILE --stale --endpoints HOST:PORT").
		run("Find out which one is right, and start the cluster from it", "metasrv restore")
}

// DiskFull describes a full disk on one member or on a majority. full is the server's
// message, which identifies the members.
func DiskFull(full string, members []string) Problem {
	return rowOf("member_disk_full").problem("%s", full).
		about(subjects(subjectMember, members)...).
		run("If no space can be made, move the data folder to a larger disk, on the member's machine", cmdMoveDataDir).
		run("Then change data-dir in its configuration, and start it", cmdStartMember)
}
