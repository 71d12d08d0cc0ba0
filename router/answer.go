package router

import (
	"context"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
)

// answer collects the routes of one response. The routes share its list of peers.
type answer struct {
	routes []*encodedRoute
	nodes  dictionary
	// named has the tables of the current list in the request, to skip duplicates. It is nil if the
	// list has only one table.
	named map[metasrv.TableID]struct{}
	// bytes is the approximate size of the routes. reserve returns an error if the size is too
	// large.
	bytes   int
	reserve func(size int) error
}

const (
	// expectedTables limits the memory that is reserved for the tables in a request, before they
	// are known to exist.
	expectedTables = 1024
	// ctxPeriod is the number of tables between two checks of the context.
	ctxPeriod = 256
)

// expect begins a list of the request with the given number of tables.
func (a *answer) expect(tables int) {
	a.routes = slices.Grow(a.routes, min(tables, expectedTables))
	a.named = nil
	if tables > 1 {
		a.named = make(map[metasrv.TableID]struct{}, min(tables, expectedTables))
	}
}

// take adds the route for entry i of the current list, unless an earlier entry named the same
// table.
func (a *answer) take(ctx context.Context, i int, r *encodedRoute) error {
	if i%ctxPeriod == ctxPeriod-1 && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if a.named != nil {
		if _, twice := a.named[r.id]; twice {
			return nil
		}
		a.named[r.id] = struct{}{}
	}
	if err := a.reserve(a.bytes + r.room()); err != nil {
		return err
	}
	a.add(r)
	return nil
}

func (a *answer) add(r *encodedRoute) {
	a.routes = append(a.routes, r)
	a.bytes += r.room()
	for _, id := range r.nodes {
		a.nodes.index(id)
	}
}

// size returns the approximate size of the answer in bytes.
func (a *answer) size() int { return a.bytes + 48*len(a.nodes.ids) }

// room returns the approximate size of the route in an answer, where the indexes of nodes may be
// longer.
func (r *encodedRoute) room() int { return len(r.bytes) + len(r.bytes)/8 + 16 }

// appendRoute appends the field table_routes for one table.
func (a *answer) appendRoute(b []byte, r *encodedRoute) []byte {
	b = protowire.AppendTag(b, tableRoutesField, protowire.BytesType)
	if a.numberedAlike(r) {
		return protowire.AppendBytes(b, r.bytes)
	}
	// The new indexes may have other lengths, so the total length is known only at the end.
	const room = 5
	start := len(b)
	b = append(b, make([]byte, room)...)
	b = a.appendRegions(b, r)
	length := len(b) - start - room
	n := protowire.SizeVarint(uint64(length))
	copy(b[start+n:], b[start+room:])
	protowire.AppendVarint(b[start:start], uint64(length))
	return b[:start+n+length]
}

// numberedAlike reports whether the nodes of a route have the same indexes in the answer as in the
// route.
func (a *answer) numberedAlike(r *encodedRoute) bool {
	for i, id := range r.nodes {
		if a.nodes.index(id) != uint64(i) {
			return false
		}
	}
	return true
}

// appendRegions appends a TableRoute with the indexes of the answer. It ignores decoding errors,
// because encodeRoute has written all bytes that it reads.
func (a *answer) appendRegions(b []byte, r *encodedRoute) []byte {
	for rest := r.bytes; len(rest) > 0; {
		number, kind, n := protowire.ConsumeTag(rest)
		if number != regionRoutesField {
			m := n + protowire.ConsumeFieldValue(number, kind, rest[n:])
			b, rest = append(b, rest[:m]...), rest[m:]
			continue
		}
		region, m := protowire.ConsumeBytes(rest[n:])
		b = append(b, rest[:n]...)
		b = a.appendRegion(b, r, region)
		rest = rest[n+m:]
	}
	return b
}

// appendRegion appends a RegionRoute and its length.
func (a *answer) appendRegion(b []byte, r *encodedRoute, region []byte) []byte {
	// The parts before and after the fields with indexes are copied unchanged.
	_, _, n := protowire.ConsumeTag(region)
	head := n + protowire.ConsumeFieldValue(1, protowire.BytesType, region[n:])
	tail, leader, followers := head, uint64(0), []byte(nil)
	for tail < len(region) {
		number, kind, n := protowire.ConsumeTag(region[tail:])
		if number >= firstFieldBehindPeer {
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
		leader = a.nodes.index(r.nodes[leader])
	}
	var room [64]byte
	packed := room[:0]
	for len(followers) > 0 {
		i, n := protowire.ConsumeVarint(followers)
		packed = protowire.AppendVarint(packed, a.nodes.index(r.nodes[i]))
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

// dictionary numbers the nodes of an answer in the order of their first use.
type dictionary struct {
	ids []metasrv.NodeID
	// byID is used if there are more than manyNodes nodes.
	byID map[metasrv.NodeID]uint64
}

const manyNodes = 32

func (d *dictionary) index(id metasrv.NodeID) uint64 {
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
	if d.byID == nil && len(d.ids) > manyNodes {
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
