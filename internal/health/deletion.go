package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
)

// Kinds of problems that keep datanodes from deleting rows, or that need them to.
const (
	KindLastCopy     = "last_copy_kept"
	KindNodeDiskFull = "node_disk_full"
	KindClockOffset  = "node_clock_offset"
	KindExpiryFails  = "expiry_fails"
)

// OnMoreNodes returns p with the number of other nodes that have the same kind of problem.
func (p Problem) OnMoreNodes(count int) Problem {
	if count > 0 {
		p.description += ". Also affected: " + plural(uint64(count), "more node")
	}
	return p
}

// LastCopyKept describes a replaced replica whose rows no datanode reports in the region successor.
func LastCopyKept(node metasrv.NodeID, region, successor metasrv.RegionID) Problem {
	return Problem{
		fmt.Sprintf("node %d keeps a replaced replica of region %s, because no in-sync replica of region %s is reported with its rows", node, region, successor),
		fmt.Sprintf("Start the datanodes of that region on their newest disks: metactl region get %s. If these are lost, the kept replicas have the last rows. "+
			"To serve them, restore a backup of metasrv that is older than the datanodes' disks: metasrv restore. Without one: metasrv rebuild", successor),
	}
}

// NewerThanRestore describes a replaced replica with rows that the last restore didn't find.
func NewerThanRestore(node metasrv.NodeID, region metasrv.RegionID) Problem {
	return Problem{
		fmt.Sprintf("node %d keeps a replaced replica of region %s, because it is newer than the disks from which metasrv was restored", node, region),
		fmt.Sprintf("To serve its rows, stop all datanodes, put the newest disks from before the restore on all of them, and restore again: metasrv restore. "+
			"To give the rows up, stop the node, and then: metactl node remove %d --force --accept-data-loss", node),
	}
}

// RollbackFoldersExist describes datanodes that have saved writes which their regions lack. It is
// only a notice, because a power failure also leaves unacknowledged writes.
func RollbackFoldersExist(nodes []string, folders uint64) Problem {
	return Problem{
		fmt.Sprintf("writes that are missing from their tables are saved in %s, on %s. If a datanode was started on an old disk image, "+
			"these writes may have been acknowledged", plural(folders, "rollback folder"), "node "+strings.Join(nodes, ", node ")),
		fmt.Sprintf("Find the folders: metactl node get %s. Repeat the writes that you need (see docs/datanodes.md). "+
			"Then delete each folder, on its machine: rm -r ROLLBACK-FOLDER", nodes[0]),
	}
}

// NodeDiskFull describes a datanode that refuses rows for lack of space.
func NodeDiskFull(node metasrv.NodeID) Problem {
	return Problem{
		fmt.Sprintf("the disk of node %d is full, so it refuses rows", node),
		fmt.Sprintf("Enlarge the disk, or move replicas away: metactl node drain %d. A time to live, a truncation and a drop free space too; "+
			"a retained table only after: metactl table purge NAME", node),
	}
}

// TableDropsAwaitDisk describes dropped tables whose files may still be on a disk that fails.
func TableDropsAwaitDisk(tables uint64, node metasrv.NodeID) Problem {
	return Problem{
		fmt.Sprintf("the removal of %s waits for datanodes such as node %d, whose disk takes no writes", plural(tables, "dropped table"), node),
		fmt.Sprintf("Free or repair that disk. To take the node out: metactl node drain %d", node),
	}
}

// ClockOffset describes a datanode whose wall clock is ahead of the metasrv leader's by offset.
func ClockOffset(node metasrv.NodeID, offset time.Duration) Problem {
	direction := "ahead of"
	if offset < 0 {
		direction = "behind"
	}
	return Problem{
		fmt.Sprintf("the clock of node %d is %s %s the metasrv leader's clock, so rows may not expire on time", node, offset.Abs().Round(time.Minute), direction),
		"Correct the wrong clock, on its machine: timedatectl set-ntp true. Then wait: " + cmdAwaitCatchUp,
	}
}

// ExpiryFails describes a datanode that keeps failing to delete expired rows.
func ExpiryFails(node metasrv.NodeID, reason string) Problem {
	return Problem{
		fmt.Sprintf("node %d keeps failing to delete expired rows: %.300s", node, reason),
		fmt.Sprintf("Look at its disk and its log. To move its replicas away: metactl node drain %d", node),
	}
}

// RuleLeftBehind describes a placement rule that matches only the former name of a table. options
// are the rule's flags for metactl.
func RuleLeftBehind(rule, options string, former, current metasrv.TableName) Problem {
	return Problem{
		fmt.Sprintf("table %s was renamed to %s, so the placement rule %s doesn't apply to it any more", former, current.Table, rule),
		fmt.Sprintf("To bind the rule to the table: metactl scheduler rule set %[1]s --table %[2]s --bind %[4]s. "+
			"To keep it for the former name: metactl scheduler rule set %[1]s --table %[3]s %[4]s", rule, current, former, options),
	}
}

// ExclusionLeftBehind describes an exclusion from moves that names only the former name of a table.
func ExclusionLeftBehind(former, current metasrv.TableName) Problem {
	return Problem{
		fmt.Sprintf("table %s was renamed to %s, so it is not excluded from moves any more", former, current.Table),
		fmt.Sprintf("To exclude it again: metactl scheduler exclude %s. To end the exclusion of the former name: metactl scheduler include %s", current, former),
	}
}
