package nodehealth

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxBlocked limits the blocked replicas of a node. Only the first MaxEntries causes are kept.
const maxBlocked = 100_000

// LastNodeAdvice tells an operator how to finish an upgrade in which all upgraded replicas are
// blocked. It has no final period.
const LastNodeAdvice = "If the last node with the old build can't hand its regions over, stop it with SIGTERM even if ok-to-stop says no, " +
	"and start the new build on the same data folder. No rows are lost, and its regions wait until it is back. " +
	"To replace that node instead, drain it while it runs"

// Program describes the program of a datanode's process.
type Program struct {
	// Build is "" if the node reports none.
	Build string
	// The program supports the data versions from LowestVersion to HighestVersion.
	LowestVersion, HighestVersion uint32
}

// ProgramOf returns the program that info describes.
func ProgramOf(info *metasrvpb.NodeInfo) Program {
	versions := info.GetDataVersions()
	return Program{Build: Printable(info.GetBuild()), LowestVersion: max(1, versions.GetLowest()), HighestVersion: max(1, versions.GetHighest())}
}

// Blocked is a replica whose files are intact, but whose program can't apply its log.
type Blocked struct {
	Party
	// Program is what the node runs.
	Program
	// The replica needs NeededVersion unless that is 0, and otherwise NeededBuild. NeededBuild and
	// Cause are "" if they are unknown.
	NeededVersion uint32
	NeededBuild   string
	Cause         string
	// NeedsSnapshot is true if the state is wrong, so that no program helps.
	NeedsSnapshot bool
}

// BlockedReplicas has the blocked replicas of one node. It is never modified.
type BlockedReplicas map[metasrv.ReplicaID]Blocked

// BlockedIn returns the blocked replicas in the report of a node that runs p, or nil.
func (p Program) BlockedIn(node metasrv.NodeID, report *metasrvpb.ProgramReport) BlockedReplicas {
	reported := report.GetBlocked()
	if len(reported) == 0 {
		return nil
	}
	found := BlockedReplicas{}
	builds := map[string]string{}
	causes := 0
	for _, r := range reported[:min(len(reported), maxBlocked)] {
		if _, known := builds[r.GetNeededBuild()]; !known && len(builds) < MaxEntries {
			builds[r.GetNeededBuild()] = Printable(r.GetNeededBuild())
		}
		b := Blocked{
			Party:   Party{Node: node, Region: metasrv.RegionID(r.GetRegionId()), Replica: metasrv.ReplicaID(r.GetReplicaId())},
			Program: p, NeededVersion: r.GetNeededDataVersion(), NeededBuild: builds[r.GetNeededBuild()], NeedsSnapshot: r.GetNeedsSnapshot(),
		}
		if r.GetCause() != "" && causes < MaxEntries {
			b.Cause = Printable(r.GetCause())
			causes++
		}
		found[b.Replica] = b
	}
	return found
}

// IsLocal reports whether the node runs the needed build, so that a setting or a fault of the node
// is the cause.
func (b Blocked) IsLocal() bool {
	return b.NeededVersion == 0 && b.NeededBuild != "" && b.NeededBuild == b.Build
}

// IsTooOld reports whether the data version has risen beyond the program, which rules out a
// rollback.
func (b Blocked) IsTooOld() bool { return b.NeededVersion > b.HighestVersion }

// Need names the program that can apply the log, such as "build 1.2".
func (b Blocked) Need() string {
	switch {
	case b.NeededVersion != 0:
		return fmt.Sprintf("a build that supports data version %d", b.NeededVersion)
	case b.NeededBuild == "":
		return "the release that ran before"
	}
	return "build " + b.NeededBuild
}

// Reason returns a clause that says why the replica is blocked.
func (b Blocked) Reason() string { return b.reasonOf(fmt.Sprintf("node %d", b.Node)) }

// reasonOf is Reason with another subject, such as "each node".
func (b Blocked) reasonOf(node string) string {
	text := fmt.Sprintf("builds disagree: %s runs build %s, but the region needs %s", node, cmp.Or(b.Build, "(unknown)"), b.Need())
	if b.IsLocal() {
		text = fmt.Sprintf("%s can't apply a write that its own build %s has applied, so its settings differ or it has a local fault", node, b.Build)
	}
	if b.NeedsSnapshot {
		text += ", and its state needs a snapshot from another replica"
	}
	if b.Cause != "" {
		text += " (" + b.Cause + ")"
	}
	return text
}

// String returns a clause that names the replica and the reason.
func (b Blocked) String() string {
	return fmt.Sprintf("the replica on node %d is blocked, because %s", b.Node, b.Reason())
}

// DescribeBlocked returns one clause for each reason among the blocked replicas of a region.
func DescribeBlocked(all []Blocked) (clauses []string) {
	for i, b := range all {
		hasSameReason := func(other Blocked) bool { return other.reasonOf("") == b.reasonOf("") }
		if slices.ContainsFunc(all[:i], hasSameReason) {
			continue
		}
		var nodes []string
		for _, other := range all[i:] {
			if hasSameReason(other) {
				nodes = append(nodes, other.Node.String())
			}
		}
		clause := b.String()
		if len(nodes) > 1 {
			clause = fmt.Sprintf("the replicas on nodes %s are blocked, because %s", strings.Join(nodes, ", "), b.reasonOf("each node"))
		}
		clauses = append(clauses, clause)
	}
	return clauses
}

// BlockedRegion is a region that serves no request until a node runs another program.
type BlockedRegion struct {
	// Blocked is one of its replicas.
	Blocked
	// Nodes has the nodes of its in-sync replicas that need neither another program nor a
	// snapshot, unless the region is in SharedStore.
	Nodes []metasrv.NodeID
	// Stopped is one of Nodes that doesn't run, or 0.
	Stopped     metasrv.NodeID
	SharedStore metasrv.StoreID
}

// Remedy tells an operator what makes the region serve again. It has no final period.
func (r BlockedRegion) Remedy() string {
	const stop = "Stop that node with SIGTERM, which saves the state. The region waits until the node is back, so expect a no from ok-to-stop"
	where := "node " + strings.ReplaceAll(strings.Trim(fmt.Sprint(r.Nodes), "[]"), " ", " or ")
	switch {
	case r.NeedsSnapshot && len(r.Nodes) == 0:
		return "No in-sync replica can send a snapshot. To go on with the state of the region leader, create the file ACCEPT-LOSS " +
			"in its replica's folder, and restart its node. Acknowledged writes may be lost"
	case r.NeedsSnapshot:
		return fmt.Sprintf("Start %s, with the build and the settings that it ran last. It can send the snapshot", where)
	case r.IsLocal():
		return fmt.Sprintf("Restart node %d with its earlier flags and environment, and wait until the region serves. %s", r.Node, stop)
	}
	if r.SharedStore != 0 {
		where = fmt.Sprintf("a datanode of shared store %d that takes regions", r.SharedStore)
	}
	text := fmt.Sprintf("Run %s on %s", r.Need(), where)
	if r.Stopped != 0 {
		text = fmt.Sprintf("Start node %d again on its data folder, with %s. If you can't, run %[2]s on %s", r.Stopped, r.Need(), where)
	}
	if r.IsTooOld() { // no upgrade is left to repeat
		return text
	}
	if r.NeededVersion == 0 && r.NeededBuild == "" {
		text += " (if it is built on the kit of 0.4.0, which saves nothing at a stop, build it again on the current kit)"
	}
	return text + ", and wait until the region serves, or until this advice names another build. " + stop + ". Then upgrade that node again"
}
