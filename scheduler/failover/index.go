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

// leaderIndex maps each node to the tables in which it leads regions. It covers only PUBLIC tables,
// because no other tables are served. It is not safe for concurrent use.
//
// Building it takes 0.2 s for a million regions, so it is built shortly before a silent node's last
// lease expires. Keeping it up to date costs 5% of the leader's CPU time under heavy table
// creation, so it is dropped while no node is silent.
type leaderIndex struct {
	source observed.Source
	// indexedRoutes holds the encoded route of each table at the time it was indexed.
	indexedRoutes map[metasrv.TableID][]byte
	// nodes maps each node to the regions that it leads. It is nil until the index is built.
	nodes    map[metasrv.NodeID]*nodeLeaderCounts
	revision uint64
	// changed is the set of leader nodes affected by route changes since the last takeChangedNodes.
	// If rebuilt is true, all nodes count as affected.
	changed map[metasrv.NodeID]struct{}
	rebuilt bool
}

// nodeLeaderCounts counts the regions that one node leads, in total and per table. tables is sorted
// by id, and may have entries without regions.
type nodeLeaderCounts struct {
	regions int
	tables  []tableLeaderCount
}

type tableLeaderCount struct {
	id      metasrv.TableID
	regions int
}

// add adjusts the given table's region count by regions, which may be negative. It is fastest if
// tables are added in id order.
func (l *nodeLeaderCounts) add(id metasrv.TableID, regions int) {
	l.regions += regions
	at := len(l.tables) - 1
	if at < 0 || l.tables[at].id != id {
		var known bool
		at, known = slices.BinarySearchFunc(l.tables, id, func(t tableLeaderCount, id metasrv.TableID) int { return cmp.Compare(t.id, id) })
		if !known {
			l.tables = slices.Insert(l.tables, at, tableLeaderCount{id: id})
		}
	}
	l.tables[at].regions += regions
	// Deleting each empty entry at once would make a failover quadratic in the number of tables.
	if len(l.tables) > 2*l.regions {
		l.tables = slices.DeleteFunc(l.tables, func(t tableLeaderCount) bool { return t.regions == 0 })
	}
}

// takeChangedNodes returns and clears the set of leader nodes affected by route changes. all is
// true if the index was rebuilt, so that any node may be affected.
func (l *leaderIndex) takeChangedNodes() (changed map[metasrv.NodeID]struct{}, all bool) {
	changed, all = l.changed, l.rebuilt
	l.changed, l.rebuilt = nil, false
	return changed, all
}

// advance updates the index to at least the revision of v.
func (l *leaderIndex) advance(ctx context.Context, v state.View) error {
	if l.nodes == nil {
		return l.rebuild(ctx, v)
	}
	if l.revision >= v.Revision() {
		return nil
	}
	touched := map[metasrv.TableID]struct{}{}
	revision := l.revision
	for revision < v.Revision() {
		revisions, err := l.source.Read(ctx, revision+1)
		if errors.Is(err, metasrv.ErrCompacted) {
			return l.rebuild(ctx, l.source.View())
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
		if err := l.setRoute(table, router.MaintainedRoute(current, table)); err != nil {
			l.nodes = nil // force a rebuild after the partial update
			return err
		}
	}
	l.revision = revision
	return nil
}

// addChangedTables adds the id of each table affected by changes to the set touched.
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

// setRoute reindexes a table with the given encoded route. A nil route removes the table.
func (l *leaderIndex) setRoute(table metasrv.TableID, route []byte) error {
	err := errors.Join(l.adjustCounts(table, l.indexedRoutes[table], -1), l.adjustCounts(table, route, 1))
	if route == nil {
		delete(l.indexedRoutes, table)
	} else {
		l.indexedRoutes[table] = route
	}
	return err
}

// rebuild rebuilds the index from all routes. It returns early if ctx is cancelled, so as not to
// delay the next term.
func (l *leaderIndex) rebuild(ctx context.Context, v state.View) error {
	l.nodes, l.changed, l.rebuilt = make(map[metasrv.NodeID]*nodeLeaderCounts), nil, true
	l.indexedRoutes = make(map[metasrv.TableID][]byte)
	for key := range v.Ascend(router.RoutePrefix, router.RouteStop) {
		table, err := router.TableOfRoute(key)
		if err = cmp.Or(err, ctx.Err()); err == nil {
			err = l.setRoute(table, router.MaintainedRoute(v, table))
		}
		if err != nil {
			l.nodes = nil
			return err
		}
	}
	l.revision = v.Revision()
	return nil
}

// adjustCounts adds the region leaders of an encoded route to the index if sign is 1, and removes
// them if sign is -1. route may be nil.
func (l *leaderIndex) adjustCounts(table metasrv.TableID, route []byte, sign int) error {
	return router.ReplicasIn(route, func(node uint64, leads bool) {
		if !leads {
			return
		}
		id := metasrv.NodeID(node)
		if !l.rebuilt {
			if l.changed == nil {
				l.changed = make(map[metasrv.NodeID]struct{})
			}
			l.changed[id] = struct{}{}
		}
		by := l.nodes[id]
		if by == nil {
			by = &nodeLeaderCounts{}
			l.nodes[id] = by
		}
		if by.add(table, sign); len(by.tables) == 0 {
			delete(l.nodes, id)
		}
	})
}

// reset frees the index. The next call of advance rebuilds it.
func (l *leaderIndex) reset() { l.nodes, l.changed, l.indexedRoutes = nil, nil, nil }

// leadsAnyRegion reports whether the given node leads any region.
func (l *leaderIndex) leadsAnyRegion(node metasrv.NodeID) bool { return l.nodes[node] != nil }

// regionCount returns how many regions a node leads.
func (l *leaderIndex) regionCount(node metasrv.NodeID) int {
	if by := l.nodes[node]; by != nil {
		return by.regions
	}
	return 0
}

// tablesLedBy returns the tables in which a node leads regions, sorted by id.
func (l *leaderIndex) tablesLedBy(node metasrv.NodeID) []metasrv.TableID {
	by := l.nodes[node]
	if by == nil {
		return nil
	}
	ids := make([]metasrv.TableID, 0, len(by.tables))
	for _, t := range by.tables {
		if t.regions > 0 {
			ids = append(ids, t.id)
		}
	}
	return ids
}
