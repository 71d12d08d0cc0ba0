package observed

import (
	"context"
	"iter"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// Selection has the tables that a list must decode. It may have more tables than the list needs,
// so the caller must still filter their regions.
type Selection struct {
	// View is the state from which the tables were selected. It is at least as new as any view that
	// was taken before the selection.
	View state.View
	// Regions is the number of regions of all PUBLIC tables. Only Doubtful sets it.
	Regions uint64

	tables []metasrv.TableID
	// fewest is the lowest number of replicas of a region in the PUBLIC tables that were left out,
	// or -1. Only Doubtful sets it.
	fewest int
}

// Behind returns the routes of the selected tables whose ids are greater than id, in the order of
// their ids. It has the form of router.StoredBehind, but it never returns an error.
func (s Selection) Behind(id metasrv.TableID) iter.Seq2[router.StoredRoute, error] {
	return func(yield func(router.StoredRoute, error) bool) {
		slices.Sort(s.tables) // here, because the Counter is locked during the selection
		for _, table := range s.tables {
			if table > id && !yield(router.Stored(s.View, table), nil) {
				return
			}
		}
	}
}

// OnNode selects the tables in any state that may have a replica on a node, even a dropped one.
func (p *Counter) OnNode(ctx context.Context, node metasrv.NodeID) (Selection, error) {
	mark := markOf(node)
	return p.selectBy(ctx, func(s *Selection, pending map[metasrv.TableID]bool) {
		for id, table := range p.index.tables {
			// The index lacks dropped replicas, which only tables that are not PUBLIC can have.
			if pending[id] || slices.Contains(table.nodes, mark) {
				s.tables = append(s.tables, id)
			}
		}
	})
}

// Doubtful selects the PUBLIC tables whose regions may have a problem in an observation. In the
// other PUBLIC tables, all regions are led and have all their replicas, in sync and on nodes that
// serve them. c.Nodes must be called first.
func (p *Counter) Doubtful(ctx context.Context, c *Cluster) (Selection, error) {
	return p.selectBy(ctx, func(s *Selection, pending map[metasrv.TableID]bool) {
		troubled := c.troubled(p.index.places)
		for id, table := range p.index.tables {
			if pending[id] {
				continue
			}
			s.Regions += uint64(table.regions) //nolint:gosec // never negative
			if !table.settled || troubled != nil && slices.ContainsFunc(table.nodes, troubled.has) {
				s.tables = append(s.tables, id)
				continue
			}
			s.fewest = fewer(s.fewest, int(table.fewest))
		}
	})
}

// selectBy calls fill while the index is of the same revision as the selection's view. pending has
// the tables that are not PUBLIC.
func (p *Counter) selectBy(ctx context.Context, fill func(s *Selection, pending map[metasrv.TableID]bool)) (Selection, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	v, err := p.advanceToPresent(ctx)
	if err != nil {
		return Selection{}, err
	}
	pending := map[metasrv.TableID]bool{}
	for id, err := range catalog.PendingIDs(v) {
		if err != nil {
			return Selection{}, err
		}
		pending[id] = true
	}
	s := Selection{View: v, fewest: -1}
	fill(&s, pending)
	return s, nil
}

// troubled returns the nodes on which a replica may have a problem, or nil if there are none.
// places has the storages that have replicas.
func (c *Cluster) troubled(places map[nodeStorage]int) *markSet {
	var found *markSet
	add := func(node metasrv.NodeID) {
		if found == nil {
			found = &markSet{}
		}
		found.add(markOf(node))
	}
	for _, absent := range c.Absent {
		add(absent.Node)
	}
	for _, unable := range c.Unable {
		add(unable.Node)
	}
	for place := range places {
		node := metasrv.NodeID(place.node)
		condition := c.Condition(&storagepb.ReplicaRecord{NodeId: place.node, StorageGeneration: place.generation})
		if !condition.MayLead() || c.Tracker != nil && c.Tracker.MayWaitFor(node, c.Now) {
			add(node)
		}
	}
	return found
}
