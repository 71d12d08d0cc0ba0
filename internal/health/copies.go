package health

import (
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// CopiesFail describes replicas that don't catch up with snapshots. The advice is for the first.
func CopiesFail(all []nodehealth.FailedCopy) Problem {
	first := all[0]
	place := func(f nodehealth.FailedCopy) string { return fmt.Sprintf("region %s on node %d", f.Region, f.Node) }
	text := "the replica of " + place(first) + " needs a snapshot, and doesn't catch up"
	if first.Cause == metasrvpb.FailedCopy_CAUSE_NOT_READ {
		text = "the leader of " + place(first) + " can't read its rows for the snapshot of a follower"
	}
	p := rowOf("failed_copies").problem("%s: %s%s", text, first.Error, alsoAffected(all[1:], place)).
		suchAs(nodeSubject(first.Node), regionSubject(first.Region))
	move := fmt.Sprintf("metactl region migrate %s --from %d", first.Region, first.Node)
	switch first.Cause {
	case metasrvpb.FailedCopy_CAUSE_NO_ROOM:
		p = p.advise(fmt.Sprintf("Free or enlarge the disk of node %d, and the copy begins by itself", first.Node)).
			inspect("Or move the replica to another datanode. Unless repairs are off, metasrv does that as soon as one has room", move)
		if first.FitsInPlace {
			p = p.inspect("Or rebuild it in place of the stale rows, as metasrv does by itself while two other replicas are in sync",
				removeCommand(first.Region, first.Node))
		}
	case metasrvpb.FailedCopy_CAUSE_OVERRUN:
		p = p.advise("During a snapshot, the region leader gets more writes than its log keeps. Raise MaxLogBytes of the datanodes, or slow the writes down").
			inspect("If the bandwidth of copies is limited, raise it", "metactl scheduler limits --copy-mbps 0")
	case metasrvpb.FailedCopy_CAUSE_NOT_READ:
		p = p.advise(fmt.Sprintf("Copy the data folder of node %d, and look at its disk and its log. If a read hangs, restart the node", first.Node)).
			inspect("If a stopped node has another replica, start it. To see the replicas", "metactl region get "+first.Region.String())
	default:
		p = p.advise(fmt.Sprintf("Look at the disk, the log and the build of node %d. The snapshot is sent again by itself", first.Node)).
			inspect("To rebuild the replica on another datanode", move)
	}
	return p.run("Then wait for the regions", cmdAwaitCatchUp).withList(len(all))
}

// LogIsFull describes a node in whose log writes find no room, and counts the others.
func LogIsFull(node metasrv.NodeID, why string, others int) Problem {
	return rowOf("full_log").problem("writes find no room in the log of node %d: %s%s", node, why, alsoOtherNodes(others)).
		suchAs(nodeSubject(node)).
		advise("The node doesn't save its states as fast as the writes come. Free its disk, or raise MaxLogBytes. If a call of the program hangs, restart the node").
		run("Then check again", "metactl status")
}

// EngineWasReplaced describes a node whose storage engine was damaged, and counts the others.
func EngineWasReplaced(node metasrv.NodeID, why string, others int) Problem {
	return rowOf("replaced_engine").problem("node %d has replaced a damaged storage engine: %s%s", node, why, alsoOtherNodes(others)).
		suchAs(nodeSubject(node)).
		advise("Its replicas move to the new engine by themselves. Check the node's disk").
		drain("If it is failing, move the replicas away", node)
}

func alsoOtherNodes(count int) string { return countOthers("That also holds for", count, "other node") }
