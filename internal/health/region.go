package health

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	kindRegionsLost       = "lost_regions"
	kindRegionsUnwritable = "unwritable_regions"
	kindRegionsShort      = "under_replicated_regions"
	kindRegionsReadOnly   = "read_only_regions"
)

// RegionsLost describes n regions that have no complete replica on any datanode.
func RegionsLost(n uint64, r *metasrvpb.RegionRemedy) Problem {
	if r.GetStep() == metasrvpb.RegionStep_REGION_STEP_MEND_DISK { // a full disk still has the rows
		return RegionsUnwritable(n, r).advise("Only if the rows are gone there, restore the tables from a backup of the database")
	}
	const survivorAdvice = "Another replica may have a part of the rows"
	recoverNode := fmt.Sprintf("metactl region recover --node %d", r.GetNodeId()) // only shows what would be lost
	p := rowOf(kindRegionsLost).problem("%s %s lost, because no datanode has all rows", plural.Count(n, "region"), isOrAre(n)).
		outageOf(r.GetTables()).
		withRemedy(r, n, true)
	switch {
	case r.GetStep() == metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE && r.GetStorageUuid() == "":
		return p.inspect("If that state is lost for good, see which writes the older disk lacks", recoverNode)
	case r.GetStep() == metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE:
		return p.advise("If that disk is lost for good, restore the tables from a backup of the database, or drop them").inspect(survivorAdvice, recoverNode)
	case r.GetStep() == metasrvpb.RegionStep_REGION_STEP_RESTORE_TABLE:
		return p.inspect(survivorAdvice, "metactl region recover "+metasrv.RegionID(r.GetRegionId()).String())
	}
	return p
}

// RegionsUnwritable describes n regions that can't accept writes and can't fail over.
func RegionsUnwritable(n uint64, r *metasrvpb.RegionRemedy) Problem {
	p := rowOf(kindRegionsUnwritable).problem("%s can't be written", plural.Count(n, "region")).outageOf(r.GetTables()).withRemedy(r, n, true)
	if r.GetStep() == metasrvpb.RegionStep_REGION_STEP_START_NODE {
		node := "the node"
		if r.GetNodes() != nil {
			node = fmt.Sprint("node ", r.GetNodeId())
		}
		return p.inspect("If "+node+" is lost for good, see what going on without it would lose", fmt.Sprintf("metactl region recover --node %d", r.GetNodeId()))
	}
	return p
}

// RegionsReadOnly describes n regions that are below their table's minimum of in-sync replicas.
// nodeDataNeeded is as in RegionsUnderReplicated.
func RegionsReadOnly(n uint64, r *metasrvpb.RegionRemedy, nodeDataNeeded bool) Problem {
	keepDisk := nodeDataNeeded || r.GetStep() == metasrvpb.RegionStep_REGION_STEP_MEND_DISK // a drain would prolong the outage
	effect := "writes are refused"
	if r.GetReadsMayFail() {
		effect += ", and reads may be too"
	}
	return rowOf(kindRegionsReadOnly).problem("%s %s below the minimum of in-sync replicas, so %s", plural.Count(n, "region"), isOrAre(n), effect).
		outageOf(r.GetTables()).
		withRemedy(r, n, keepDisk).
		acceptFewerCopies(r)
}

// acceptFewerCopies adds the step that lowers the minimum of in-sync replicas for the tables of r.
func (p Problem) acceptFewerCopies(r *metasrvpb.RegionRemedy) Problem {
	table := "NAME"
	if names := r.GetTables().GetNames(); len(names) == 1 {
		table = names[0]
	}
	return p.inspect("To accept writes with fewer copies", "metactl table alter "+shell.Arg(table, "--min-in-sync-replicas 1"))
}

