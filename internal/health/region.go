package health

import (
	"fmt"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// RegionsLost describes n regions that have no complete replica on any datanode.
func RegionsLost(n uint64, r *metasrvpb.RegionRemedy) Problem {
	if r.GetStep() == metasrvpb.RegionStep_REGION_STEP_MEND_DISK { // a full disk still has the rows
		p := RegionsUnwritable(n, r)
		p.fix += ". Only if the rows are gone there, restore the tables from a backup of the database"
		return p
	}
	fix := remedyText(r, n)
	if r.GetStep() == metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE {
		fix += lostDiskAdvice(r)
	} else if r.GetStep() == metasrvpb.RegionStep_REGION_STEP_RESTORE_TABLE {
		fix += survivorAdvice + metasrv.RegionID(r.GetRegionId()).String()
	}
	return Problem{fmt.Sprintf("%s %s lost, because no datanode has all rows", plural(n, "region"), isOrAre(n)), fix}
}

// survivorAdvice is followed by the regions. The command only shows what would be lost.
const survivorAdvice = ". Another replica may have a part of the rows: metactl region recover "

// lostDiskAdvice says what to do if the disk that r asks for doesn't exist.
func lostDiskAdvice(r *metasrvpb.RegionRemedy) string {
	if r.GetStorageUuid() == "" {
		return fmt.Sprintf(". If that state is lost for good, see which writes the older disk lacks: metactl region recover --node %d", r.GetNodeId())
	}
	return ". If that disk is lost for good, restore the tables from a backup of the database, or drop them" +
		survivorAdvice + fmt.Sprintf("--node %d", r.GetNodeId())
}

// RegionsUnwritable describes n regions that can't accept writes and can't fail over.
func RegionsUnwritable(n uint64, r *metasrvpb.RegionRemedy) Problem {
	fix := remedyText(r, n)
	if r.GetStep() == metasrvpb.RegionStep_REGION_STEP_MEND_DISK {
		fix = preserveDiskAdvice(r, n)
	}
	return Problem{plural(n, "region") + " can't be written", fix}
}

// preserveDiskAdvice returns the advice for a disk that may have the only complete replica of a
// region.
func preserveDiskAdvice(r *metasrvpb.RegionRemedy, regions uint64) string {
	return withRemainingRegionsHint(fmt.Sprintf("Look at the log of node %d, and free or repair its disk. Keep its data, which may be the only complete copy. %s",
		r.GetNodeId(), awaitRegionsAdvice), r, regions)
}

// RegionsUnderReplicated describes n regions with too few in-sync replicas. r suggests an action on
// one node.
//
// nodeDataNeeded is true if that node may hold the only complete copy of an unavailable region. The
// advice then omits replacing its disk, which would lose data, and draining it, which could not
// finish.
func RegionsUnderReplicated(n uint64, r *metasrvpb.RegionRemedy, nodeDataNeeded bool) Problem {
	fix := remedyText(r, n)
	if r.GetStep() == metasrvpb.RegionStep_REGION_STEP_MEND_DISK && nodeDataNeeded {
		fix = preserveDiskAdvice(r, n)
	}
	if r.GetStep() == metasrvpb.RegionStep_REGION_STEP_START_NODE && !nodeDataNeeded {
		fix += fmt.Sprintf(". If node %d stays down, rebuild its replicas elsewhere: metactl node drain %d", r.GetNodeId(), r.GetNodeId())
	}
	return Problem{fmt.Sprintf("%s %s short of complete replicas", plural(n, "region"), isOrAre(n)), fix}
}

// regionProblems returns the problems for the lost, unwritable and under-replicated regions counted
// in s.
func regionProblems(s *metasrvpb.StatsResponse) (problems []Problem) {
	lost, unserved, short := s.GetLostRegions(), s.GetUnservedRegions()-s.GetLostRegions(), s.GetShortRegions()
	if lost > 0 {
		problems = append(problems, RegionsLost(lost, s.GetLostRemedy()))
	}
	if unserved > 0 {
		problems = append(problems, RegionsUnwritable(unserved, s.GetUnservedRemedy()))
	}
	if short > 0 {
		node := s.GetShortRemedy().GetNodeId()
		nodeDataNeeded := mayDependOnNode(node, unserved, s.GetUnservedRemedy()) || mayDependOnNode(node, lost, s.GetLostRemedy())
		problems = append(problems, RegionsUnderReplicated(short, s.GetShortRemedy(), nodeDataNeeded))
	}
	return problems
}

// mayDependOnNode reports whether recovering the unavailable regions may require node. regions is
// their count, and r is their suggested remedy. If r fixes only some of them, the function
// conservatively returns true.
func mayDependOnNode(node, regions uint64, r *metasrvpb.RegionRemedy) bool {
	return regions > 0 && (r.GetNodeId() == node || r.GetRegions() < regions)
}

// remedyText formats the remedy r as operator advice. regions is the number of affected regions, of
// which r may fix only some.
func remedyText(r *metasrvpb.RegionRemedy, regions uint64) string {
	return withRemainingRegionsHint(remedyStepText(r), r, regions)
}

// withRemainingRegionsHint extends the advice text if the remedy r fixes only some of the affected
// regions. The added hint shows how to list the rest.
func withRemainingRegionsHint(text string, r *metasrvpb.RegionRemedy, regions uint64) string {
	const list = "metactl region list --problem"
	switch {
	case text == "": // unknown action, from another release
		return "What each needs: " + list
	case r.GetRegions() < regions:
		return fmt.Sprintf("%s. That helps %d of them; the others: %s", text, r.GetRegions(), list)
	}
	return text
}

// awaitRegionsAdvice is the closing sentence of any advice that asks for manual work on a datanode.
const awaitRegionsAdvice = "Then wait for the regions: " + cmdAwaitCatchUp

// remedyStepText formats r's action as operator advice. It returns "" for an unknown action.
func remedyStepText(r *metasrvpb.RegionRemedy) string {
	node, region := r.GetNodeId(), metasrv.RegionID(r.GetRegionId())
	switch r.GetStep() {
	case metasrvpb.RegionStep_REGION_STEP_START_NODE:
		return fmt.Sprintf("Start node %d again, with its data folder. %s", node, awaitRegionsAdvice)
	case metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE:
		if r.GetStorageUuid() == "" {
			return fmt.Sprintf("Put the latest state of its disk back on node %d. %s", node, awaitRegionsAdvice)
		}
		return fmt.Sprintf("Start node %d again with the disk that it had before, storage %s. %s", node, r.GetStorageUuid(), awaitRegionsAdvice)
	case metasrvpb.RegionStep_REGION_STEP_MEND_DISK:
		return fmt.Sprintf("Look at the log of node %d, and free or replace its disk. To move its replicas away: metactl node drain %d", node, node)
	case metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA:
		return fmt.Sprintf("metasrv adds replicas by itself after some time. If no other datanode has free capacity, start one more. To add a replica now: metactl region add-replica %s", region)
	case metasrvpb.RegionStep_REGION_STEP_MOVE_REPLICA:
		return fmt.Sprintf("Wait until node %d has caught up. If that lasts, move the replica: metactl region migrate %s --from %d", node, region, node)
	case metasrvpb.RegionStep_REGION_STEP_RESTORE_TABLE:
		return fmt.Sprintf("Restore the tables from a backup of the database. One region is %s: metactl region get %s. "+
			"To give its table up: metactl table drop NAME. If the table is retained: metactl table purge NAME", region, region)
	case metasrvpb.RegionStep_REGION_STEP_RESUME_FAILOVER:
		return "Another datanode can take over as soon as failover works again. What stops it: metactl maintenance status. " + awaitRegionsAdvice
	case metasrvpb.RegionStep_REGION_STEP_AWAIT_NODE:
		return fmt.Sprintf("Wait until node %d has opened its replicas: %s. If that lasts, look at its log, and see: metactl node get %d",
			node, cmdAwaitCatchUp, node)
	case metasrvpb.RegionStep_REGION_STEP_COMPARE_REPLICAS:
		return "Their replicas must be compared after the restore, so start all datanodes. Which ones are missing, and what to do if they are gone: metactl quarantine show. " + awaitRegionsAdvice
	case metasrvpb.RegionStep_REGION_STEP_UNSPECIFIED:
	}
	return ""
}
