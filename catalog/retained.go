package catalog

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"strconv"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// NoDeadline is the deadline of a RETAINED table that only an operator can purge.
const NoDeadline state.LeaderTime = math.MaxUint64

// IsMaintained reports whether the regions of a table in state s have leaders, and are failed
// over, repaired and moved. That holds for PUBLIC and RETAINED tables.
func IsMaintained(s metasrvpb.TableState) bool {
	return s == metasrvpb.TableState_TABLE_STATE_PUBLIC || s == metasrvpb.TableState_TABLE_STATE_RETAINED
}

func retainedKey(table *storagepb.TableRecord) string {
	return state.IDKey(state.IDKey(retainedTablePrefix, table.RetentionDeadlineMs)+"/", table.Id)
}

// Retain moves a PUBLIC table to RETAINED for retentionMs of leader time, and frees its name.
func Retain(tx state.Tx, table *storagepb.TableRecord, wallTimeMs int64, retentionMs uint64) {
	table.Retention = &metasrvpb.Retention{DroppedAtMs: wallTimeMs, PurgeAtMs: wallTimeMs + int64(retentionMs)}
	table.RetentionDeadlineMs = saturatingDeadline(tx.Now(), retentionMs)
	raiseSharedVersion(table)
	Retire(tx, table, metasrvpb.TableState_TABLE_STATE_RETAINED, "dropped")
}

// RetainIndefinitely removes the deadline of a RETAINED table from a backup. The table may have
// been undropped and written after that backup.
func RetainIndefinitely(tx state.Tx, table *storagepb.TableRecord) {
	tx.Delete(retainedKey(table))
	table.Retention = &metasrvpb.Retention{DroppedAtMs: table.Retention.GetDroppedAtMs()}
	table.RetentionDeadlineMs = uint64(NoDeadline)
	putTable(tx, table)
}

// endRetention removes a RETAINED table from its index. The caller stores it in another state.
func endRetention(tx state.Tx, table *storagepb.TableRecord) {
	tx.Delete(retainedKey(table))
	table.Retention, table.RetentionDeadlineMs = nil, 0
}

// Undrop moves a table from RETAINED to PUBLIC, under newName or else its former name. It creates
// the catalog and the schema if necessary, and returns ErrTableExists if the name is in use.
func Undrop(tx state.Tx, table *storagepb.TableRecord, newName string, wallTimeMs int64) error {
	name := Name(table)
	name.Table = cmp.Or(newName, name.Table)
	if err := cmp.Or(name.Validate(), checkNameFree(tx, name)); err != nil {
		return err
	}
	if err := ensureSchema(tx, name, wallTimeMs); err != nil {
		return err
	}
	if name != Name(table) && table.Schema.GetVersion() != 0 {
		raiseVersion(table) // so that the datanodes get the name, as in Rename
	}
	raiseSharedVersion(table)
	endRetention(tx, table)
	table.Name.TableName, table.State, table.Reason = name.Table, metasrvpb.TableState_TABLE_STATE_PUBLIC, ""
	tx.Put(nameKey(name), encodeID(metasrv.TableID(table.Id)))
	putTable(tx, table)
	return nil
}

// RetainedIDs yields the ids of the RETAINED tables with a deadline from first to last, in the
// order of their deadlines. Iteration stops after the first error.
func RetainedIDs(v state.View, first, last state.LeaderTime) iter.Seq2[metasrv.TableID, error] {
	return func(yield func(metasrv.TableID, error) bool) {
		end := prefixEnd(state.IDKey(retainedTablePrefix, uint64(last)) + "/")
		for key, value := range v.Ascend(state.IDKey(retainedTablePrefix, uint64(first)), end) {
			if id, err := decodeID(key, value); !yield(id, err) || err != nil {
				return
			}
		}
	}
}

// RetainedAfter is like StoredAfter, but yields only RETAINED tables. It reads their whole index,
// but only the records that it yields.
func RetainedAfter(v state.View, after metasrv.TableID) iter.Seq2[StoredTable, error] {
	return func(yield func(StoredTable, error) bool) {
		var ids []metasrv.TableID
		for id, err := range RetainedIDs(v, 0, NoDeadline) {
			if err != nil {
				yield(StoredTable{}, err)
				return
			}
			if id > after {
				ids = append(ids, id)
			}
		}
		slices.Sort(ids)
		for _, id := range ids {
			if table, err := GetStoredTable(v, id); !yield(table, err) || err != nil {
				return
			}
		}
	}
}

// FindRetained returns the RETAINED table that had the given name, or that has the given id if name
// is nil. It returns ErrTableNotFound if there is none, and ErrInvalidArgument if there are more.
func FindRetained(v state.View, name *metasrvpb.TableName, id metasrv.TableID) (*storagepb.TableRecord, error) {
	what := strconv.FormatUint(uint64(id), 10)
	if name != nil {
		var err error
		if id, err = retainedIDByName(v, NameOf(name)); err != nil {
			return nil, err
		}
		what = strconv.Quote(NameOf(name).String())
	}
	if StateIn(TableValue(v, id)) != metasrvpb.TableState_TABLE_STATE_RETAINED {
		return nil, metasrv.ErrTableNotFound.With("no dropped table %s is retained", what)
	}
	return GetTable(v, id)
}

// retainedIDByName returns the id of the only RETAINED table that had the name, or 0.
func retainedIDByName(v state.View, name metasrv.TableName) (found metasrv.TableID, err error) {
	for id, err := range RetainedIDs(v, 0, NoDeadline) {
		if err != nil {
			return 0, err
		}
		switch table, err := GetStoredTable(v, id); {
		case err != nil:
			return 0, err
		case table.Name != name:
		case found != 0:
			return 0, metasrv.InvalidArgument("table_name", "several dropped tables had the name %q, such as %d and %d: choose one by its id", name, found, id)
		default:
			found = id
		}
	}
	return found, nil
}
