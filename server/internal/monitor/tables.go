package monitor

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/backuplog"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/tablelimit"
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

// retentionNotices returns a warning if the state has dropped tables that wait for an operator.
func retentionNotices(s *snapshot) []health.Problem {
	count, example := uint64(0), metasrv.TableID(0)
	for id, err := range catalog.RetainedIDs(s.view, catalog.NoDeadline, catalog.NoDeadline) {
		if err != nil {
			break // ListTables reports it
		}
		count, example = count+1, id
	}
	if count == 0 {
		return nil
	}
	return []health.Problem{health.RetainedTablesRestored(count, example)}
}

// limitNotices returns one notice if any datanode ignores the limits of its tables.
func limitNotices(s *snapshot) []health.Problem {
	tables := slices.DeleteFunc(slices.Clone(s.limits), func(t tablelimit.Status) bool { return len(t.UnlimitedNodes) == 0 })
	if len(tables) == 0 {
		return nil
	}
	nodes := map[uint64]bool{}
	for _, t := range tables {
		for _, node := range t.UnlimitedNodes {
			nodes[node] = true
		}
	}
	return []health.Problem{health.LimitNotEnforced(metasrv.NodeID(tables[0].UnlimitedNodes[0]), tables[0].Name, len(nodes)-1)}
}
