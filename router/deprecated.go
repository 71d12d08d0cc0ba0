package router

import (
	"iter"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Names that moved to package heartbeat.
//
// Deprecated: use the types of package heartbeat.
type (
	Reporter        = heartbeat.Reporter
	Standing        = heartbeat.LeaseEligibility
	Agreement       = heartbeat.ComparisonResult
	Absence         = heartbeat.Absence
	Placement       = heartbeat.Placement
	ReportedReplica = heartbeat.RegionReport
)

// Lease statuses of replicas.
//
// Deprecated: use the constants of package heartbeat.
const (
	Idle     = heartbeat.Idle
	Leading  = heartbeat.Leading
	Outdated = heartbeat.Outdated
	Refused  = heartbeat.Refused
)

// Values returns the stored routes of all tables in any state.
//
// Deprecated: Use StoredAfter.
func Values(v state.View) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for route, err := range StoredAfter(v, 0) {
			if err != nil || !yield(route.Value) {
				return
			}
		}
	}
}

// RegionState is the state of a region and of one of its replicas.
//
// Deprecated: Use Route and FindRegion.
type RegionState struct {
	// Table is the state of the region's table. Only regions of PUBLIC tables have an in-sync set
	// and can get a lease.
	Table metasrvpb.TableState
	// Leader is the replica that leads the region in LeaderEpoch.
	Leader                   metasrv.ReplicaID
	LeaderEpoch, ConfVersion uint64
	// Demoting is true while the leadership is being handed over. No replica gets a lease for the
	// region.
	Demoting bool
	// Replica is the requested replica, nil if the region has no replica with that id.
	Replica *ReplicaState
}

// ReplicaState is the state of a replica.
//
// Deprecated: Use Route and FindRegion.
type ReplicaState struct {
	ID   metasrv.ReplicaID
	Node metasrv.NodeID
	Role metasrvpb.ReplicaRole
	// InSync is true if the replica is in the committed in-sync set.
	InSync bool
	// StorageGeneration is the generation of the storage on which the replica is. If the node is
	// registered with another generation, the replica is lost, whatever the node reports.
	StorageGeneration uint64
}

// RegionOf returns the state of a region and of one of its replicas. ok is false if the region does
// not exist.
//
// Deprecated: Use Route and FindRegion.
func RegionOf(v state.View, id metasrv.RegionID, replica metasrv.ReplicaID) (region RegionState, ok bool, err error) {
	return RegionsOf(v, id.Table()).Find(id, replica)
}

// Regions finds the regions of one table without decoding its route.
//
// Deprecated: Use Route and FindRegion.
type Regions struct {
	state metasrvpb.TableState
	route StoredRoute
	// cursor is at the region that was found last, if positioned is true.
	cursor     regionIterator
	positioned bool
}

// RegionsOf returns the Regions of a table. It has no regions if the table does not exist.
//
// Deprecated: Use Route and FindRegion.
func RegionsOf(v state.View, table metasrv.TableID) *Regions {
	return &Regions{state: tableState(v, table), route: Stored(v, table)}
}

// Find returns the same as RegionOf. If regions are requested in route order, all calls together
// read the route only once.
func (r *Regions) Find(id metasrv.RegionID, replica metasrv.ReplicaID) (region RegionState, ok bool, err error) {
	it := &r.cursor
	if !r.positioned || it.region.id != id && !it.seek(id) {
		*it = regionIterator{rest: r.route.Value}
		if r.positioned = it.seek(id); !r.positioned {
			return RegionState{}, false, routeError(r.route.Table, it.err)
		}
	}
	s := &it.region
	region = RegionState{Table: r.state, Leader: s.leader, LeaderEpoch: s.leaderEpoch, ConfVersion: s.confVersion, Demoting: s.demoting}
	for _, p := range it.replicas() {
		if p.id == replica {
			region.Replica = &ReplicaState{ID: p.id, Node: p.node, Role: s.role(p), InSync: p.inSync, StorageGeneration: p.storageGeneration}
		}
	}
	return region, true, nil
}

// Adopt is the former name of RestoreHook.
//
// Deprecated: Use RestoreHook.
func Adopt(tx state.Tx) error { return RestoreHook(tx) }

// StoredBehind is the former name of StoredAfter.
//
// Deprecated: Use StoredAfter.
func StoredBehind(v state.View, id metasrv.TableID) iter.Seq2[StoredRoute, error] {
	return StoredAfter(v, id)
}

// TablesBehind is the former name of TablesAfter.
//
// Deprecated: Use TablesAfter.
func TablesBehind(v state.View, id metasrv.TableID) iter.Seq2[Record, error] {
	return TablesAfter(v, id)
}

