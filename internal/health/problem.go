package health

import (
	"fmt"
	"strings"
	"time"
)

// Problem is a description of a cluster fault, plus a suggested fix. Each kind of problem has its
// own constructor.
type Problem struct {
	description string
	// fix is the advice for the operator. It includes a command that fixes the problem, or that
	// waits for it to resolve.
	fix string
}

// systemd commands that the suggested fixes quote. They assume that metasrv was installed from a
// package.
const (
	cmdStartMember   = "systemctl start metasrv"
	cmdStopMember    = "systemctl stop metasrv"
	cmdRestartMember = "systemctl restart metasrv"
	cmdDisableMember = "systemctl disable --now metasrv"
)

// Commands that wait for a healthy cluster, as quoted in suggested fixes. cmdAwaitLease waits for
// one hour, which is the maximum lease duration.
const (
	cmdAwaitElection = "metactl status --wait 1m"
	cmdAwaitCatchUp  = "metactl status --wait 10m"
	cmdAwaitLease    = "metactl status --wait 1h"
)

func (p Problem) String() string {
	switch {
	case p.description == "":
		return p.fix
	case strings.HasSuffix(p.description, "?"):
		return p.description + " " + p.fix
	}
	return p.description + ". " + p.fix
}

// MemberUnresponsive describes a member that the metasrv leader can't reach.
func MemberUnresponsive(id string, silent time.Duration) Problem {
	return Problem{
		fmt.Sprintf("member %s has not responded for %s", id, silent.Round(time.Second)),
		fmt.Sprintf("Start it on its machine: %s. If it is lost, replace it: metactl member remove %s", cmdStartMember, id),
	}
}

// MemberUnreachable describes a member whose status probe failed. failure is the error message. The
// fix suggests removing the member only if hasLeader is true, because removal needs a leader.
func MemberUnreachable(id, failure string, hasLeader bool) Problem {
	fix := fmt.Sprintf("Start member %s on its machine: %s. If it runs, look at the firewalls and proxies before that address", id, cmdStartMember)
	if hasLeader {
		fix += ". If it is lost, replace it: metactl member remove " + id
	}
	return Problem{failure, fix}
}

// EndpointUnreachable describes an unresponsive endpoint whose member id is unknown.
func EndpointUnreachable(failure string) Problem {
	return Problem{failure, "Start the member there: " + cmdStartMember + ". Or correct --endpoints or METACTL_ENDPOINTS"}
}

// EndpointUnknown describes an unresponsive endpoint that is not in the member list. members lists
// the endpoints that did respond.
func EndpointUnknown(failure string, members []string) Problem {
	return Problem{
		failure,
		"No member of the cluster has this address. If the member was just added, start it. If it was removed or has moved, correct --endpoints or METACTL_ENDPOINTS: " +
			statusCommand(members...),
	}
}

// statusCommand returns a "metactl status" command line for the given endpoints.
func statusCommand(endpoints ...string) string {
	return "metactl status --endpoints " + strings.Join(endpoints, ",")
}

// MemberAddressUnknown describes a member that has not published its client address yet.
// Without a leader, a restarted member may not have replayed the address, and nobody can be
// removed.
func MemberAddressUnknown(id string, hasLeader bool) Problem {
	if !hasLeader {
		return Problem{fmt.Sprintf("the address of member %s is unknown while there is no metasrv leader", id), "Start it on its machine: " + cmdStartMember}
	}
	return Problem{
		fmt.Sprintf("member %s has not told the cluster its address yet", id),
		fmt.Sprintf("Start it on its machine: %s. If it has just started, wait: %s. If it is lost: metactl member remove %s",
			cmdStartMember, cmdAwaitElection, id),
	}
}

// MemberNotReady describes a member that is reachable but not ready to serve, for the given reason.
func MemberNotReady(id, reason string, voter bool) Problem {
	fix := "Wait until it is"
	if voter {
		fix = "Stop no other member, and wait until it is"
	}
	return Problem{
		fmt.Sprintf("member %s is not ready: %s", id, reason),
		fix + ": " + cmdAwaitCatchUp + ". If that lasts, look at its log and its metrics: metactl debug bundle",
	}
}

// MemberNotJoined describes a running member that has not joined the cluster. reason is what the
// member is waiting for.
func MemberNotJoined(id, reason string) Problem {
	description := fmt.Sprintf("member %s takes no part in the cluster: it waits for %s", id, reason)
	if needsOperatorCommand(reason) {
		return Problem{description, "If it is not needed, stop it on its machine: " + cmdDisableMember}
	}
	return Problem{description, "To add it to this cluster, set its initial-cluster-state to existing, and start it again: " + cmdRestartMember}
}

// needsOperatorCommand reports whether a member can't join until the operator runs a metactl
// command. reason is the member's WaitsFor status text.
func needsOperatorCommand(reason string) bool { return strings.Contains(reason, "Run: metactl ") }

