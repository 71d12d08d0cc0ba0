package health

import (
	"fmt"

	"github.com/metasrv/metasrv/internal/nodehealth"
)

// ReplicasBlocked describes blocked replicas of regions that have another in-sync replica.
func ReplicasBlocked(all []nodehealth.Blocked) Problem {
	first := all[0]
	advice := "Finish or roll back the upgrade of the program, and stop the writes that the builds disagree on. " +
		"The replica gets a snapshot from its leader by itself, with pauses of up to an hour while such writes go on. " + nodehealth.LastNodeAdvice
	switch {
	case first.IsTooOld():
		advice = fmt.Sprintf("Run %s on node %d", first.Need(), first.Node)
	case first.NeededVersion != 0:
		advice = fmt.Sprintf("Finish or roll back the upgrade of the program, so that node %d runs %s", first.Node, first.Need())
	case first.NeededBuild == "":
		advice = fmt.Sprintf("Don't upgrade further nodes while this lasts. A leader on the kit of 0.4.0 may lack a snapshot for the replica. "+
			"Then roll node %d back, and ship the current kit without new rules first", first.Node)
	case first.IsLocal():
		advice = fmt.Sprintf("Compare the flags and the environment of node %d with the other nodes, and read its log. "+
			"The replica gets a snapshot from its leader by itself", first.Node)
	}
	others := alsoAffected(all[1:], func(b nodehealth.Blocked) string { return fmt.Sprintf("region %s on node %d", b.Region, b.Node) })
	return rowOf("blocked_replicas").problem("a replica of region %s is blocked and can't lead, because %s%s", first.Region, first.Reason(), others).
		suchAs(nodeSubject(first.Node), regionSubject(first.Region)).
		advise(advice).
		inspect("To see the build of each node", "metactl node list").
		run("Then check again", "metactl status").
		withList(len(all))
}

// RegionsBlocked describes regions that serve no request until a node runs another program.
func RegionsBlocked(all []nodehealth.BlockedRegion) Problem {
	first := all[0]
	advice := first.Remedy()
	if !first.NeedsSnapshot {
		advice = "No rows are lost. " + advice
	}
	others := alsoAffected(all[1:], func(b nodehealth.BlockedRegion) string { return "region " + b.Region.String() })
	return rowOf("blocked_regions").problem("region %s is blocked and serves no request, because %s%s", first.Region, first.Reason(), others).
		suchAs(nodeSubject(first.Node), regionSubject(first.Region)).
		AsOutage().
		advise(advice).
		run("To wait for the region", cmdAwaitCatchUp).
		withList(len(all))
}
