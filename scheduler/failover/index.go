package failover

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// leaderIndex is an index of the tables in which each node leads regions. It exists only while a
// node may be about to fail. So it is ready when the last lease of the node ends.
//
// Counting a million regions takes 0.2 s. After that, leaderIndex follows the changes of the state.
// This takes 5 % of the processor time of a metasrv leader that creates many tables. So leaderIndex
// is dropped while no node is silent.
//
// Tables that are not PUBLIC don't count, because no node serves them. leaderIndex is not safe for
// concurrent use.
type leaderIndex struct {
	source observed.Source
	// counted has the encoded route of each table, as it was when the table was counted.
	counted map[metasrv.TableID][]byte
	// nodes has the regions that each node leads. It is nil before the first count.
	nodes    map[metasrv.NodeID]*ledRegions
	revision uint64
	// changed has the nodes that lead regions in tables whose routes have changed. If recounted is
	// true, any node may be affected.
	changed   map[metasrv.NodeID]struct{}
	recounted bool
}

// ledRegions has the number of regions that a node leads, and their tables, sorted by id.
type ledRegions struct {
	regions int
	tables  []ledTable
}

type ledTable struct {
	id      metasrv.TableID
	regions int
}

// add adds a number of regions of a table. The number may be negative. It is fastest if tables are
// added in the order of their ids.
func (l *ledRegions) add(id metasrv.TableID, regions int) {
	l.regions += regions
	at := len(l.tables) - 1
	if at < 0 || l.tables[at].id != id {
		var known bool
		at, known = slices.BinarySearchFunc(l.tables, id, func(t ledTable, id metasrv.TableID) int { return cmp.Compare(t.id, id) })
		if !known {
			l.tables = slices.Insert(l.tables, at, ledTable{id: id})
		}
	}
	if l.tables[at].regions += regions; l.tables[at].regions == 0 {
		l.tables = slices.Delete(l.tables, at, at+1)
	}
}

// takeChanged returns the nodes that lead regions in tables whose routes have changed since the
// previous call. If all is true, any node may be affected.
func (l *leaderIndex) takeChanged() (changed map[metasrv.NodeID]struct{}, all bool) {
	changed, all = l.changed, l.recounted
	l.changed, l.recounted = nil, false
	return changed, all
}

// advance updates the index to the revision of a view or a later one.
func (l *leaderIndex) advance(ctx context.Context, v state.View) error {
	if l.nodes == nil {
		return l.recount(ctx, v)
	}
	if l.revision >= v.Revision() {
		return nil
	}
	touched := map[metasrv.TableID]struct{}{}
	revision := l.revision
	for revision < v.Revision() {
		revisions, err := l.source.Read(ctx, revision+1)
		if errors.Is(err, metasrv.ErrCompacted) {
			return l.recount(ctx, l.source.View())
		}
		if err != nil {
			return err
		}
		for _, r := range revisions {
			if err := addChangedTables(touched, r.Changes); err != nil {
				return err
			}
			revision = r.Number
		}
	}
	current := v
	if revision > v.Revision() {
		current = l.source.View()
	}
	for table := range touched {
		if err := l.set(table, router.PublicRoute(current, table)); err != nil {
			l.nodes = nil // the table is counted only in part
			return err
		}
	}
	l.revision = revision
	return nil
}

// addChangedTables adds the tables that are affected by some changes.
func addChangedTables(touched map[metasrv.TableID]struct{}, changes []state.Change) error {
	for _, c := range changes {
		table, _, err := router.ChangedTable(c.Key)
		if err != nil {
			return err
		}
		if table != 0 {
			touched[table] = struct{}{}
		}
	}
	return nil
}

// set replaces the counted route of a table. If route is nil, the table is removed.
func (l *leaderIndex) set(table metasrv.TableID, route []byte) error {
	err := errors.Join(l.add(table, l.counted[table], -1), l.add(table, route, 1))
	if route == nil {
		delete(l.counted, table)
	} else {
		l.counted[table] = route
	}
	return err
}

// recount counts all routes again. It stops when ctx ends, because the next term waits for it.
func (l *leaderIndex) recount(ctx context.Context, v state.View) error {
	l.nodes, l.changed, l.recounted = make(map[metasrv.NodeID]*ledRegions), nil, true
	l.counted = make(map[metasrv.TableID][]byte)
	for key := range v.Ascend(router.RoutePrefix, router.RouteStop) {
		table, err := router.TableOfRoute(key)
		if err = cmp.Or(err, ctx.Err()); err == nil {
			err = l.set(table, router.PublicRoute(v, table))
		}
		if err != nil {
			l.nodes = nil
			return err
		}
	}
	l.revision = v.Revision()
	return nil
}

// add adds the regions in an encoded route if times is 1, and removes them if times is -1. route
// may be nil.
func (l *leaderIndex) add(table metasrv.TableID, route []byte, times int) error {
	return router.ReplicasIn(route, func(node uint64, leads bool) {
		if !leads {
			return
		}
		id := metasrv.NodeID(node)
		if !l.recounted {
			if l.changed == nil {
				l.changed = make(map[metasrv.NodeID]struct{})
			}
			l.changed[id] = struct{}{}
		}
		by := l.nodes[id]
		if by == nil {
			by = &ledRegions{}
			l.nodes[id] = by
		}
		if by.add(table, times); len(by.tables) == 0 {
			delete(l.nodes, id)
		}
	})
}

// forget drops the index until the next call of advance.
func (l *leaderIndex) forget() { l.nodes, l.changed, l.counted = nil, nil, nil }

// leads reports whether a node leads a region.
func (l *leaderIndex) leads(node metasrv.NodeID) bool { return l.nodes[node] != nil }

// count returns how many regions a node leads.
func (l *leaderIndex) count(node metasrv.NodeID) int {
	if by := l.nodes[node]; by != nil {
		return by.regions
	}
	return 0
}

// tables returns the tables in which a node leads regions, sorted by id.
func (l *leaderIndex) tables(node metasrv.NodeID) []metasrv.TableID {
	by := l.nodes[node]
	if by == nil {
		return nil
	}
	ids := make([]metasrv.TableID, len(by.tables))
	for i, t := range by.tables {
		ids[i] = t.id
	}
	return ids
}