// Concerned is the former name of EachChangedTable.
//
// Deprecated: Use EachChangedTable.
func Concerned(current func() state.View, changes []state.Change, f func(table metasrv.TableID, nodes []metasrv.NodeID)) error {
	return EachChangedTable(current, changes, f)
}

// NodeRemoved is the former name of ConfirmDropsOnNode.
//
// Deprecated: Use ConfirmDropsOnNode.
func NodeRemoved(tx state.Tx, node metasrv.NodeID) error {
	return ConfirmDropsOnNode(tx, node)
}

// Names is the former name of HasReplicaOn.
//
// Deprecated: Use HasReplicaOn.
func (r StoredRoute) Names(node metasrv.NodeID) bool {
	return r.HasReplicaOn(node)
}

// Succeed is the former name of Successors.
//
// Deprecated: Use Successors.
func Succeed(route *storagepb.RouteRecord, region *storagepb.RegionRecord, condition func(*storagepb.ReplicaRecord) Condition) Succession {
	return Successors(route, region, condition)
}

// EncodeCreation returns the encoded fields peers and table_routes of a Router.Create response.
//
// Deprecated: Use Builder.AddCreation.
func (e *Encoder) EncodeCreation(v state.View, r Record, now state.LeaderTime) []byte {
	b := NewBuilder(func(id metasrv.NodeID) string {
		if value := e.nodes.Value(v, id); value != nil {
			return e.nodes.Address(value)
		}
		return ""
	})
	route := b.AddCreation(r, now)
	return state.Encode(&metasrvpb.RouteResponse{Peers: b.Peers(), TableRoutes: []*metasrvpb.TableRoute{route}})
}

// Creations is the former name of CreationMonitor.
//
// Deprecated: Use CreationMonitor.
type Creations = CreationMonitor

// Unfinished is the former name of PendingCreationStats.
//
// Deprecated: Use PendingCreationStats.
type Unfinished = PendingCreationStats

// Gone is the former name of NodeGoneFunc.
//
// Deprecated: Use NodeGoneFunc.
type Gone = NodeGoneFunc

// Placed is the former name of EachTablePlacement.
//
// Deprecated: Use EachTablePlacement.
func Placed(v state.View, f func(table metasrv.TableID, nodes []metasrv.NodeID)) error {
	return EachTablePlacement(v, f)
}

// Registered is the former name of NodeLookupFunc.
//
// Deprecated: Use NodeLookupFunc.
type Registered = NodeLookupFunc

// ChangesSince is the former name of ChangeRegionsMinVersion.
//
// Deprecated: Use ChangeRegionsMinVersion.
const ChangesSince = ChangeRegionsMinVersion

// Wanted is the former name of ReplicationFactor.
//
// Deprecated: Use ReplicationFactor.
func Wanted(route *storagepb.RouteRecord) uint32 { return ReplicationFactor(route) }

// Wanted is the former name of ReplicationFactor.
//
// Deprecated: Use ReplicationFactor.
func (r StoredRoute) Wanted() int { return r.ReplicationFactor() }

// Decoded is the former name of TableCache.
//
// Deprecated: Use TableCache.
type Decoded = TableCache

// WriterChanges is the former name of PlanLeaderMovesToWriter.
//
// Deprecated: Use PlanLeaderMovesToWriter.
func WriterChanges(v state.View, registered NodeLookupFunc, table metasrv.TableID) ([]*storagepb.RegionChange, error) {
	return PlanLeaderMovesToWriter(v, registered, table)
}

// OnNode is the former name of EachRegionOnNode.
//
// Deprecated: Use EachRegionOnNode.
func OnNode(v state.View, node metasrv.NodeID, f func(*storagepb.RouteRecord, *storagepb.RegionRecord) bool) (creating bool, err error) {
	return EachRegionOnNode(v, node, f)
}

// Standstill is the former name of FailoverBlockReason.
//
// Deprecated: Use FailoverBlockReason.
func Standstill(region *storagepb.RegionRecord, condition func(*storagepb.ReplicaRecord) Condition) string {
	return FailoverBlockReason(region, condition)
}

// Outline is the former name of GetWithoutColumns.
//
// Deprecated: Use GetWithoutColumns.
func Outline(v state.View, id metasrv.TableID) (Record, error) { return GetWithoutColumns(v, id) }

// Agree is the former name of CompareReport.
//
// Deprecated: Use CompareReport.
func Agree(
	v state.View, reporter heartbeat.Reporter, table metasrv.TableID, report []heartbeat.RegionReport, address func(metasrv.NodeID) string,
) (heartbeat.ComparisonResult, error) {
	return CompareReport(v, reporter, table, report, address)
}
