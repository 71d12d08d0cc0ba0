package monitor

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/backuplog"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// tableBackupNotices returns one notice if the backups of any PUBLIC tables have stopped.
func tableBackupNotices(v state.View, now time.Time) []health.Problem {
	var count uint64
	var first metasrv.TableID
	for id := range backuplog.Overdue(v, now) {
		if catalog.StateIn(catalog.TableValue(v, id)) != metasrvpb.TableState_TABLE_STATE_PUBLIC {
			continue
		}
		if count == 0 {
			first = id
		}
		count++
	}
	if count == 0 {
		return nil
	}
	table, err := catalog.GetStoredTable(v, first)
	if err != nil {
		return nil // ListTables reports it
	}
	record, err := backuplog.Backups(v, first)
	if err != nil {
		return nil // FinishBackup reports it
	}
	return []health.Problem{health.TableBackupsStopped(count, health.TableBackups{
		Table: table.Name, Last: time.UnixMilli(record.LastCompleteMs), Location: record.Location,
		Interval: time.Duration(record.IntervalMs) * time.Millisecond, Error: record.LastError,
	})}
}
