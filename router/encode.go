package router

import (
	"math"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router/partition"
)

// NoLeader is the leader_peer_index of a region without a leader.
const NoLeader = math.MaxUint64

// Builder converts stored routes to API messages for one response. Each node is listed once in
// Peers, and regions reference it by index.
type Builder struct {
	address func(metasrv.NodeID) string
	index   map[uint64]uint64
	peers   []*metasrvpb.Peer
}

// NewBuilder returns a Builder without peers. address returns the address of a node, or "" if it is
// unknown.
func NewBuilder(address func(metasrv.NodeID) string) *Builder {
	return &Builder{address: address, index: make(map[uint64]uint64)}
}

// Peers returns the nodes of all routes that were added so far.
func (b *Builder) Peers() []*metasrvpb.Peer { return b.peers }

// Add converts r to a TableRoute, and adds its nodes to Peers. The result shares memory with r.
func (b *Builder) Add(r Record) *metasrvpb.TableRoute {
	route := &metasrvpb.TableRoute{
		Table:        catalog.ToTable(r.Table),
		RouteVersion: r.Route.RouteVersion,
		RegionRoutes: make([]*metasrvpb.RegionRoute, 0, len(r.Route.Regions)),
	}
	// If this build can't parse the partition rule, omit the per-region bounds. Clients still get
	// the rule as part of the table.
	rule := greptimeRule(r.Table)
	for _, region := range r.Route.Regions {
		route.RegionRoutes = append(route.RegionRoutes, b.regionRoute(region, rule, r.Table.State == metasrvpb.TableState_TABLE_STATE_PUBLIC))
	}
	return route
}

// Event converts c to a RouteEvent, and adds its nodes to Peers.
func (b *Builder) Event(c Change) *metasrvpb.RouteEvent {
	e := &metasrvpb.RouteEvent{Revision: c.Revision}
	if c.Updated != nil {
		e.Change = &metasrvpb.RouteEvent_Updated{Updated: b.Add(*c.Updated)}
	} else {
		e.Change = &metasrvpb.RouteEvent_Removed{Removed: catalog.ToTable(c.Removed)}
	}
	return e
}

// AddCreation is like Add, but also sets the creation token and the time left to commit the table.
func (b *Builder) AddCreation(r Record, now state.LeaderTime) *metasrvpb.TableRoute {
	route := b.Add(r)
	route.CreationToken = r.Table.CreationToken
	if left := r.Table.CreationDeadlineMs; left > uint64(now) {
		route.CreationDeadlineMs = left - uint64(now)
	}
	return route
}

// regionRoute converts r to a RegionRoute. public is true if the table is PUBLIC.
func (b *Builder) regionRoute(r *storagepb.RegionRecord, rule *partition.Partitioner, public bool) *metasrvpb.RegionRoute {
	route := &metasrvpb.RegionRoute{
		Region: &metasrvpb.Region{
			Id:              r.RegionId,
			Name:            metasrv.RegionID(r.RegionId).String(),
			Partition:       r.Partition,
			PartitionNumber: r.PartitionNumber,
		},
		LeaderPeerIndex: NoLeader,
		LeaderEpoch:     r.LeaderEpoch,
		ConfVersion:     r.ConfVersion,
		LeaderReplicaId: r.LeaderReplicaId,
	}
	if r.Partition == nil && rule != nil {
		route.Region.Partition = rule.ToGreptimePartition(int(r.PartitionNumber))
	}
	for _, replica := range r.Replicas {
		if !isVisibleToClients(r, replica, public) {
			continue
		}
		if replica.ReplicaId == r.LeaderReplicaId {
			route.LeaderPeerIndex = b.peerIndex(replica.NodeId)
			continue
		}
		route.FollowerPeerIndexes = append(route.FollowerPeerIndexes, b.peerIndex(replica.NodeId))
		route.FollowerReplicaIds = append(route.FollowerReplicaIds, replica.ReplicaId)
	}
	return route
}

// isVisibleToClients reports whether replica appears in the routes sent to clients. Learners are
// always hidden. Out-of-sync followers are hidden only if the table is PUBLIC, because a table
// being created has no in-sync set.
func isVisibleToClients(region *storagepb.RegionRecord, replica *storagepb.ReplicaRecord, public bool) bool {
	return !replica.Learner && (!public || replica.CountsAsInSync() || replica.ReplicaId == region.LeaderReplicaId)
}

// peerIndex returns the index of a node in Peers, and adds the node if necessary.
func (b *Builder) peerIndex(id uint64) uint64 {
	if i, ok := b.index[id]; ok {
		return i
	}
	i := uint64(len(b.peers))
	b.index[id] = i
	b.peers = append(b.peers, &metasrvpb.Peer{Id: id, Addr: b.address(metasrv.NodeID(id))})
	return i
}
