package history

import (
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/scheduler/load"
)

// AddNodes records the rates of the registered nodes for the minute that ends at the given Unix
// time. It ends load windows as Add does, so a SimulatedLoop records either regions or nodes.
func (o *SimulatedLoop) AddNodes(end int64, nodes []heartbeat.NodeStatus) {
	served := make([]heartbeat.NodeUnits, 0, len(nodes))
	for i := range nodes {
		if s := &nodes[i]; s.Heard {
			served = append(served, heartbeat.NodeUnits{Node: s.ID, RCUs: uint64(s.Rates.RCUs * minute), WCUs: uint64(s.Rates.WCUs * minute), Peak: s.Rates})
		}
	}
	o.loop.recordMinute(end, served, time.Minute)
	if end%load.Window != 0 {
		return
	}
	registered := make([]nodeLoadCounter, len(nodes))
	o.loop.nonEmptyNodes = map[uint64]bool{}
	for i, s := range nodes {
		registered[i].Node = s.ID
		o.loop.nonEmptyNodes[uint64(s.ID)] = s.Replicas > 0
	}
	o.loop.endWindow(end, registered, load.Window*time.Second)
}
