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

// Builder converts routes to the messages of the API, for one response. Each node is listed once in
// Peers, and the regions refer to it by its index there.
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

// Add returns the route of a table and adds its nodes to Peers. The result shares parts of the
// record.
func (b *Builder) Add(r Record) *metasrvpb.TableRoute {
	route := &metasrvpb.TableRoute{
		Table:        catalog.ToTable(r.Table),
		RouteVersion: r.Route.RouteVersion,
		RegionRoutes: make([]*metasrvpb.RegionRoute, 0, len(r.Route.Regions)),
	}
	// If this build refuses the rule, the partitions are left out. The table has the rule itself.
	rule, err := partition.New(r.Table.PartitionRule, r.Table.Schema)
	if err != nil {
		rule = nil
	}
	for _, region := range r.Route.Regions {
		route.RegionRoutes = append(route.RegionRoutes, b.region(region, rule, r.Table.State == metasrvpb.TableState_TABLE_STATE_PUBLIC))
	}
	return route
}

// Event converts a change to the message of the API and adds its nodes to Peers.
func (b *Builder) Event(c Change) *metasrvpb.RouteEvent {
	e := &metasrvpb.RouteEvent{Revision: c.Revision}
	if c.Updated != nil {
		e.Change = &metasrvpb.RouteEvent_Updated{Updated: b.Add(*c.Updated)}
	} else {
		e.Change = &metasrvpb.RouteEvent_Removed{Removed: catalog.ToTable(c.Removed)}
	}
	return e
}

// AddCreation returns the same route as Add, with the token and the deadline for committing or
// aborting the creation.
func (b *Builder) AddCreation(r Record, now state.LeaderTime) *metasrvpb.TableRoute {
	route := b.Add(r)
	route.CreationToken = r.Table.CreationToken
	if left := r.Table.CreationDeadlineMs; left > uint64(now) {
		route.CreationDeadlineMs = left - uint64(now)
	}
	return route
}

// region returns the route of a region. public is true if the table is PUBLIC.
func (b *Builder) region(r *storagepb.RegionRecord, rule *partition.Partitioner, public bool) *metasrvpb.RegionRoute {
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
		route.Region.Partition = rule.Compat(int(r.PartitionNumber))
	}
	for _, replica := range r.Replicas {
		if !isRouted(r, replica, public) {
			continue
		}
		if replica.ReplicaId == r.LeaderReplicaId {
			route.LeaderPeerIndex = b.peer(replica.NodeId)
			continue
		}
		route.FollowerPeerIndexes = append(route.FollowerPeerIndexes, b.peer(replica.NodeId))
		route.FollowerReplicaIds = append(route.FollowerReplicaIds, replica.ReplicaId)
	}
	return route
}

// isRouted reports whether the route of a region has a replica. Replicas that may lack rows are
// left out. In a table that is not PUBLIC, no replica is in sync yet.
func isRouted(region *storagepb.RegionRecord, replica *storagepb.ReplicaRecord, public bool) bool {
	return !replica.Learner && (!public || replica.InSync || replica.ReplicaId == region.LeaderReplicaId)
}

// peer returns the index of a node in Peers, and adds the node if necessary.
func (b *Builder) peer(id uint64) uint64 {
	if i, ok := b.index[id]; ok {
		return i
	}
	i := uint64(len(b.peers))
	b.index[id] = i
	b.peers = append(b.peers, &metasrvpb.Peer{Id: id, Addr: b.address(metasrv.NodeID(id))})
	return i
}
