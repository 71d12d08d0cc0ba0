package router

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Layout says on which nodes a region has its replicas.
type Layout struct {
	Region metasrv.RegionID
	// Nodes has the node of each replica. If the region has a leader, its node is the first.
	Nodes []metasrv.NodeID
	// Storages has the number of the storage on which each replica is, in the order of Nodes.
	Storages []uint64
	// Led says that the region has a leader.
	Led bool
	// Settled says that the region has a leader, that all replicas are in sync, and that the
	// leadership isn't being handed over.
	Settled bool
}

// Wanted returns how many replicas each region should have. 0 means as many as it has.
func (r StoredRoute) Wanted() int {
	n, _ := state.Field(r.Value, wantedField)
	return int(n)
}

// Layouts calls f for each region of the route. f must not keep the lists. Layouts reads only the
// necessary fields, because the scheduler looks at a million regions.
func (r StoredRoute) Layouts(f func(Layout)) error {
	const usual = 3 // replicas of a region
	region := placedRegion{replicas: make([]placedReplica, 0, usual)}
	l := Layout{Nodes: make([]metasrv.NodeID, 0, usual), Storages: make([]uint64, 0, usual)}
	err := state.EachField(r.Value, func(number protowire.Number, _ uint64, record []byte) error {
		if number != regionsField {
			return nil
		}
		if err := region.read(record); err != nil {
			return err
		}
		l.Region, l.Nodes, l.Storages, l.Led = metasrv.RegionID(region.id), l.Nodes[:0], l.Storages[:0], false
		inSync := true
		for i, replica := range region.replicas {
			l.Nodes, l.Storages = append(l.Nodes, metasrv.NodeID(replica.node)), append(l.Storages, replica.generation)
			inSync = inSync && replica.inSync != 0 && replica.learner == 0
			if replica.id == region.leader {
				l.Led = true
				l.Nodes[0], l.Nodes[i] = l.Nodes[i], l.Nodes[0]
				l.Storages[0], l.Storages[i] = l.Storages[i], l.Storages[0]
			}
		}
		l.Settled = l.Led && inSync && !region.demoting
		f(l)
		return nil
	})
	if err != nil {
		return fmt.Errorf("%s: %w", routeKey(r.Table), err)
	}
	return nil
}
