package health

import (
	"cmp"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
)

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

// TableBackupsStopped describes tables whose backups are overdue. first is one of them.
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
