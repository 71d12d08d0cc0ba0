package recorder

import (
	"cmp"
	"fmt"

	"github.com/dustin/go-humanize"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// backupEvents describes the outcome of a table's backup.
func backupEvents(_, b *storagepb.FinishTableBackup) []event {
	if b == nil {
		return nil
	}
	table := &storagepb.TableRecord{Id: b.TableId, Name: b.Name}
	text := fmt.Sprintf("was backed up to %s as %s (%s)", b.Location, b.BackupId, humanize.IBytes(b.SizeBytes))
	e := tableEvent(table, "table_backed_up", text)
	if b.Error != "" {
		e = tableEvent(table, "table_backup_failed", "could not be backed up to "+b.Location).withSeverity(severityWarning).withReason(b.Error)
	}
	e.Class = classBackup
	return []event{e}
}

// restoreEvents describes the commit of a table that was restored from a backup.
func restoreEvents(old, next *storagepb.TableRestoreRecord) []event {
	if old.GetCommitted() || !next.GetCommitted() {
		return nil
	}
	table := &storagepb.TableRecord{Id: next.TableId, Name: next.Name}
	return []event{tableEvent(table, "table_restored", "was restored from "+cmp.Or(next.Source, "a backup"))}
}
