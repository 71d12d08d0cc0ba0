package router

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router/partition"
)

// Protobuf field numbers that routeWriter writes, in addition to those in encoder.go.
const (
	tableField           = 1  // of TableRoute
	routeVersionField    = 20 // of TableRoute
	regionField          = 1  // of RegionRoute
	leaderEpochField     = 20 // of RegionRoute
	confVersionField     = 21 // of RegionRoute
	leaderReplicaField   = 22 // of RegionRoute
	followerIDsField     = 23 // of RegionRoute
	regionIDField        = 1  // of Region
	regionNameField      = 2  // of Region
	regionPartitionField = 3  // of Region
	partitionNumberField = 20 // of Region
)

// routeWriter encodes a TableRoute directly in protobuf wire format. The bytes equal a Builder's
// marshaled output, but need no intermediate messages.
type routeWriter struct {
	b     []byte
	nodes peerIndex
	// greptimeRule is the table's partition rule if the GreptimeDB protocol can express it, and nil
	// otherwise.
	greptimeRule *partition.Partitioner
	// record is a scratch buffer for decoding the stored route.
	record storagepb.RouteRecord
}

// encode encodes a PUBLIC table's route, with peer indexes local to that route. It reuses w's
// buffers, and returns a copy.
func (w *routeWriter) encode(table []byte, route StoredRoute) (*encodedRoute, error) {
	if err := route.Decode(&w.record); err != nil {
		return nil, err
	}
	w.greptimeRule = nil
	if catalog.HasRanges(table) {
		record := &storagepb.TableRecord{}
		if err := state.Decode(table, record); err != nil {
			return nil, err
		}
		w.greptimeRule = greptimeRule(record)
	}
	w.b, w.nodes = w.b[:0], peerIndex{ids: w.nodes.ids[:0]}
	w.indexNodes(&w.record)
	start := w.beginField(tableField)
	var err error
	if w.b, err = (catalog.StoredTable{Value: table}).AppendTo(w.b, metasrvpb.TableView_TABLE_VIEW_UNSPECIFIED); err != nil {
		return nil, err
	}
	w.endField(start)
	for _, region := range w.record.Regions {
		w.writeRegion(region)
	}
	w.writeVarint(routeVersionField, w.record.RouteVersion)
	return &encodedRoute{
		id: route.Table, table: table, route: route.Value, bytes: bytes.Clone(w.b), nodes: slices.Clone(w.nodes.ids),
	}, nil
}

// greptimeRule returns the rule of a table if the GreptimeDB protocol can express it, and nil
// otherwise.
func greptimeRule(table *storagepb.TableRecord) *partition.Partitioner {
	if table.PartitionRule.GetRange() == nil {
		return nil
	}
	rule, err := partition.New(table.PartitionRule, table.Schema)
	if err != nil {
		return nil
	}
	return rule
}

// indexNodes assigns a peer index to each node in route, in the same order as a Builder.
func (w *routeWriter) indexNodes(route *storagepb.RouteRecord) {
	for _, region := range route.Regions {
		for _, replica := range region.Replicas {
			if isVisibleToClients(region, replica, true) {
				w.nodes.index(metasrv.NodeID(replica.NodeId))
			}
		}
	}
}

func (w *routeWriter) writeVarint(field protowire.Number, v uint64) {
	if v != 0 {
		w.b = protowire.AppendVarint(protowire.AppendTag(w.b, field, protowire.VarintType), v)
	}
}

func (w *routeWriter) writeMessage(field protowire.Number, m proto.Message) {
	start := w.beginField(field)
	w.b = append(w.b, state.Encode(m)...)
	w.endField(start)
}

// beginField starts a length-prefixed field, and returns the offset of its content. endField fills
// in the length.
func (w *routeWriter) beginField(field protowire.Number) (start int) {
	w.b = append(protowire.AppendTag(w.b, field, protowire.BytesType), 0)
	return len(w.b)
}

func (w *routeWriter) endField(start int) {
	n := len(w.b) - start
	if more := protowire.SizeVarint(uint64(n)) - 1; more > 0 {
		w.b = append(w.b, make([]byte, more)...)
		copy(w.b[start+more:], w.b[start:start+n])
	}
	protowire.AppendVarint(w.b[:start-1], uint64(n))
}

func (w *routeWriter) writeRegion(r *storagepb.RegionRecord) {
	start := w.beginField(regionRoutesField)
	region := w.beginField(regionField)
	w.writeVarint(regionIDField, r.RegionId)
	w.b = protowire.AppendString(protowire.AppendTag(w.b, regionNameField, protowire.BytesType), metasrv.RegionID(r.RegionId).String())
	if r.Partition != nil {
		w.writeMessage(regionPartitionField, r.Partition)
	} else if w.greptimeRule != nil {
		if p := w.greptimeRule.ToGreptimePartition(int(r.PartitionNumber)); p != nil {
			w.writeMessage(regionPartitionField, p)
		}
	}
	w.writeVarint(partitionNumberField, uint64(r.PartitionNumber))
	w.endField(region)
	w.writePeers(r)
	w.writeVarint(leaderEpochField, r.LeaderEpoch)
	w.writeVarint(confVersionField, r.ConfVersion)
	w.writeVarint(leaderReplicaField, r.LeaderReplicaId)
	w.writeFollowers(followerIDsField, r, func(replica *storagepb.ReplicaRecord) uint64 { return replica.ReplicaId })
	w.endField(start)
}

func (w *routeWriter) writePeers(r *storagepb.RegionRecord) {
	leader := uint64(NoLeader)
	for _, replica := range r.Replicas {
		if replica.ReplicaId == r.LeaderReplicaId && !replica.Learner {
			leader = w.nodes.index(metasrv.NodeID(replica.NodeId))
		}
	}
	w.writeVarint(leaderPeerField, leader)
	w.writeFollowers(followerPeersField, r, func(replica *storagepb.ReplicaRecord) uint64 {
		return w.nodes.index(metasrv.NodeID(replica.NodeId))
	})
}

// writeFollowers writes a packed field that holds number(replica) for each follower visible to
// clients.
func (w *routeWriter) writeFollowers(field protowire.Number, r *storagepb.RegionRecord, number func(*storagepb.ReplicaRecord) uint64) {
	before := len(w.b)
	start := w.beginField(field)
	for _, replica := range r.Replicas {
		if replica.ReplicaId != r.LeaderReplicaId && isVisibleToClients(r, replica, true) {
			w.b = protowire.AppendVarint(w.b, number(replica))
		}
	}
	if len(w.b) == start {
		w.b = w.b[:before]
		return
	}
	w.endField(start)
}
