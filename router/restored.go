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

// Keys of the records of restores. The id of a table or a node follows the prefixes.
const (
	gapsKey          = "restore/gaps"
	waitingPrefix    = "restore/waiting/"
	waitingStop      = "restore/waiting0"
	unverifiedPrefix = "restore/unverified/"
	unverifiedStop   = "restore/unverified0"
	nodePrefix       = "restore/node/"
	restoredPrefix   = "restore/table/"
	restoredStop     = "restore/table0"
)

// Waits reports whether a region has no leader, because its replicas have not been compared since a
// restore. Its datanodes get no instructions for it, and nothing but RESTORE_TABLES changes it.
func Waits(region *storagepb.RegionRecord) bool { return region.GetLeaderReplicaId() == 0 }

// ErrWaits returns the error for a change of a region that has no leader after a restore.
func ErrWaits(region metasrv.RegionID) error {
	return metasrv.ErrReplicaNotInSync.With("region %s waits until its replicas are compared after the restore; see: metactl quarantine show", region)
}

// AnyWaiting reports whether a table has regions whose replicas must be compared.
func AnyWaiting(v state.View) bool { return anyKey(v, waitingPrefix, waitingStop) }

// AnyUnverified reports whether a table is unverified: see UnverifiedRoute.
func AnyUnverified(v state.View) bool { return anyKey(v, unverifiedPrefix, unverifiedStop) }

func anyKey(v state.View, prefix, stop string) bool {
	for range v.Ascend(prefix, stop) {
		return true
	}
	return false
}

// IsWaiting reports whether a table has regions whose replicas must be compared.
func IsWaiting(v state.View, id metasrv.TableID) bool {
	_, is := v.Get(waitingKey(id))
	return is
}

// PendingTables returns the ids of the tables that wait or are unverified.
func PendingTables(v state.View) iter.Seq2[metasrv.TableID, error] {
	return func(yield func(metasrv.TableID, error) bool) {
		for _, keys := range [][2]string{{waitingPrefix, waitingStop}, {unverifiedPrefix, unverifiedStop}} {
			for key := range v.Ascend(keys[0], keys[1]) {
				if !yield(tableOf(key, keys[0])) {
					return
				}
			}
		}
	}
}

// WaitingRoute returns the regions of a table whose replicas must be compared, as the backup has
// them. Regions that the backup lacks have only their ids. It returns nil if there are none.
func WaitingRoute(v state.View, id metasrv.TableID) (*storagepb.RouteRecord, error) {
	return routeAt(v, waitingKey(id))
}

// UnverifiedRoute returns the regions of an unverified table as the backup has them, or nil. The
// datanodes of such a table kept no leases at the time of the backup. So it keeps its route, unless
// they have begun to keep leases since. Datanodes with leases get no instructions for it.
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

func isUnverified(v state.View, id metasrv.TableID) bool {
	_, is := v.Get(unverifiedKey(id))
	return is
}

// deleteBackupRoute deletes the regions that were recorded for a comparison of a table.
func deleteBackupRoute(tx state.Tx, id metasrv.TableID) {
	tx.Delete(waitingKey(id))
	tx.Delete(unverifiedKey(id))
}

func unverifiedKey(id metasrv.TableID) string { return state.IDKey(unverifiedPrefix, uint64(id)) }

func waitingKey(id metasrv.TableID) string { return state.IDKey(waitingPrefix, uint64(id)) }

func putWaiting(tx state.Tx, route *storagepb.RouteRecord) {
	key := waitingKey(metasrv.TableID(route.TableId))
	if len(route.Regions) == 0 {
		tx.Delete(key)
		return
	}
	tx.Put(key, state.Encode(route))
}

// Restored returns what restores have changed in a table. The record is empty if they have changed
// nothing. Its counts cover only the latest restore.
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
		for key := range v.Ascend(restoredPrefix, restoredStop) {
			record := &storagepb.RestoredTable{}
			_, err := readRecord(v, key, record)
			if (err != nil || record.RestoredAtMs == restoredAt(v)) && !yield(record, err) {
				return
			}
		}
	}
}

func putRestored(tx state.Tx, record *storagepb.RestoredTable) {
	record.RestoredAtMs = restoredAt(tx)
	tx.Put(state.IDKey(restoredPrefix, record.TableId), state.Encode(record))
}

func restoredAt(v state.View) int64 { return int64(state.RestoredAt(v)) }

func gapsOf(v state.View) (*storagepb.RestoreGaps, error) {
	gaps := &storagepb.RestoreGaps{}
	_, err := readRecord(v, gapsKey, gaps)
	return gaps, err
}

// Orphans returns a function that reports whether a replica belongs to a table that a restore has
// lost. That table was created after a backup, or was set aside. The replica may be the last copy
// of its rows, so it is kept until the table is adopted or an operator gives it up.
//
// Table ids may have grown faster than a restore assumes, so the replica id is checked too.
func Orphans(v state.View, id metasrv.TableID) (func(metasrv.ReplicaID) bool, error) {
	gaps, err := gapsOf(v)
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

// readRecord decodes the value of a key into record, and reports whether that has succeeded.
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