// NonVoterNotPromoted describes a non-voter that is ready for promotion. It is only a notice,
// because permanent non-voters are allowed.
func NonVoterNotPromoted(id string) Problem {
	return Problem{
		fmt.Sprintf("member %s doesn't vote, so it can't stand in for a voter that fails", id),
		"Let it vote: metactl member promote " + id,
	}
}

// MemberWithoutLeader describes a reachable member that sees no leader, although the cluster has
// one. A likely cause is a wrong raft address for the member.
func MemberWithoutLeader(id, endpoint, raftAddr, leader string) Problem {
	return Problem{
		fmt.Sprintf("%s at %s doesn't hear the metasrv leader %s", id, endpoint, leader),
		fmt.Sprintf("If that lasts, look at the network between them, or tell the cluster the address of %s: metactl member update %s --raft-addr %s",
			id, id, raftAddr),
	}
}

// ClaimedByOtherCluster describes a process that another cluster lists as its member. claim is the
// process's own message, which includes the fix.
func ClaimedByOtherCluster(claim string) Problem {
	return Problem{claim, "To stop a member, run on its machine: " + cmdStopMember}
}

// ClusterIDMismatch describes two endpoints that belong to different clusters.
func ClusterIDMismatch(one string, cluster uint64, other string, otherCluster uint64) Problem {
	return Problem{
		fmt.Sprintf("%s belongs to cluster %d, but %s belongs to cluster %d", one, cluster, other, otherCluster),
		fmt.Sprintf("Name the endpoints of one cluster. For the first: %s. For the second: %s", statusCommand(one), statusCommand(other)),
	}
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
		return Problem{description, fmt.Sprintf("Name the endpoints of one incarnation. For the first: %s. For the second: %s",
			statusCommand(one.Endpoint), statusCommand(other.Endpoint))}
	}
	later := one
	if other.Generation > one.Generation {
		later = other
	}
	return Problem{description, "Name only endpoints of the later incarnation: " + statusCommand(later.Endpoint)}
}

// NoLeader describes a cluster without a metasrv leader.
func NoLeader() Problem {
	return Problem{
		"the cluster has no metasrv leader: metadata writes and heartbeats fail until a majority of the members is up and connected",
		"Don't restart datanodes or frontends, which may still be serving. " +
			"Start the members that don't respond, each on its machine: " + cmdStartMember + ". If their disks are lost: metasrv recover",
	}
}

// LeaderUnreachable describes a metasrv leader that exists, but has not responded to the caller.
func LeaderUnreachable(description string) Problem {
	return Problem{description, "Look at the network between this machine and the leader. If the leader is slow: metactl status --timeout 30s"}
}

// BootstrapPending describes a member that can't bootstrap or join yet, while no leader is known.
// reason is what the member is waiting for.
func BootstrapPending(id, reason string) Problem {
	if needsOperatorCommand(reason) { // a joining member; its cluster may have a leader
		return MemberNotJoined(id, reason)
	}
	return Problem{
		fmt.Sprintf("the cluster has no metasrv leader yet: %s waits for %s", id, reason),
		fmt.Sprintf("Start the members of --initial-cluster that don't run, each on its machine: %s. "+
			"Or correct what the member names. Then wait: %s", cmdStartMember, cmdAwaitElection),
	}
}

// LeaderNotReady describes a new metasrv leader that doesn't serve yet.
func LeaderNotReady(id string) Problem {
	return Problem{id + " is taking over as metasrv leader", "That takes some seconds. Wait for it: " + cmdAwaitElection}
}

// MemberStarting describes a member that can't report the cluster's health, because it is starting
// or stopping.
func MemberStarting() Problem {
	return Problem{"the member is starting or stopping", "Ask another member, or wait: " + cmdAwaitCatchUp}
}

// MemberListUnavailable describes a failure to read the member list.
func MemberListUnavailable() Problem {
	return Problem{
		"the list of the members could not be read, so only the endpoints were asked",
		"Give it more time: metactl status --timeout 30s",
	}
}

// StatsUnavailable describes a failed Stats call to the metasrv leader.
func StatsUnavailable(err error) Problem {
	return Problem{"the totals of the cluster could not be read: " + err.Error(), "Give it more time: metactl status --timeout 30s"}
}

// StatesDiverged describes diverged state machines, where no majority of members has the same
// state. cause lists the members.
func StatesDiverged(cause string) Problem {
	return Problem{
		"writes are refused: " + cause,
		"Keep all data folders. Save the state of each member: metactl snapshot save FILE --stale --endpoints HOST:PORT. " +
			"Find out which one is right, and start the cluster from it: metasrv restore",
	}
}

