package router

import (
	"context"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Field numbers that an Encoder writes or reads.
const (
	peersField           = 2 // of RouteResponse
	tableRoutesField     = 3 // of RouteResponse
	regionRoutesField    = 2 // of TableRoute
	leaderPeerField      = 2 // of RegionRoute
	followerPeersField   = 3 // of RegionRoute
	firstFieldAfterPeers = followerPeersField + 1
)

// NodeRecords holds the functions with which an Encoder looks up node addresses.
type NodeRecords struct {
	// Value returns the stored record of a node, nil if the node is not registered.
	Value func(v state.View, id metasrv.NodeID) []byte
	// Address returns the address in a stored record.
	Address func(value []byte) string
}

// Encoder encodes Router.Route responses, producing the same bytes as marshaling a Builder's
// output. It caches each table's encoded route, and assembles responses from the cache. It is safe
// for concurrent use.
//
// A cached route is valid while its table and route records are unchanged. Stored records are
// immutable, so a pointer comparison is enough.
type Encoder struct {
	nodes NodeRecords
	cache cache
}

// NewEncoder returns an Encoder with a cache of approximately the given size in bytes.
func NewEncoder(nodes NodeRecords, bytes int) *Encoder {
	return &Encoder{nodes: nodes, cache: cache{limit: bytes}}
}

// encodedRoute is an encoded TableRoute. Its regions refer to nodes by their index in nodes.
type encodedRoute struct {
	id           metasrv.TableID
	table, route []byte // the stored records
	bytes        []byte
	nodes        []metasrv.NodeID
	checked      lastValidatedRevision
}

// Encode returns the encoded peers and table_routes fields of a RouteResponse. It includes the
// PUBLIC tables in names, followed by those in ids, and skips duplicates within each list. For the
// first missing table, it returns the error of Find or Get.
func (e *Encoder) Encode(v state.View, names []*metasrvpb.TableName, ids []uint64) ([]byte, error) {
	return e.EncodeWithin(context.Background(), v, names, ids, func(int) error { return nil })
}

// EncodeWithin is like Encode, but calls reserve for each requested table, with the size that the
// response is about to have. It stops if reserve returns an error or ctx is done.
func (e *Encoder) EncodeWithin(
	ctx context.Context, v state.View, names []*metasrvpb.TableName, ids []uint64, reserve func(size int) error,
) ([]byte, error) {
	resp, w := routeResponse{reserve: reserve}, routeWriter{}
	resp.beginTableList(len(names))
	for i, name := range names {
		r, err := e.find(v, &w, catalog.NameOf(name))
		if err == nil {
			err = resp.addOnce(ctx, i, r)
		}
		if err != nil {
			return nil, err
		}
	}
	resp.beginTableList(len(ids))
	for i, id := range ids {
		r, err := e.get(v, &w, metasrv.TableID(id))
		if err == nil {
			err = resp.addOnce(ctx, i, r)
		}
		if err != nil {
			return nil, err
		}
	}
	b := make([]byte, 0, resp.size())
	for _, id := range resp.nodes.ids {
		b = append(b, e.peer(v, id)...)
	}
	for _, r := range resp.routes {
		b = resp.appendRoute(b, r)
	}
	return b, nil
}

func (e *Encoder) find(v state.View, w *routeWriter, name metasrv.TableName) (*encodedRoute, error) {
	if id, ok := e.cache.tableID(v, name); ok {
		return e.get(v, w, id)
	}
	if id, value, ok := catalog.NamedTable(v, name); ok {
		if r, err := e.get(v, w, id); err == nil {
			e.cache.putName(v, name, id, value)
			return r, nil
		}
	}
	table, err := catalog.FindTable(v, name) // returns the most specific error
	if err != nil {
		return nil, err
	}
	return e.get(v, w, metasrv.TableID(table.Id))
}

func (e *Encoder) get(v state.View, w *routeWriter, id metasrv.TableID) (*encodedRoute, error) {
	if r := e.cache.route(v, id); r != nil {
		return r, nil
	}
	table, route := catalog.TableValue(v, id), routeValue(v, id)
	if catalog.StateIn(table) != metasrvpb.TableState_TABLE_STATE_PUBLIC || route == nil {
		_, err := Get(v, id)
		return nil, err // the specific error
	}
	r, err := w.encode(table, StoredRoute{Table: id, Value: route})
	if err != nil {
		return nil, err
	}
	e.cache.putRoute(v, id, r)
	return r, nil
}

// peer returns the node's encoded entry for RouteResponse.peers.
func (e *Encoder) peer(v state.View, id metasrv.NodeID) []byte {
	if p := e.cache.peer(v, id, e.nodes.Value); p != nil {
		return p
	}
	peer := &metasrvpb.Peer{Id: uint64(id)}
	value := e.nodes.Value(v, id)
	if value != nil {
		peer.Addr = e.nodes.Address(value)
	}
	b := protowire.AppendTag(nil, peersField, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(proto.Size(peer)))
	b = append(b, state.Encode(peer)...)
	e.cache.putPeer(v, id, value, b)
	return b
}