// RegionsUnderReplicated describes n regions with too few in-sync replicas. r suggests an action on
// one node.
//
// nodeDataNeeded is true if that node may hold the only complete copy of an unavailable region. The
// advice then omits replacing its disk, which would lose data, and draining it, which could not
// finish.
func RegionsUnderReplicated(n uint64, r *metasrvpb.RegionRemedy, nodeDataNeeded bool) Problem {
	p := rowOf(kindRegionsShort).problem("%s %s short of complete replicas", plural.Count(n, "region"), isOrAre(n)).withRemedy(r, n, nodeDataNeeded)
	if node := r.GetNodeId(); r.GetStep() == metasrvpb.RegionStep_REGION_STEP_START_NODE && !nodeDataNeeded {
		p = p.drain(fmt.Sprintf("If node %d stays down, rebuild its replicas elsewhere", node), metasrv.NodeID(node))
	}
	if r.GetDrainBlocked() {
		return p.WithoutTarget(metasrv.NodeID(r.GetDrainedNodeId()))
	}
	return p
}

// regionProblems returns the problems for the lost, unwritable and under-replicated regions counted
// in s.
func regionProblems(s *metasrvpb.StatsResponse, quarantined bool) (problems []Problem) {
	lost, unserved, short := s.GetLostRegions(), s.GetUnservedRegions()-s.GetLostRegions(), s.GetShortRegions()
	if lost > 0 {
		problems = append(problems, RegionsLost(lost, s.GetLostRemedy()))
	}
	if unserved > 0 {
		p := RegionsUnwritable(unserved, s.GetUnservedRemedy())
		if quarantined && s.GetUnservedRemedy().GetStep() != metasrvpb.RegionStep_REGION_STEP_COMPARE_REPLICAS {
			p = p.inspect("No region fails over until the quarantine ends. See what it waits for", "metactl quarantine show")
		}
		problems = append(problems, p)
	}
	needsNodeData := func(r *metasrvpb.RegionRemedy) bool {
		return mayDependOnNode(r.GetNodeId(), unserved, s.GetUnservedRemedy()) || mayDependOnNode(r.GetNodeId(), lost, s.GetLostRemedy())
	}
	if n := s.GetReadOnlyRegions(); n > 0 {
		problems = append(problems, RegionsReadOnly(n, s.GetReadOnlyRemedy(), needsNodeData(s.GetReadOnlyRemedy())))
	}
	if short > 0 {
		problems = append(problems, RegionsUnderReplicated(short, s.GetShortRemedy(), needsNodeData(s.GetShortRemedy())).withRepair(s.GetRepair()))
	}
	return problems
}

// mayDependOnNode reports whether recovering the unavailable regions may require node. regions is
// their count, and r is their suggested remedy. If r fixes only some of them, the function
// conservatively returns true.
func mayDependOnNode(node, regions uint64, r *metasrvpb.RegionRemedy) bool {
	return regions > 0 && (r.GetNodeId() == node || r.GetRegions() < regions)
}

// withRemedy adds the subjects, the start time and the steps of r. regions is the number of
// affected regions, of which r may fix only some. nodeDataNeeded is as in RegionsUnderReplicated.
func (p Problem) withRemedy(r *metasrvpb.RegionRemedy, regions uint64, nodeDataNeeded bool) Problem {
	const list = "metactl region list --problem"
	if r.GetNodeId() != 0 {
		p = p.suchAs(nodeSubject(r.GetNodeId()))
	}
	if r.GetRegionId() != 0 {
		p = p.suchAs(regionSubject(metasrv.RegionID(r.GetRegionId())))
	}
	p = p.Since(time.UnixMilli(r.GetSinceMs())).withRemedySteps(r, nodeDataNeeded)
	if r.GetNoTarget() {
		p = p.WithoutTarget(metasrv.NodeID(r.GetDrainedNodeId()))
	}
	switch {
	case len(p.steps) == 0: // unknown action, from another release
		return p.inspect("What each needs", list)
	case r.GetRegions() < regions && r.GetNodes() != nil: // r counts the regions of one node
		return p.inspect("If some remain, see what each needs", list)
	case r.GetRegions() < regions:
		return p.inspect(fmt.Sprintf("That helps %d of them; the others", r.GetRegions()), list)
	}
	return p
}

// awaitRegions adds the step that follows manual work on a datanode.
func (p Problem) awaitRegions() Problem { return p.run("Then wait for the regions", cmdAwaitCatchUp) }

