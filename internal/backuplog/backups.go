// Package backuplog stores what metasrv knows about the backups and restores of tables: when each
// table was backed up, and which tables come from a backup. It never sees rows, and doesn't know
// whether a backup still exists.
package backuplog

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// MinVersion is the command version that introduced the backups of tables.
	MinVersion = 6
	// OutcomeKey holds the last FinishTableBackup command of any table. Its changes become events,
	// also for a table that has been removed during its backup.
	OutcomeKey = "table_backup_outcome"

	backupsPrefix    = "table_backup/"
	backupsPrefixEnd = "table_backup0"
	// maxEarlier is the number of times that a record keeps besides the last one.
	maxEarlier = 15
)

func backupsKey(id metasrv.TableID) string { return state.IDKey(backupsPrefix, uint64(id)) }

// Catalog has the functions of package catalog that the commands need.
type Catalog struct {
	// TableValue returns nil if the table doesn't exist in any state.
	TableValue func(state.View, metasrv.TableID) []byte
	// FindTable returns the PUBLIC table with a name, or a *metasrv.Error.
	FindTable func(state.View, metasrv.TableName) (*storagepb.TableRecord, error)
}

// NewApplier returns the applier of FINISH_TABLE_BACKUP and FORGET_TABLE_BACKUPS.
func NewApplier(c Catalog) state.Applier {
	return state.NewApplier(
		state.On(storagepb.CommandKind_COMMAND_KIND_FINISH_TABLE_BACKUP, c.finish).Since(MinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_FORGET_TABLE_BACKUPS, c.forget).Since(MinVersion),
	)
}

func (c Catalog) finish(tx state.Tx, cmd *storagepb.FinishTableBackup) (*emptypb.Empty, error) {
	id := metasrv.TableID(cmd.TableId)
	tx.Put(OutcomeKey, state.Encode(cmd))
	if c.TableValue(tx, id) == nil {
		return &emptypb.Empty{}, nil
	}
	record, err := Backups(tx, id)
	if err != nil {
		return nil, err
	}
	record.LastError = cmd.Error
	if cmd.Error == "" {
		times := completeTimes(record)
		record.EarlierCompleteMs = times[max(0, len(times)-maxEarlier):]
		record.LastCompleteMs = cmd.WallTimeMs
		record.IntervalMs = cmd.IntervalMs
		record.Location = cmd.Location
	}
	tx.Put(backupsKey(id), state.Encode(record))
	return &emptypb.Empty{}, nil
}

func (c Catalog) forget(tx state.Tx, cmd *storagepb.ForgetTableBackups) (*emptypb.Empty, error) {
	table, err := c.FindTable(tx, nameOf(cmd.Name))
	if err != nil {
		return nil, err
	}
	tx.Delete(backupsKey(metasrv.TableID(table.Id)))
	return &emptypb.Empty{}, nil
}

// Backups returns the record of a table's backups. Without backups, it has only the table's id.
func Backups(v state.View, id metasrv.TableID) (*storagepb.TableBackupsRecord, error) {
	record := &storagepb.TableBackupsRecord{}
	err := read(v, backupsKey(id), record)
	record.TableId = uint64(id)
	return record, err
}

// completeTimes returns the wall times of the complete backups in r, oldest first.
func completeTimes(r *storagepb.TableBackupsRecord) []int64 {
	if r.LastCompleteMs == 0 {
		return nil
	}
	return slices.Concat(r.EarlierCompleteMs, []int64{r.LastCompleteMs})
}

// RemoveTable deletes all records of a table.
func RemoveTable(tx state.Tx, id metasrv.TableID) {
	if tx.ClusterVersion() >= MinVersion {
		tx.Delete(backupsKey(id))
		tx.Delete(restoreKey(id))
	}
}

func nameOf(name *metasrvpb.TableName) metasrv.TableName {
	return metasrv.TableName{Catalog: name.GetCatalogName(), Schema: name.GetSchemaName(), Table: name.GetTableName()}
}

func read(v state.View, key string, into proto.Message) error {
	value, _ := v.Get(key)
	if err := state.Decode(value, into); err != nil {
		return fmt.Errorf("record %s: %w", key, err)
	}
	return nil
}