// DiskFull describes a full disk on one member or on a majority. Its argument is the server's
// message, which identifies the members.
func DiskFull(full string) Problem {
	return Problem{full, fmt.Sprintf("If no space can be made, move the data folder to a larger disk, on the member's machine: "+
		"%s && mv DATA-DIR NEW-DIR. Then change data-dir in its configuration, and start it: %s", cmdStopMember, cmdStartMember)}
}

// Quarantined describes a restored or recovered cluster that awaits the operator's confirmation.
func Quarantined(cluster uint64) Problem {
	return Problem{
		"the state was restored or recovered, and nobody has confirmed it, so no replica is dropped",
		fmt.Sprintf("Start all datanodes, and look at what became of the tables: metactl quarantine show. Then confirm it: metactl quarantine end %d", cluster),
	}
}

// TablesOrphaned describes n tables that were created after the backup, and that the restore could
// not rebuild from the datanodes.
func TablesOrphaned(cluster, n uint64) Problem {
	return Problem{
		fmt.Sprintf("datanodes keep the replicas of %s that the restored state lacks", plural(n, "table")),
		fmt.Sprintf("Look at the reason and the ids: metactl quarantine show. To drop the rows of one of them: metactl quarantine end %d --accept-data-loss --table ID", cluster),
	}
}

// TablesRenamed describes tables that a restore recovered under new names, because their original
// names were taken.
func TablesRenamed(names []string) Problem {
	return Problem{
		fmt.Sprintf("%s came back under another name after the restore, such as %s", plural(uint64(len(names)), "table"), names[0]),
		"All of them: metactl quarantine show. Either table may be the one that was in use, so compare their rows. " +
			"Then give each the name that it should have: metactl table alter TABLE --rename NAME",
	}
}

// FailoverPaused describes paused region failover. reason already explains how to resume it.
func FailoverPaused(reason string) Problem {
	return Problem{fix: "regions of failed datanodes are not given to other datanodes: " + reason}
}

// FailoverAwaitsLeaseExpiry describes regions that can't fail over until a datanode's lease
// expires. Its argument is a message with the datanode and the time.
func FailoverAwaitsLeaseExpiry(wait string) Problem {
	return Problem{wait, "Start that datanode again, and it serves them at once. Otherwise wait: " + cmdAwaitLease}
}

// GroupUnhealthy describes a group that can't be written, or that has nodes out of sync.
func GroupUnhealthy(description string) Problem {
	return Problem{description, "Start its nodes, and look at their logs. Who writes, and who is in sync: metactl group list. Then wait for them: " + cmdAwaitCatchUp}
}

// BackupOverdue describes overdue scheduled backups. last is the time of the last successful
// backup, or zero if there is none.
func BackupOverdue(store string, last time.Time) Problem {
	description := "no good backup is known in " + store
	if !last.IsZero() {
		description = fmt.Sprintf("the last good backup in %s is from %s", store, last.Format("2006-01-02 15:04:05 MST"))
	}
	return Problem{
		description,
		"The log of the metasrv leader says why: look for \"no backup was saved\". What is there: metactl backup list " + store +
			". Until that is fixed, save a backup yourself: metactl snapshot save FILE",
	}
}

// ProcedureStalled describes a move, a drain or a removal that makes no progress.
func ProcedureStalled(id uint64, stalledFor time.Duration) Problem {
	return Problem{
		fmt.Sprintf("procedure %d has made no progress for %s", id, stalledFor.Round(time.Minute)),
		fmt.Sprintf("What it waits for: metactl procedure get %d. To take its changes back: metactl procedure cancel %d", id, id),
	}
}

// SwitchRetried describes a split, a merge or a truncation that has stopped its regions in vain.
func SwitchRetried(id uint64, what, reason string) Problem {
	return Problem{
		fmt.Sprintf("procedure %d (%s) makes clients wait repeatedly: %s", id, what, reason),
		fmt.Sprintf("It tries again by itself. To give it up: metactl procedure cancel %d", id),
	}
}

// CertificateExpires describes a member's certificate that expires soon.
func CertificateExpires(member string, ports []string, end time.Time) Problem {
	return Problem{
		fmt.Sprintf("the certificate of member %s for its %s ends at %s", member, formatPorts(ports), formatTime(end)),
		fmt.Sprintf("Renew it, and copy the files to the member: metactl cert create-member %s --renew", member),
	}
}

// CAExpires describes a trusted CA that expires soon. The CA is shared by all members, so the
// message contains no member id.
func CAExpires(ports []string, end time.Time) Problem {
	return Problem{
		fmt.Sprintf("the CA for the %s of the members ends at %s", formatPorts(ports), formatTime(end)),
		"Create a new CA, and have all members trust both before you change to it: metactl cert create-ca --dir new",
	}
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 MST") }

// formatPorts returns "peer port", or "client and peer ports".
func formatPorts(ports []string) string {
	text := strings.Join(ports, " and ") + " port"
	if len(ports) > 1 {
		text += "s"
	}
	return text
}
