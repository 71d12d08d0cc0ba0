package backuplog

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// RestorePrefix is the key prefix of TableRestoreRecord. The rest of the key is the table id.
	RestorePrefix = "table_restore/"
	// FirstEpoch is the leader epoch in which the regions of a restored table begin. The rows from
	// the backup count as a write of the epoch before it.
	FirstEpoch = 2
)

func restoreKey(id metasrv.TableID) string { return state.IDKey(RestorePrefix, uint64(id)) }

// Restore returns the record of a table that comes from a backup, or nil for any other table.
func Restore(v state.View, id metasrv.TableID) (*storagepb.TableRestoreRecord, error) {
	if _, exists := v.Get(restoreKey(id)); !exists {
		return nil, nil
	}
	record := &storagepb.TableRestoreRecord{}
	return record, read(v, restoreKey(id), record)
}

// PutRestore stores the record of a restore.
func PutRestore(tx state.Tx, record *storagepb.TableRestoreRecord) {
	tx.Put(restoreKey(metasrv.TableID(record.TableId)), state.Encode(record))
}

// CommitRestore marks the restore of a table as committed. It does nothing for other tables.
func CommitRestore(tx state.Tx, id metasrv.TableID) error {
	record, err := Restore(tx, id)
	if record == nil || err != nil {
		return err
	}
	record.Committed = true
	PutRestore(tx, record)
	return nil
}
