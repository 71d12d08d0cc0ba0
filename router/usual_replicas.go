package router

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// fallbackMinVersion is the cluster version that introduced RouteRecord.replicas_is_fallback.
	fallbackMinVersion      = 6
	replicasIsFallbackField = 15 // of RouteRecord
)

// UsualReplicas returns the number of replicas that a table gets if its creator names none, and
// there are enough datanodes. minInSync is the table's minimum of in-sync replicas.
func UsualReplicas(minInSync uint32) uint32 { return min(max(1, minInSync)+1, MaxReplicas) }

// HasFallbackReplicas reports whether the route's replication factor is set, but is only what the
// table got for lack of datanodes.
func (r StoredRoute) HasFallbackReplicas() bool {
	n, _ := state.Field(r.Value, replicasIsFallbackField)
	return n != 0
}

// pinReplicationFactor stores the replication factor of a route that has only an implied one. It
// remembers if that factor is lower than usual, because nobody has asked for it.
func pinReplicationFactor(v state.View, route *storagepb.RouteRecord, factor uint32) {
	if route.Replicas == 0 {
		route.Replicas = factor
		route.ReplicasIsFallback = factor < UsualReplicas(route.MinInSyncReplicas) && v.ClusterVersion() >= fallbackMinVersion
	}
}
