package bench

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// createdTable holds the fields of a Router.Create response that are needed to commit the table.
// Its slices are reused between responses.
type createdTable struct {
	tableID, token uint64
	peers          []uint64 // ids of nodes
	replicas       []createdReplica
	routes         int
}

// createdReplica is one replica of a new table. node is an index into createdTable.peers.
type createdReplica struct{ region, replica, node uint64 }

var (
	errUnknownNode       = errors.New("a region was placed on a node that is not simulated")
	errMalformedCreation = errors.New("the response to a creation does not have the route of one table")
)

// fieldNumber returns the protobuf field number of the named field of m.
func fieldNumber(m protoreflect.ProtoMessage, name protoreflect.Name) protowire.Number {
	return m.ProtoReflect().Descriptor().Fields().ByName(name).Number()
}

// Protobuf field numbers for the hand-written encoding and decoding below.
var (
	fieldResponsePeers       = fieldNumber(&metasrvpb.RouteResponse{}, "peers")
	fieldResponseRoutes      = fieldNumber(&metasrvpb.RouteResponse{}, "table_routes")
	fieldPeerID              = fieldNumber(&metasrvpb.Peer{}, "id")
	fieldRouteTable          = fieldNumber(&metasrvpb.TableRoute{}, "table")
	fieldRouteRegions        = fieldNumber(&metasrvpb.TableRoute{}, "region_routes")
	fieldRouteToken          = fieldNumber(&metasrvpb.TableRoute{}, "creation_token")
	fieldTableID             = fieldNumber(&metasrvpb.Table{}, "id")
	fieldRegion              = fieldNumber(&metasrvpb.RegionRoute{}, "region")
	fieldLeaderPeerIndex     = fieldNumber(&metasrvpb.RegionRoute{}, "leader_peer_index")
	fieldFollowerPeerIndexes = fieldNumber(&metasrvpb.RegionRoute{}, "follower_peer_indexes")
	fieldLeaderReplicaID     = fieldNumber(&metasrvpb.RegionRoute{}, "leader_replica_id")
	fieldFollowerReplicaIDs  = fieldNumber(&metasrvpb.RegionRoute{}, "follower_replica_ids")
	fieldRegionID            = fieldNumber(&metasrvpb.Region{}, "id")

	fieldCommitTableID      = fieldNumber(&metasrvpb.CommitTableRequest{}, "table_id")
	fieldCommitToken        = fieldNumber(&metasrvpb.CommitTableRequest{}, "creation_token")
	fieldCommitReplicas     = fieldNumber(&metasrvpb.CommitTableRequest{}, "replicas")
	fieldReplicaRegionID    = fieldNumber(&metasrvpb.CreatedReplica{}, "region_id")
	fieldReplicaID          = fieldNumber(&metasrvpb.CreatedReplica{}, "replica_id")
	fieldReplicaNodeID      = fieldNumber(&metasrvpb.CreatedReplica{}, "node_id")
	fieldReplicaIncarnation = fieldNumber(&metasrvpb.CreatedReplica{}, "incarnation")
)

