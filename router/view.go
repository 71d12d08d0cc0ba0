package router

import (
	"fmt"
	"iter"
	"strconv"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// RoutePrefix is the prefix of the keys of routes. The table id follows.
	RoutePrefix = "route/"
	// RouteStop is the first key after all routes.
	RouteStop            = "route0"
	replicaIDSequenceKey = "seq/replica"
)

// firstReplicaID is 1, because 0 means that there is no replica.
const firstReplicaID = 1

func routeKey(id metasrv.TableID) string { return state.IDKey(RoutePrefix, uint64(id)) }

// NextReplicaID returns the next replica id. All lower ids have been assigned.
func NextReplicaID(v state.View) metasrv.ReplicaID {
	return metasrv.ReplicaID(state.PeekSequence(v, replicaIDSequenceKey, firstReplicaID))
}

// Record is a table with its route.
type Record struct {
	Table *storagepb.TableRecord
	Route *storagepb.RouteRecord
}

// Find returns the public table with the given name and its route. It returns the errors of
// catalog.FindTable.
func Find(v state.View, name metasrv.TableName) (Record, error) {
	table, err := catalog.FindTable(v, name)
	if err != nil {
		return Record{}, err
	}
	return withRoute(v, table)
}

// Get returns the public table with the given id and its route, or ErrTableNotFound.
func Get(v state.View, id metasrv.TableID) (Record, error) {
	table, err := catalog.GetPublicTable(v, id)
	if err != nil {
		return Record{}, err
	}
	return withRoute(v, table)
}

// GetWithoutColumns is like Get, but the table has only its id, name and state. It does not read
// the columns, because a table may have hundreds of them. It also returns a RETAINED table.
func GetWithoutColumns(v state.View, id metasrv.TableID) (Record, error) {
	table, err := catalog.GetStoredTable(v, id)
	if err == nil && !catalog.IsMaintained(table.State) {
		_, err = catalog.GetPublicTable(v, id) // returns the specific error
	}
	if err != nil {
		return Record{}, err
	}
	return withRoute(v, table.Outline())
}

func withRoute(v state.View, table *storagepb.TableRecord) (Record, error) {
	route, err := Route(v, metasrv.TableID(table.Id))
	if isNotFound(err) {
		return Record{}, errNoRoute(table)
	}
	return Record{Table: table, Route: route}, err
}

func errNoRoute(table *storagepb.TableRecord) error {
	return fmt.Errorf("table %q (id %d) has no route", catalog.Name(table), table.Id)
}

// Route returns the route of the given table, PUBLIC or not, or ErrTableNotFound.
func Route(v state.View, id metasrv.TableID) (*storagepb.RouteRecord, error) {
	key := routeKey(id)
	value, ok := v.Get(key)
	if !ok {
		return nil, metasrv.ErrTableNotFound.With("table %d has no route", id)
	}
	return decodeRoute(key, value)
}

// routeValue returns the stored route of a table, nil if there is none.
func routeValue(v state.View, id metasrv.TableID) []byte {
	value, _ := v.Get(routeKey(id))
	return value
}

// PublicRoute returns the stored route of a PUBLIC table, nil if there is none.
func PublicRoute(v state.View, id metasrv.TableID) []byte {
	if tableState(v, id) != metasrvpb.TableState_TABLE_STATE_PUBLIC {
		return nil
	}
	return routeValue(v, id)
}

// Routes iterates over the routes of all tables, PUBLIC or not, in id order. The iteration stops
// after an error.
func Routes(v state.View) iter.Seq2[*storagepb.RouteRecord, error] { return routesFrom(v, RoutePrefix) }

func routesFrom(v state.View, from string) iter.Seq2[*storagepb.RouteRecord, error] {
	return func(yield func(*storagepb.RouteRecord, error) bool) {
		for key, value := range v.Ascend(from, RouteStop) {
			route, err := decodeRoute(key, value)
			if !yield(route, err) || err != nil {
				return
			}
		}
	}
}

// Tables iterates over all tables with their routes, PUBLIC or not, in id order. The iteration
// stops after an error.
func Tables(v state.View) iter.Seq2[Record, error] { return TablesAfter(v, 0) }

// TablesAfter is like Tables for the tables whose ids are greater than id.
func TablesAfter(v state.View, id metasrv.TableID) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		for route, err := range routesFrom(v, routeKey(id+1)) {
			record := Record{Route: route}
			if err == nil {
				record.Table, err = catalog.GetTable(v, metasrv.TableID(route.TableId))
			}
			if !yield(record, err) || err != nil {
				return
			}
		}
	}
}

func decodeRoute(key string, value []byte) (*storagepb.RouteRecord, error) {
	route := &storagepb.RouteRecord{}
	if err := state.Decode(value, route); err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return route, nil
}

// putRoute stores route, and returns its encoding.
func putRoute(tx state.Tx, route *storagepb.RouteRecord) []byte {
	value := state.Encode(route)
	tx.Put(routeKey(metasrv.TableID(route.TableId)), value)
	return value
}

// TableOfRoute returns the table id in the key of a route.
func TableOfRoute(key string) (metasrv.TableID, error) { return parseTableID(key, RoutePrefix) }

// parseTableID returns the table id at the end of a key.
func parseTableID(key, prefix string) (metasrv.TableID, error) {
	id, err := strconv.ParseUint(key[len(prefix):], 16, 64)
	if err != nil {
		return 0, fmt.Errorf("key %s has no table id", key)
	}
	return metasrv.TableID(id), nil
}

// allReplicas returns each replica of a route with its region.
func allReplicas(route *storagepb.RouteRecord) iter.Seq2[*storagepb.RegionRecord, *storagepb.ReplicaRecord] {
	return func(yield func(*storagepb.RegionRecord, *storagepb.ReplicaRecord) bool) {
		for _, region := range route.Regions {
			for _, replica := range region.Replicas {
				if !yield(region, replica) {
					return
				}
			}
		}
	}
}
