package router

import (
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// EncodeCreation returns the fields peers and table_routes of the response to a creation. The bytes
// are the same as with Builder.AddCreation, but no messages are built. The result is not cached,
// because it is needed only once.
func (e *Encoder) EncodeCreation(v state.View, r Record, now state.LeaderTime) []byte {
	w := routeWriter{greptimeRule: greptimeRule(r.Table), public: isPublic(r.Table)}
	w.indexNodes(r.Route)
	w.b = make([]byte, 0, 256+64*len(w.nodes.ids)+96*len(r.Route.Regions))
	for _, id := range w.nodes.ids {
		w.b = append(w.b, e.peer(v, id)...)
	}
	route := w.beginField(tableRoutesField)
	w.writeMessage(tableField, catalog.ToTable(r.Table))
	for _, region := range r.Route.Regions {
		w.writeRegion(region)
	}
	w.writeVarint(routeVersionField, r.Route.RouteVersion)
	w.writeVarint(creationTokenField, r.Table.CreationToken)
	if left := r.Table.CreationDeadlineMs; left > uint64(now) {
		w.writeVarint(creationTimeField, left-uint64(now))
	}
	w.endField(route)
	return w.b
}