// forEachField calls read for each field of the encoded protobuf message b. It passes varint fields
// in value, and length-delimited fields in bytes.
func forEachField(b []byte, read func(number protowire.Number, value uint64, bytes []byte) error) error {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]
		var value uint64
		var bytes []byte
		switch kind {
		case protowire.VarintType:
			value, n = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			bytes, n = protowire.ConsumeBytes(b)
		default:
			n = protowire.ConsumeFieldValue(number, kind, b)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		if err := read(number, value, bytes); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// decode decodes only the RouteResponse fields needed to commit the table. Full decoding costs as
// much CPU as creating the table, which would slow down servers on the same machine.
func (c *createdTable) decode(response []byte) error {
	*c = createdTable{peers: c.peers[:0], replicas: c.replicas[:0]}
	err := forEachField(response, func(number protowire.Number, _ uint64, bytes []byte) error {
		switch number {
		case fieldResponsePeers:
			c.peers = append(c.peers, 0)
			return forEachField(bytes, func(number protowire.Number, id uint64, _ []byte) error {
				if number == fieldPeerID {
					c.peers[len(c.peers)-1] = id
				}
				return nil
			})
		case fieldResponseRoutes:
			c.routes++
			return c.readRoute(bytes)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%w: %w", errMalformedCreation, err)
	}
	if c.routes != 1 {
		return errMalformedCreation
	}
	return nil
}

func (c *createdTable) readRoute(b []byte) error {
	return forEachField(b, func(number protowire.Number, value uint64, bytes []byte) error {
		switch number {
		case fieldRouteTable:
			return readVarint(bytes, fieldTableID, &c.tableID)
		case fieldRouteToken:
			c.token = value
		case fieldRouteRegions:
			return c.readRegion(bytes)
		}
		return nil
	})
}

func (c *createdTable) readRegion(b []byte) error {
	leader, region := createdReplica{}, uint64(0)
	var nodes, replicas []byte
	err := forEachField(b, func(number protowire.Number, value uint64, bytes []byte) error {
		switch number {
		case fieldRegion:
			return readVarint(bytes, fieldRegionID, &region)
		case fieldLeaderPeerIndex:
			leader.node = value
		case fieldLeaderReplicaID:
			leader.replica = value
		case fieldFollowerPeerIndexes:
			nodes = bytes
		case fieldFollowerReplicaIDs:
			replicas = bytes
		}
		return nil
	})
	if err != nil {
		return err
	}
	leader.region = region
	c.replicas = append(c.replicas, leader)
	for len(nodes) > 0 {
		node, n := protowire.ConsumeVarint(nodes)
		replica, m := protowire.ConsumeVarint(replicas)
		if n < 0 || m < 0 {
			return errMalformedCreation
		}
		c.replicas = append(c.replicas, createdReplica{region: region, replica: replica, node: node})
		nodes, replicas = nodes[n:], replicas[m:]
	}
	return nil
}

// readVarint decodes the given varint field of the encoded message b.
func readVarint(b []byte, field protowire.Number, to *uint64) error {
	return forEachField(b, func(number protowire.Number, value uint64, _ []byte) error {
		if number == field {
			*to = value
		}
		return nil
	})
}

// encodeCommit returns an encoded CommitTableRequest that reports all replicas as created. The
// callback looks up a node's incarnation, and returns false for a node that is not simulated.
func (c *createdTable) encodeCommit(incarnation func(node uint64) (uint64, bool)) ([]byte, error) {
	b := make([]byte, 0, 32+40*len(c.replicas))
	b = protowire.AppendVarint(protowire.AppendTag(b, fieldCommitTableID, protowire.VarintType), c.tableID)
	b = protowire.AppendVarint(protowire.AppendTag(b, fieldCommitToken, protowire.VarintType), c.token)
	for _, r := range c.replicas {
		if r.node >= uint64(len(c.peers)) {
			return nil, errMalformedCreation
		}
		node := c.peers[r.node]
		by, known := incarnation(node)
		if !known {
			return nil, errUnknownNode
		}
		var buffer [64]byte
		replica := buffer[:0]
		replica = protowire.AppendVarint(protowire.AppendTag(replica, fieldReplicaRegionID, protowire.VarintType), r.region)
		replica = protowire.AppendVarint(protowire.AppendTag(replica, fieldReplicaID, protowire.VarintType), r.replica)
		replica = protowire.AppendVarint(protowire.AppendTag(replica, fieldReplicaNodeID, protowire.VarintType), node)
		replica = protowire.AppendVarint(protowire.AppendTag(replica, fieldReplicaIncarnation, protowire.VarintType), by)
		b = protowire.AppendBytes(protowire.AppendTag(b, fieldCommitReplicas, protowire.BytesType), replica)
	}
	return b, nil
}
