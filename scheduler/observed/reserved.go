package observed

import (
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// throughputReservedBy returns the throughput that the given table reserves on each node. Every
// replica reserves its region's full share, because any replica may become the leader.
func throughputReservedBy(v state.View, id metasrv.TableID) (Counts, error) {
	t := catalog.ThroughputIn(catalog.TableValue(v, id))
	if t == (catalog.Throughput{}) {
		return nil, nil
	}
	route, err := router.Route(v, id)
	if errors.Is(err, metasrv.ErrTableNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	each, reserved := t.PerRegion(len(route.Regions)), Counts{}
	for _, region := range route.Regions {
		for _, r := range region.Replicas {
			n := reserved[r.NodeId]
			n.Reserved = n.Reserved.Plus(each)
			reserved[r.NodeId] = n
		}
	}
	return reserved, nil
}

// recountReservations recomputes the reserved throughput of the given tables from the current
// state. That state may be ahead of p.revision, which is harmless: the later changes trigger
// another recount. The caller must hold p.mu.
func (p *Counter) recountReservations(tables map[metasrv.TableID]bool) error {
	if len(tables) == 0 {
		return nil
	}
	v := p.source.View()
	for id := range tables {
		p.byNode.Remove(p.reservedByTable[id])
		delete(p.reservedByTable, id)
		table, err := throughputReservedBy(v, id)
		if err != nil {
			return err
		}
		if table != nil {
			p.byNode.Add(table)
			p.reservedByTable[id] = table
		}
	}
	return nil
}