// withRemedySteps adds the steps for r's action. It adds none for an unknown action.
func (p Problem) withRemedySteps(r *metasrvpb.RegionRemedy, nodeDataNeeded bool) Problem {
	node, region := metasrv.NodeID(r.GetNodeId()).String(), metasrv.RegionID(r.GetRegionId()).String()
	switch r.GetStep() {
	case metasrvpb.RegionStep_REGION_STEP_START_NODE:
		if nodes := r.GetNodes(); len(nodes.GetNames()) > 0 {
			return p.advise("Start " + nameAll("node", nodes.Names, nodes.Total) + " again, with their data folders").awaitRegions()
		}
		return p.advise("Start node " + node + " again, with its data folder").awaitRegions()
	case metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE:
		if r.GetStorageUuid() == "" {
			return p.advise("Put the latest state of its disk back on node " + node).awaitRegions()
		}
		if !nodeDataNeeded {
			return p.advise("Node "+node+" has started with an empty or different data folder, but other datanodes have all rows").
				run("Unless repairs are off, metasrv rebuilds its replicas. Wait for that", cmdAwaitCatchUp).
				advise("If the wrong disk is mounted, restart the node with storage " + r.GetStorageUuid())
		}
		return p.advise("Start node " + node + " again with the disk that it had before, storage " + r.GetStorageUuid()).awaitRegions()
	case metasrvpb.RegionStep_REGION_STEP_MEND_DISK:
		if nodeDataNeeded {
			return p.advise("Look at the log of node " + node + ", and free or repair its disk. Keep its data, which may be the only complete copy").
				awaitRegions()
		}
		return p.drain("Look at the log of node "+node+", and free or replace its disk. To move its replicas away", metasrv.NodeID(r.GetNodeId()))
	case metasrvpb.RegionStep_REGION_STEP_FIX_NODE:
		return p.advise("Fix the fault of node " + node).awaitRegions()
	case metasrvpb.RegionStep_REGION_STEP_REPAIR_ZONE_LINK:
		return p.advise("Repair the network between the zones of their replicas").awaitRegions()
	case metasrvpb.RegionStep_REGION_STEP_START_STORE_NODE:
		return p.inspect("Their rows are in a shared store. Start any datanode that reaches it, and is not drained. Which store", "metactl region get "+region).
			awaitRegions()
	case metasrvpb.RegionStep_REGION_STEP_FIX_STORE:
		return p.inspect("Their rows are in a shared store, where node "+node+" can't use them. Fix the error that it reports", "metactl region get "+region).
			inspect("Only if that error names a missing or damaged object, put it back. Without a copy, see what a recovery would lose",
				"metactl region recover "+region).
			awaitRegions()
	case metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA:
		return p.advise("metasrv adds replicas by itself after some time").move("To add a replica now", MoveOf(r))
	case metasrvpb.RegionStep_REGION_STEP_MOVE_REPLICA:
		return p.move("Wait until node "+node+" has caught up. If that lasts, move the replica", MoveOf(r))
	case metasrvpb.RegionStep_REGION_STEP_RESTORE_TABLE:
		return p.inspect("Restore the tables from a backup of the database. One region is "+region, "metactl region get "+region).
			run("To give its table up", "metactl table drop NAME").
			run("If the table is retained", "metactl table purge NAME")
	case metasrvpb.RegionStep_REGION_STEP_RESUME_FAILOVER:
		return p.inspect("Another datanode can take over as soon as failover works again. What stops it", "metactl maintenance status").awaitRegions()
	case metasrvpb.RegionStep_REGION_STEP_AWAIT_NODE:
		return p.run("Wait until node "+node+" has opened its replicas", cmdAwaitCatchUp).
			inspect("If that lasts, look at its log, and see", "metactl node get "+node)
	case metasrvpb.RegionStep_REGION_STEP_COMPARE_REPLICAS:
		return p.advise("Their replicas must be compared after the restore, so start all datanodes").
			inspect("Which ones are missing, and what to do if they are gone", "metactl quarantine show").
			awaitRegions()
	case metasrvpb.RegionStep_REGION_STEP_UNSPECIFIED:
	}
	return p
}
