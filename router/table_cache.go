package router

import (
	"maps"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// TableCache caches decoded tables with their routes, for callers that read the same tables
// repeatedly. Decoding a route with 10,000 regions takes milliseconds. A TableCache is not safe for
// concurrent use.
type TableCache struct {
	tables map[metasrv.TableID]decodedTable
}

// decodedTable is a cached table with the stored values from which it was decoded.
type decodedTable struct {
	table, route []byte
	record       Record
}

// Get is a cached version of [GetWithoutColumns]. The record is shared and must not be modified.
func (d *TableCache) Get(v state.View, id metasrv.TableID) (Record, error) {
	table, route := catalog.TableValue(v, id), routeValue(v, id)
	if kept, ok := d.tables[id]; ok && sameSlice(kept.table, table) && sameSlice(kept.route, route) {
		return kept.record, nil
	}
	delete(d.tables, id)
	record, err := GetWithoutColumns(v, id)
	if err != nil {
		return Record{}, err
	}
	if d.tables == nil {
		d.tables = make(map[metasrv.TableID]decodedTable)
	}
	d.tables[id] = decodedTable{table, route, record}
	return record, nil
}

// Keep retains the cached tables for which wanted returns true, and evicts the rest.
func (d *TableCache) Keep(wanted func(metasrv.TableID) bool) {
	maps.DeleteFunc(d.tables, func(id metasrv.TableID, _ decodedTable) bool { return !wanted(id) })
}
