package health

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
)

// maxNamedSenders is how many senders OtherIncarnationCalls names.
const maxNamedSenders = 3

// Quarantined describes a restored or recovered cluster that awaits the operator's confirmation.
func Quarantined(cluster uint64) Problem {
	return rowOf(KindQuarantined).problem("the state was restored or recovered, and nobody has confirmed it, so no replica is dropped, "+
		"and failover, drains and moves wait").
		inspect("Start all datanodes, and look at what became of the tables", "metactl quarantine show").
		run("Then confirm it", fmt.Sprintf("metactl quarantine end %d", cluster))
}

// TablesOrphaned describes n tables that were created after the backup, and that the restore could
// not rebuild from the datanodes.
func TablesOrphaned(cluster, n uint64) Problem {
	return rowOf("orphaned_tables").problem("datanodes keep the replicas of %s that the restored state lacks", plural.Count(n, "table")).
		inspect("Look at the reason and the ids", "metactl quarantine show").
		run("To drop the rows of one of them", fmt.Sprintf("metactl quarantine end %d --accept-data-loss --table ID", cluster))
}

// TablesRenamed describes tables that a restore recovered under new names, because their original
// names were taken.
func TablesRenamed(names []string) Problem {
	return rowOf("renamed_tables").problem("%s came back under another name after the restore, such as %s",
		plural.Count(uint64(len(names)), "table"), names[0]).
		suchAs(subjects(subjectTable, names)...).
		inspect("All of them", "metactl quarantine show").
		run("Either table may be the one that was in use, so compare their rows. Then give each the name that it should have",
			"metactl table alter TABLE --rename NAME")
}

// BackupOverdue describes overdue scheduled backups. last is the time of the last successful
// backup, or zero if there is none.
func BackupOverdue(store string, last time.Time) Problem {
	description := "no good backup is known in " + store
	if !last.IsZero() {
		description = fmt.Sprintf("the last good backup in %s is from %s", store, last.Format("2006-01-02 15:04:05 MST"))
	}
	return rowOf("backup_overdue").problem("%s", description).
		inspect("The log of the metasrv leader says why: look for \"no backup was saved\". What is there", "metactl backup list "+shell.Arg(store)).
		run("Until that is fixed, save a backup yourself", "metactl snapshot save FILE")
}

// OtherIncarnationCalls describes the senders of a restored cluster whose requests the nodes
// refuse. senders may be empty.
func OtherIncarnationCalls(nodes []metasrv.NodeID, senders []string) Problem {
	from := restoredCopy
	if len(senders) > 0 {
		from += ": " + strings.Join(senders[:min(len(senders), maxNamedSenders)], ", ")
	}
	if more := len(senders) - maxNamedSenders; more > 0 {
		from += fmt.Sprintf(" and %d more", more)
	}
	return rowOf("other_incarnation").problem("in the last minute, %s, such as node %d, refused requests from %s",
		plural.Count(uint64(len(nodes)), "datanode"), nodes[0], from).
		suchAs(nodeSubject(nodes[0])).
		advise("Stop all processes of the copy, because datanodes of releases up to 0.4.0 would obey it").
		advise("If the copy is meant to replace this cluster, stop the members of this cluster instead").
		run("A copy is safe if you restore it as a rehearsal", cmdRestore+" --rehearsal")
}

// Rehearsal describes a cluster that was restored as a copy beside the original.
func Rehearsal() Problem {
	return rowOf("rehearsal").problem("this cluster is a rehearsal of a restore, so it saves no scheduled backups, and calls no platform").
		advise("Start its datanodes only on copies of their folders, and delete it when you are done").
		run("To replace the original cluster, stop its members, and restore without --rehearsal", cmdRestore)
}

// RebuildStillSet describes a member that would rebuild the cluster again if all were empty.
func RebuildStillSet(id string) Problem {
	return rowOf("rebuild_still_set").problem(
		"member %s runs with --restore-from datanodes, which may rebuild the cluster again if all data folders are lost", id).
		ofMember(id).
		run("Remove the setting, and restart it on its machine", cmdRestartMember)
}

// RetainedTablesRestored describes dropped tables from a backup, which metasrv never purges by
// itself. example is one of them.
func RetainedTablesRestored(tables uint64, example metasrv.TableID) Problem {
	return rowOf("retained_tables_restored").problem("the restored state has %s that may have been undropped later, so metasrv keeps the rows",
		plural.Count(tables, "dropped table")).
		suchAs(subject{subjectDroppedTable, fmt.Sprint(example)}).
		inspect("List them", "metactl table list --dropped").
		run("To use one", fmt.Sprintf("metactl table undrop --id %d", example)).
		run("To delete it", fmt.Sprintf("metactl table purge --id %d", example))
}

// TableBackups describes the backups of a table.
type TableBackups struct {
	Table metasrv.TableName
	// Last is the time of the last complete backup, and Location is its folder or bucket.
	Last     time.Time
	Location string
	// Interval is the usual time between two backups.
	Interval time.Duration
	// Error says why the last attempt has failed, or is empty.
	Error string
}

// TableBackupsStopped describes tables without a backup for twice their usual interval. first is
// one of these tables.
func TableBackupsStopped(tables uint64, first TableBackups) Problem {
	name := first.Table.String()
	description := fmt.Sprintf("the backups of %s have stopped: %s had one every %s until %s",
		plural.Count(tables, "table"), name, roundInterval(first.Interval), first.Last.UTC().Format("2006-01-02 15:04:05 MST"))
	if first.Error != "" {
		description += ". The last attempt failed: " + first.Error
	}
	location := shell.Quote(cmp.Or(first.Location, "LOCATION"))
	return rowOf("table_backup_overdue").problem("%s", description).
		suchAs(subject{subjectTable, name}).
		run("Check the job that makes the backups. To make one now", "metactl table backup "+shell.Arg(name, "--to "+location)).
		inspect("If the table needs no more backups", "metactl table backups forget "+shell.Arg(name))
}

// roundInterval hides the variation in the duration of backups.
func roundInterval(d time.Duration) time.Duration {
	if d >= 10*time.Minute {
		return d.Round(time.Minute)
	}
	return d.Round(time.Second)
}
