package router

import (
	"context"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
)

// routeResponse collects the routes for one RouteResponse, and the peer list that they share.
type routeResponse struct {
	routes []*encodedRoute
	nodes  peerIndex
	// seenTables deduplicates the request's current list of table names or ids. It is nil if that
	// list has only one entry.
	seenTables map[metasrv.TableID]struct{}
	// bytes is the approximate size of the routes. reserve returns an error if the size is too
	// large.
	bytes   int
	reserve func(size int) error
}

const (
	// maxPreallocatedTables caps the preallocation for a response, because a request may list many
	// tables that don't exist.
	maxPreallocatedTables = 1024
	// ctxCheckInterval is the number of tables between two checks of the context.
	ctxCheckInterval = 256
)

// beginTableList resets the duplicate detection for the request's next list of table names or ids.
// tables is the length of that list.
func (resp *routeResponse) beginTableList(tables int) {
	resp.routes = slices.Grow(resp.routes, min(tables, maxPreallocatedTables))
	resp.seenTables = nil
	if tables > 1 {
		resp.seenTables = make(map[metasrv.TableID]struct{}, min(tables, maxPreallocatedTables))
	}
}

// addOnce adds r to the response, unless the same table was added since the last beginTableList
// call. i is the table's index in the request, and paces the checks of ctx.
func (resp *routeResponse) addOnce(ctx context.Context, i int, r *encodedRoute) error {
	if i%ctxCheckInterval == ctxCheckInterval-1 && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if resp.seenTables != nil {
		if _, twice := resp.seenTables[r.id]; twice {
			return resp.reserve(resp.bytes)
		}
		resp.seenTables[r.id] = struct{}{}
	}
	if err := resp.reserve(resp.bytes + r.responseSize()); err != nil {
		return err
	}
	resp.add(r)
	return nil
}

func (resp *routeResponse) add(r *encodedRoute) {
	resp.routes = append(resp.routes, r)
	resp.bytes += r.responseSize()
	if len(resp.routes) == 1 {
		resp.nodes.ids = make([]metasrv.NodeID, 0, len(r.nodes))
	}
	for _, id := range r.nodes {
		resp.nodes.index(id)
	}
}

// size returns the approximate size of the response in bytes.
func (resp *routeResponse) size() int { return resp.bytes + 48*len(resp.nodes.ids) }

// responseSize estimates the size of r within a response, with headroom for renumbered peer
// indexes.
func (r *encodedRoute) responseSize() int { return len(r.bytes) + len(r.bytes)/8 + 16 }

// appendRoute appends r to b as an entry of RouteResponse.table_routes.
func (resp *routeResponse) appendRoute(b []byte, r *encodedRoute) []byte {
	b = protowire.AppendTag(b, tableRoutesField, protowire.BytesType)
	if resp.hasSamePeerIndexes(r) {
		return protowire.AppendBytes(b, r.bytes)
	}
	// Reserve space for the length prefix and fill it in afterwards, because renumbering the peer
	// indexes can change the size.
	const maxLengthBytes = 5
	start := len(b)
	b = append(b, make([]byte, maxLengthBytes)...)
	b = resp.appendRegions(b, r)
	length := len(b) - start - maxLengthBytes
	n := protowire.SizeVarint(uint64(length))
	copy(b[start+n:], b[start+maxLengthBytes:])
	protowire.AppendVarint(b[start:start], uint64(length))
	return b[:start+n+length]
}

// hasSamePeerIndexes reports whether r's peer indexes match the response's peer list, so that r can
// be copied verbatim.
func (resp *routeResponse) hasSamePeerIndexes(r *encodedRoute) bool {
	for i, id := range r.nodes {
		if resp.nodes.index(id) != uint64(i) {
			return false
		}
	}
	return true
}

// appendRegions appends r's TableRoute to b, with peer indexes renumbered for this response. It
// skips error checks, because routeWriter produced the input.
func (resp *routeResponse) appendRegions(b []byte, r *encodedRoute) []byte {
	for rest := r.bytes; len(rest) > 0; {
		number, kind, n := protowire.ConsumeTag(rest)
		if number != regionRoutesField {
			m := n + protowire.ConsumeFieldValue(number, kind, rest[n:])
			b, rest = append(b, rest[:m]...), rest[m:]
			continue
		}
		region, m := protowire.ConsumeBytes(rest[n:])
		b = append(b, rest[:n]...)
		b = resp.appendRegion(b, r, region)
		rest = rest[n+m:]
	}
	return b
}

// appendRegion appends a length-prefixed RegionRoute to b, with its peer indexes renumbered.
func (resp *routeResponse) appendRegion(b []byte, r *encodedRoute, region []byte) []byte {
	// Locate the peer index fields. The bytes before and after them are copied unchanged.
	_, _, n := protowire.ConsumeTag(region)
	head := n + protowire.ConsumeFieldValue(1, protowire.BytesType, region[n:])
	tail, leader, followers := head, uint64(0), []byte(nil)
	for tail < len(region) {
		number, kind, n := protowire.ConsumeTag(region[tail:])
		if number >= firstFieldAfterPeers {
			break
		}
		if number == leaderPeerField {
			leader, _ = protowire.ConsumeVarint(region[tail+n:])
		} else {
			followers, _ = protowire.ConsumeBytes(region[tail+n:])
		}
		tail += n + protowire.ConsumeFieldValue(number, kind, region[tail+n:])
	}
	if leader != NoLeader {
		leader = resp.nodes.index(r.nodes[leader])
	}
	var buffer [64]byte
	packed := buffer[:0]
	for len(followers) > 0 {
		i, n := protowire.ConsumeVarint(followers)
		packed = protowire.AppendVarint(packed, resp.nodes.index(r.nodes[i]))
		followers = followers[n:]
	}
	length := head + len(region) - tail
	if leader != 0 {
		length += 1 + protowire.SizeVarint(leader)
	}
	if len(packed) > 0 {
		length += 1 + protowire.SizeBytes(len(packed))
	}
	b = protowire.AppendVarint(b, uint64(length))
	b = append(b, region[:head]...)
	if leader != 0 {
		b = protowire.AppendTag(b, leaderPeerField, protowire.VarintType)
		b = protowire.AppendVarint(b, leader)
	}
	if len(packed) > 0 {
		b = protowire.AppendTag(b, followerPeersField, protowire.BytesType)
		b = protowire.AppendBytes(b, packed)
	}
	return append(b, region[tail:]...)
}

// peerIndex numbers the nodes of a response in the order of their first use.
type peerIndex struct {
	ids []metasrv.NodeID
	// byID is used if there are more than maxLinearSearch nodes.
	byID map[metasrv.NodeID]uint64
}

const maxLinearSearch = 32

func (d *peerIndex) index(id metasrv.NodeID) uint64 {
	if d.byID != nil {
		if i, ok := d.byID[id]; ok {
			return i
		}
	} else {
		for i, have := range d.ids {
			if have == id {
				return uint64(i)
			}
		}
	}
	i := uint64(len(d.ids))
	d.ids = append(d.ids, id)
	if d.byID == nil && len(d.ids) > maxLinearSearch {
		d.byID = make(map[metasrv.NodeID]uint64, 2*len(d.ids))
		for i, id := range d.ids {
			d.byID[id] = uint64(i)
		}
	}
	if d.byID != nil {
		d.byID[id] = i
	}
	return i
}
