package router

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Change is one change of a table's route. Either Updated or Removed is set.
type Change struct {
	Revision uint64
	// Updated is the public table with its new route.
	Updated *Record
	// Removed is the last record of a table that has left the PUBLIC state.
	Removed *storagepb.TableRecord
}

// Changes returns the route changes in revision, at most one per table. Updated is set for a table
// that became PUBLIC or changed while PUBLIC. Removed is set for a table that left the PUBLIC
// state.
//
// v must be at least as new as revision. If the revision changed only the table record or only the
// route, the other record is read from v. That record may be newer, in which case a later revision
// repeats the change. If it is already deleted, the change is omitted, because a later revision
// reports the removal. The change is also omitted if a later split, merge or truncation may have
// made the two records disagree. That later revision reports both records.
func Changes(v state.View, revision state.Revision) ([]Change, error) {
	var order []metasrv.TableID
	changes := make(map[metasrv.TableID]*tableChange)
	for i := range revision.Changes {
		id, isTable, err := ChangedTable(revision.Changes[i].Key)
		if err != nil {
			return nil, err
		}
		if id == 0 {
			continue
		}
		if changes[id] == nil {
			changes[id] = &tableChange{}
			order = append(order, id)
		}
		if isTable {
			changes[id].table = &revision.Changes[i]
		} else {
			changes[id].route = &revision.Changes[i]
		}
	}
	var out []Change
	for _, id := range order {
		change, ok, err := changes[id].toChange(v, id)
		if err != nil {
			return nil, err
		}
		if ok {
			change.Revision = revision.Number
			out = append(out, change)
		}
	}
	return out, nil
}

// tableChange holds one revision's changes to a table's record and to its route. A field is nil if
// that record didn't change.
type tableChange struct {
	table, route *state.Change
}

// ChangedTable parses the table id from the key of a table record or a route. isTable is true for a
// table record. It returns 0 for other keys.
func ChangedTable(key string) (id metasrv.TableID, isTable bool, err error) {
	switch {
	case strings.HasPrefix(key, catalog.TablePrefix):
		id, err = parseTableID(key, catalog.TablePrefix)
		return id, true, err
	case strings.HasPrefix(key, RoutePrefix):
		id, err = parseTableID(key, RoutePrefix)
		return id, false, err
	}
	return 0, false, nil
}

// toChange converts c to the Change sent to watchers. It returns false if the change is not visible
// to clients.
func (c *tableChange) toChange(v state.View, id metasrv.TableID) (Change, bool, error) {
	before, after, err := c.tableRecords(v, id)
	if err != nil {
		return Change{}, false, err
	}
	if !isPublic(after) {
		if !isPublic(before) {
			return Change{}, false, nil
		}
		if after == nil {
			after = before
		}
		return Change{Removed: after}, true, nil
	}
	if c.route == nil && tableState(v, id) == metasrvpb.TableState_TABLE_STATE_RETAINED {
		return Change{}, false, nil // the route in v has epochs that no client may learn
	}
	route, err := c.routeAfter(v, id)
	if isNotFound(err) {
		return Change{}, false, nil
	}
	if err != nil {
		return Change{}, false, err
	}
	record := &Record{Table: after, Route: route}
	fits, err := c.ruleFitsRegions(v, record)
	return Change{Updated: record}, fits, err
}

// ruleFitsRegions reports whether r's partition rule is known to describe r's regions. One of r's
// records may be from v, and so from after a split or merge.
func (c *tableChange) ruleFitsRegions(v state.View, r *Record) (bool, error) {
	switch id := metasrv.TableID(r.Table.Id); {
	case c.route == nil:
		current, err := catalog.GetTable(v, id)
		return err == nil && proto.Equal(current.PartitionRule, r.Table.PartitionRule), err
	case c.table == nil:
		sameRegions := StoredRoute{Table: id, Value: c.route.Value}.Index().Equal(Stored(v, id).Index())
		return sameRegions || CheckRestoredRule(r.Table.PartitionRule, r.Table.Schema, r.Route.Regions) == nil, nil
	}
	return true, nil
}

// tableRecords returns the table's record before and after the revision. A record is nil if the
// table did not exist.
func (c *tableChange) tableRecords(v state.View, id metasrv.TableID) (before, after *storagepb.TableRecord, err error) {
	if c.table == nil {
		after, err = catalog.GetTable(v, id)
		if isNotFound(err) {
			return nil, nil, nil
		}
		return nil, after, err
	}
	if before, err = decodeTable(c.table.Key, c.table.Prev); err != nil {
		return nil, nil, err
	}
	after, err = decodeTable(c.table.Key, c.table.Value)
	return before, after, err
}

func (c *tableChange) routeAfter(v state.View, id metasrv.TableID) (*storagepb.RouteRecord, error) {
	if c.route == nil {
		return Route(v, id)
	}
	if c.route.Value == nil {
		return nil, metasrv.ErrTableNotFound.With("table %d has no route", id)
	}
	return decodeRoute(c.route.Key, c.route.Value)
}

func decodeTable(key string, value []byte) (*storagepb.TableRecord, error) {
	if value == nil {
		return nil, nil
	}
	table := &storagepb.TableRecord{}
	if err := state.Decode(value, table); err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return table, nil
}

func isPublic(table *storagepb.TableRecord) bool {
	return table != nil && table.State == metasrvpb.TableState_TABLE_STATE_PUBLIC
}
