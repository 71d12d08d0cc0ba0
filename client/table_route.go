package client

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// TableRoute holds the locations of a table's regions. It is shared and must not be modified.
type TableRoute struct {
	ID            metasrv.TableID
	Name          metasrv.TableName
	Schema        *metasrvpb.TableSchema
	SchemaVersion uint64
	// Info is the opaque table_info that the table was created with.
	Info []byte
	// Version is the route_version. It rises with every change of the table's routes.
	Version uint64
	// Revision is the revision of the state from which the route was read.
	Revision uint64
	// Regions is ordered by partition: Regions[i] stores partition i.
	Regions []Region

	partitioner *partition.Partitioner
	// partitionerErr is the reason why partitioner is nil.
	partitionerErr error
	fetchedAt      time.Time
	cursor         atomic.Uint64
}

// Region describes one partition of a table and its replicas.
type Region struct {
	ID metasrv.RegionID
	// Partition is the index of the region's partition in the table's rule.
	Partition int
	// Leader is the replica that accepts writes. It is the zero Endpoint while the region has no
	// leader.
	Leader Endpoint
	// Followers are the other replicas that serve reads.
	Followers []Endpoint
	// LeaderEpoch increases with each region leader election. Send it with each write, so that
	// datanodes can reject writes that use an outdated route.
	LeaderEpoch uint64
	// ConfVersion rises with every change of the region's replicas.
	ConfVersion uint64
}

// HasLeader reports whether the region can be written to.
func (r *Region) HasLeader() bool { return r.Leader != Endpoint{} }

// Endpoint is a replica of a region on a datanode.
type Endpoint struct {
	NodeID metasrv.NodeID
	// Addr is the datanode's address, as host:port.
	Addr      string
	ReplicaID metasrv.ReplicaID
}

// NewTableRoute converts the protobuf message route to a TableRoute. peers must come from the same
// response. It returns metasrv.ErrInternal if a peer index is out of range.
func NewTableRoute(route *metasrvpb.TableRoute, peers []*metasrvpb.Peer) (*TableRoute, error) {
	t := route.GetTable()
	r := &TableRoute{
		ID:            metasrv.TableID(t.GetId()),
		Name:          tableNameFromProto(t.GetTableName()),
		Schema:        t.GetSchema(),
		SchemaVersion: t.GetSchemaVersion(),
		Info:          t.GetTableSchema(),
		Version:       route.GetRouteVersion(),
		fetchedAt:     time.Now(),
	}
	for _, m := range route.GetRegionRoutes() {
		region, err := newRegion(m, peers)
		if err != nil {
			return nil, metasrv.ErrInternal.With("route of table %s: region %s: %s", r.Name,
				metasrv.RegionID(m.GetRegion().GetId()), err)
		}
		r.Regions = append(r.Regions, region)
	}
	slices.SortStableFunc(r.Regions, func(a, b Region) int { return cmp.Compare(a.Partition, b.Partition) })
	r.partitioner, r.partitionerErr = partition.New(t.GetPartitionRule(), t.GetSchema())
	if r.partitionerErr == nil {
		r.partitionerErr = r.checkPartitions()
	}
	if r.partitionerErr != nil {
		r.partitioner = nil
	}
	return r, nil
}

// checkPartitions returns an error unless the regions match the partition rule one to one. Tables
// created over the GreptimeDB protocol can fail this check, because they have no rule.
func (r *TableRoute) checkPartitions() error {
	if got, want := len(r.Regions), r.partitioner.Len(); got != want {
		return fmt.Errorf("it has %d regions, but a rule for %d partitions", got, want)
	}
	for i := range r.Regions {
		if got := r.Regions[i].Partition; got != i {
			return fmt.Errorf("region %s has partition number %d, not %d", r.Regions[i].ID, got, i)
		}
	}
	return nil
}

// Partitioner returns the table's partition rule. It returns ErrUnknownPartitions if this client
// version doesn't support the rule, or if the regions follow no rule. The latter applies to tables
// created over the GreptimeDB protocol.
func (r *TableRoute) Partitioner() (*partition.Partitioner, error) {
	if r.partitioner == nil {
		return nil, ErrUnknownPartitions.With("partitions of table %s: %s", r.Name, r.partitionerErr)
	}
	return r.partitioner, nil
}

