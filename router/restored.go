package router

import (
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// State keys for restore bookkeeping. Each prefix is followed by a table id or a node id.
const (
	restoreIDGapsKey     = "restore/gaps"
	unreconciledPrefix   = "restore/waiting/"
	unreconciledRangeEnd = "restore/waiting0"
	unverifiedPrefix     = "restore/unverified/"
	unverifiedRangeEnd   = "restore/unverified0"
	comparedPrefix       = "restore/compared/"
	restoredNodePrefix   = "restore/node/"
	restoredPrefix       = "restore/table/"
	restoredRangeEnd     = "restore/table0"
)

// AwaitsRestore reports whether region is leaderless after a restore, pending reconciliation with
// datanode reports. Such a region gets no instructions, and only RESTORE_TABLES can change it.
func AwaitsRestore(region *storagepb.RegionRecord) bool { return region.GetLeaderReplicaId() == 0 }

// AwaitsRestoreError returns the error for an attempt to change a region that is still leaderless
// after a restore.
func AwaitsRestoreError(region metasrv.RegionID) error {
	return metasrv.ErrReplicaNotInSync.With("region %s waits until its replicas are compared after the restore; see: metactl quarantine show", region)
}

// HasUnreconciledTables reports whether any table has regions that await reconciliation after a
// restore.
func HasUnreconciledTables(v state.View) bool {
	return hasKeyInRange(v, unreconciledPrefix, unreconciledRangeEnd)
}

// HasUnverifiedTables reports whether any table still uses a restored route that datanodes have not
// confirmed. See UnverifiedRoute.
func HasUnverifiedTables(v state.View) bool {
	return hasKeyInRange(v, unverifiedPrefix, unverifiedRangeEnd)
}

func hasKeyInRange(v state.View, prefix, stop string) bool {
	for range v.Ascend(prefix, stop) {
		return true
	}
	return false
}

// IsTableUnreconciled reports whether the given table has regions that await reconciliation after a
// restore.
func IsTableUnreconciled(v state.View, id metasrv.TableID) bool {
	_, is := v.Get(unreconciledKey(id))
	return is
}

// PendingTables iterates over the ids of the tables that still need reconciliation or verification
// after a restore.
func PendingTables(v state.View) iter.Seq2[metasrv.TableID, error] {
	return func(yield func(metasrv.TableID, error) bool) {
		for _, keys := range [][2]string{{unreconciledPrefix, unreconciledRangeEnd}, {unverifiedPrefix, unverifiedRangeEnd}} {
			for key := range v.Ascend(keys[0], keys[1]) {
				if !yield(parseTableID(key, keys[0])) {
					return
				}
			}
		}
	}
}

// UnreconciledRoute returns the backup's version of the table's regions that await reconciliation,
// or nil if there are none. Regions that are newer than the backup have only their ids set.
func UnreconciledRoute(v state.View, id metasrv.TableID) (*storagepb.RouteRecord, error) {
	return routeAt(v, unreconciledKey(id))
}

// UnverifiedRoute returns the table's route from the backup if it is in use but not yet confirmed
// by datanodes, and nil otherwise.
//
// Regions never move off datanodes that use no leases. So a restore keeps the routes on such
// datanodes in effect, unless the datanodes turn out to have enabled leases since. Until the route
// is confirmed, datanodes that use leases get no instructions for the table.
func UnverifiedRoute(v state.View, id metasrv.TableID) (*storagepb.RouteRecord, error) {
	return routeAt(v, unverifiedKey(id))
}

func routeAt(v state.View, key string) (*storagepb.RouteRecord, error) {
	route := &storagepb.RouteRecord{}
	if found, err := readRecord(v, key, route); !found {
		return nil, err
	}
	return route, nil
}

func isRouteUnverified(v state.View, id metasrv.TableID) bool {
	_, is := v.Get(unverifiedKey(id))
	return is
}

// deleteBackupRoute deletes the copies of the table's route that a restore has saved.
func deleteBackupRoute(tx state.Tx, id metasrv.TableID) {
	tx.Delete(unreconciledKey(id))
	tx.Delete(unverifiedKey(id))
	tx.Delete(comparedKey(id))
}

func unverifiedKey(id metasrv.TableID) string { return state.IDKey(unverifiedPrefix, uint64(id)) }

func unreconciledKey(id metasrv.TableID) string { return state.IDKey(unreconciledPrefix, uint64(id)) }

func putUnreconciledRoute(tx state.Tx, route *storagepb.RouteRecord) {
	key := unreconciledKey(metasrv.TableID(route.TableId))
	if len(route.Regions) == 0 {
		tx.Delete(key)
		return
	}
	tx.Put(key, state.Encode(route))
}

// Restored returns the record of the changes that restores have made to a table, or an empty
// record. Its counters cover only the latest restore.
func Restored(v state.View, id metasrv.TableID) (*storagepb.RestoredTable, error) {
	record := &storagepb.RestoredTable{TableId: uint64(id)}
	if _, err := readRecord(v, state.IDKey(restoredPrefix, uint64(id)), record); err != nil {
		return nil, err
	}
	if record.RestoredAtMs != restoredAt(v) {
		record.ChangedRegions, record.AdoptedReplicas, record.ForcedRegions, record.WantedName, record.NewlyAdopted = 0, 0, 0, nil, false
	}
	return record, nil
}

// RestoredTables returns the records of the tables that the latest restore has changed.
func RestoredTables(v state.View) iter.Seq2[*storagepb.RestoredTable, error] {
	return func(yield func(*storagepb.RestoredTable, error) bool) {
		for key := range v.Ascend(restoredPrefix, restoredRangeEnd) {
			record := &storagepb.RestoredTable{}
			_, err := readRecord(v, key, record)
			if (err != nil || record.RestoredAtMs == restoredAt(v)) && !yield(record, err) {
				return
			}
		}
	}
}

func putRestoredTable(tx state.Tx, record *storagepb.RestoredTable) {
	record.RestoredAtMs = restoredAt(tx)
	tx.Put(state.IDKey(restoredPrefix, record.TableId), state.Encode(record))
}

func restoredAt(v state.View) int64 { return int64(state.RestoredAt(v)) }

func readRestoreGaps(v state.View) (*storagepb.RestoreGaps, error) {
	gaps := &storagepb.RestoreGaps{}
	_, err := readRecord(v, restoreIDGapsKey, gaps)
	return gaps, err
}

// OrphanPredicate returns a predicate that reports whether a replica of the table was orphaned by a
// restore. That happens if the table was created after the backup, or was soft-deleted during
// reconciliation. An orphan may hold the last copy of its rows, so it is kept until the table is
// re-added or an operator discards it.
//
// A restore skips a range of table ids, to cover the tables created after the backup. There may
// have been more such tables, so the predicate also checks the replica id.
func OrphanPredicate(v state.View, id metasrv.TableID) (func(metasrv.ReplicaID) bool, error) {
	gaps, err := readRestoreGaps(v)
	if err != nil {
		return nil, err
	}
	record, err := Restored(v, id)
	if err != nil {
		return nil, err
	}
	return func(replica metasrv.ReplicaID) bool {
		return record.DroppedTable != nil || !record.CreatedLater && !record.Discarded && slices.ContainsFunc(gaps.Gaps, func(g *storagepb.RestoreGap) bool {
			return uint64(id) >= g.FirstTableId && (uint64(id) < g.EndTableId || replica != 0 && uint64(replica) < g.EndReplicaId)
		})
	}, nil
}

// readRecord decodes the value at key into record. It returns false if the key is missing or
// decoding fails.
func readRecord(v state.View, key string, record proto.Message) (bool, error) {
	value, ok := v.Get(key)
	if !ok {
		return false, nil
	}
	if err := state.Decode(value, record); err != nil {
		return false, fmt.Errorf("%s: %w", key, err)
	}
	return true, nil
}
