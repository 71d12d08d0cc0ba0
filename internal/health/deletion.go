package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
)

// OnMoreNodes returns p with the number of other nodes that have the same kind of problem.
func (p Problem) OnMoreNodes(count int) Problem {
	p.description += countOthers("Also affected:", count, "more node")
	return p
}

// LastCopyKept describes a replaced replica whose rows no datanode reports in the region successor.
func LastCopyKept(node metasrv.NodeID, region, successor metasrv.RegionID) Problem {
	return rowOf("last_copy_kept").problem("node %d keeps a replaced replica of region %s, because no in-sync replica of region %s is reported with its rows",
		node, region, successor).
		suchAs(nodeSubject(node), regionSubject(region), regionSubject(successor)).
		inspect("Start the datanodes of that region on their newest disks", fmt.Sprintf("metactl region get %s", successor)).
		run("If these are lost, the kept replicas have the last rows. To serve them, restore a backup of metasrv that is older than the datanodes' disks",
			"metasrv restore").
		run("Without one", "metasrv rebuild")
}

// NewerThanRestore describes a replaced replica with rows that the last restore didn't find.
func NewerThanRestore(node metasrv.NodeID, region metasrv.RegionID) Problem {
	return rowOf("last_copy_kept").problem("node %d keeps a replaced replica of region %s, because it is newer than the disks from which metasrv was restored",
		node, region).
		suchAs(nodeSubject(node), regionSubject(region)).
		run("To serve its rows, stop all datanodes, put the newest disks from before the restore on all of them, and restore again", "metasrv restore").
		run("To give the rows up, stop the node, and then", fmt.Sprintf("metactl node remove %d --force --accept-data-loss", node))
}

// RollbackFoldersExist describes datanodes that have saved writes which their regions lack. It is
// only a notice, because a power failure also leaves unacknowledged writes.
func RollbackFoldersExist(nodes []string, folders uint64) Problem {
	return rowOf("rollback_folders").problem(
		"writes that are missing from their tables are saved in %s, on %s. "+
			"If a datanode was started on an old disk image, these writes may have been acknowledged",
		plural.Count(folders, "rollback folder"), "node "+strings.Join(nodes, ", node ")).
		suchAs(subjects(subjectNode, nodes)...).
		inspect("Find the folders", "metactl node get "+nodes[0]).
		run("Repeat the writes that you need (see docs/datanodes.md). Then delete each folder, on its machine", "rm -r ROLLBACK-FOLDER")
}

// NodeDiskFull describes a datanode that refuses rows for lack of space.
func NodeDiskFull(node metasrv.NodeID) Problem {
	return rowOf("node_disk_full").problem("the disk of node %d is full, so it refuses rows", node).
		suchAs(nodeSubject(node)).
		drain("Free some space, or enlarge the disk. To move replicas away", node).
		inspect("Dropped tables keep their space while they are retained. To delete one for good", "metactl table purge NAME")
}

// TableDropsAwaitDisk describes dropped tables whose files may still be on a disk that fails.
func TableDropsAwaitDisk(tables uint64, node metasrv.NodeID) Problem {
	return rowOf("drop_blocked").problem("the removal of %s waits for datanodes such as node %d, whose disk takes no writes",
		plural.Count(tables, "dropped table"), node).
		suchAs(nodeSubject(node)).
		drain("Free or repair that disk. To take the node out", node)
}

// ClockOffset describes a datanode whose wall clock is ahead of the metasrv leader's by offset.
func ClockOffset(node metasrv.NodeID, offset time.Duration) Problem {
	direction := "ahead of"
	if offset < 0 {
		direction = "behind"
	}
	return rowOf("node_clock_offset").problem("the clock of node %d is %s %s the metasrv leader's clock, so rows may not expire on time",
		node, offset.Abs().Round(time.Minute), direction).
		suchAs(nodeSubject(node)).
		run("Correct the wrong clock, on its machine", "timedatectl set-ntp true").
		run("Then wait", cmdAwaitCatchUp)
}

// ExpiryFails describes a datanode that keeps failing to delete expired rows.
func ExpiryFails(node metasrv.NodeID, reason string) Problem {
	return rowOf("expiry_fails").problem("node %d keeps failing to delete expired rows: %.300s", node, reason).
		suchAs(nodeSubject(node)).
		drain("Look at its disk and its log. To move its replicas away", node)
}

// RuleLeftBehind describes a placement rule that matches only the former name of a table. options
// are the rule's flags for metactl.
func RuleLeftBehind(rule, options string, former, current metasrv.TableName) Problem {
	return rowOf("rule_left_behind").problem("table %s was renamed to %s, so the placement rule %s doesn't apply to it any more", former, current.Table, rule).
		about(subject{subjectRule, rule}, subject{subjectTable, current.String()}).
		run("To bind the rule to the table", "metactl scheduler rule set "+shell.Arg(rule, "--table", shell.Quote(current.String()), "--bind", options)).
		run("To keep it for the former name", "metactl scheduler rule set "+shell.Arg(rule, "--table", shell.Quote(former.String()), options))
}

// ExclusionLeftBehind describes an exclusion from moves that names only the former name of a table.
func ExclusionLeftBehind(former, current metasrv.TableName) Problem {
	return rowOf("exclusion_left_behind").problem("table %s was renamed to %s, so it is not excluded from moves any more", former, current.Table).
		about(subject{subjectTable, current.String()}).
		run("To exclude it again", "metactl scheduler exclude "+shell.Arg(current.String())).
		run("To end the exclusion of the former name", "metactl scheduler include "+shell.Arg(former.String()))
}