// nextFollowerOffset returns 0, 1, 2, … on successive calls, for round-robin reads from followers.
func (r *TableRoute) nextFollowerOffset() uint64 { return r.cursor.Add(1) - 1 }

// withAddresses returns a copy of r with each endpoint's Addr replaced by address(endpoint). If no
// address changes, it returns r itself.
func (r *TableRoute) withAddresses(address func(Endpoint) string) *TableRoute {
	changed := false
	moved := func(e Endpoint) Endpoint {
		addr := address(e)
		changed = changed || addr != e.Addr
		e.Addr = addr
		return e
	}
	regions := slices.Clone(r.Regions)
	for i := range regions {
		region := &regions[i]
		region.Leader = moved(region.Leader)
		region.Followers = slices.Clone(region.Followers)
		for j := range region.Followers {
			region.Followers[j] = moved(region.Followers[j])
		}
	}
	if !changed {
		return r
	}
	c := &TableRoute{
		ID: r.ID, Name: r.Name, Schema: r.Schema, SchemaVersion: r.SchemaVersion, Info: r.Info, Version: r.Version, Revision: r.Revision,
		Regions: regions, partitioner: r.partitioner, partitionerErr: r.partitionerErr, fetchedAt: r.fetchedAt,
	}
	c.cursor.Store(r.cursor.Load())
	return c
}

func newRegion(m *metasrvpb.RegionRoute, peers []*metasrvpb.Peer) (Region, error) {
	r := Region{
		ID:          metasrv.RegionID(m.GetRegion().GetId()),
		Partition:   int(m.GetRegion().GetPartitionNumber()),
		LeaderEpoch: m.GetLeaderEpoch(),
		ConfVersion: m.GetConfVersion(),
	}
	if i := m.GetLeaderPeerIndex(); i != math.MaxUint64 {
		leader, err := newEndpoint(i, m.GetLeaderReplicaId(), peers)
		if err != nil {
			return Region{}, err
		}
		r.Leader = leader
	}
	for k, i := range m.GetFollowerPeerIndexes() {
		var replica uint64
		if ids := m.GetFollowerReplicaIds(); k < len(ids) {
			replica = ids[k]
		}
		follower, err := newEndpoint(i, replica, peers)
		if err != nil {
			return Region{}, err
		}
		r.Followers = append(r.Followers, follower)
	}
	return r, nil
}

func newEndpoint(i, replica uint64, peers []*metasrvpb.Peer) (Endpoint, error) {
	if i >= uint64(len(peers)) {
		return Endpoint{}, fmt.Errorf("peer %d of %d", i, len(peers))
	}
	return Endpoint{
		NodeID:    metasrv.NodeID(peers[i].GetId()),
		Addr:      peers[i].GetAddr(),
		ReplicaID: metasrv.ReplicaID(replica),
	}, nil
}

func tableNameFromProto(m *metasrvpb.TableName) metasrv.TableName {
	return metasrv.TableName{Catalog: m.GetCatalogName(), Schema: m.GetSchemaName(), Table: m.GetTableName()}
}

func tableNameToProto(n metasrv.TableName) *metasrvpb.TableName {
	return &metasrvpb.TableName{CatalogName: n.Catalog, SchemaName: n.Schema, TableName: n.Table}
}

// Routing errors that the client itself detects. Compare them with errors.Is.
var (
	// ErrRegionUnavailable: a region has no leader to write to, or no replica to read from.
	ErrRegionUnavailable = &metasrv.Error{Kind: metasrv.KindUnavailable, Reason: "REGION_UNAVAILABLE"}
	// ErrUnknownPartitions: the table's partition rule is missing or unsupported by this client
	// version.
	ErrUnknownPartitions = &metasrv.Error{Kind: metasrv.KindFailedPrecondition, Reason: "UNKNOWN_PARTITIONS"}
)
