package router

import (
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// cache stores the results of an Encoder in two generations. An entry that is used moves to the
// young generation. When the young generation is full, it becomes the old one, and the previous old
// generation is dropped.
type cache struct {
	limit int

	mu         sync.RWMutex
	young, old cacheGeneration
	peers      map[metasrv.NodeID]*encodedPeer
}

type cacheGeneration struct {
	routes map[metasrv.TableID]*encodedRoute
	names  map[metasrv.TableName]*nameEntry
	bytes  int
}

// nameEntry is a cache entry that maps a table name to its id.
type nameEntry struct {
	value   []byte
	id      metasrv.TableID
	checked lastValidatedRevision
}

// encodedPeer is a cache entry that holds a node's encoded Peer message.
type encodedPeer struct {
	value   []byte
	bytes   []byte
	checked lastValidatedRevision
}

// Approximate overhead of each cached entry, in bytes.
const (
	routeOverhead = 300
	nameOverhead  = 200
)

// maxCachedPeers bounds the cache of encoded nodes. It is a safety limit, far above any real
// cluster size.
const maxCachedPeers = 100_000

// lastValidatedRevision records the state revision at which a cache entry was last validated, so
// that reads at the same revision skip the validation. It stores revision+1, so the zero value
// means never.
type lastValidatedRevision struct{ revision atomic.Uint64 }

func (c *lastValidatedRevision) isValidAt(v state.View) bool {
	return c.revision.Load() == v.Revision()+1
}
func (c *lastValidatedRevision) set(v state.View) { c.revision.Store(v.Revision() + 1) }

// sameSlice reports whether a and b have the same address and length. Stored values are immutable,
// so this implies equal content.
func sameSlice(a, b []byte) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }

// route returns the table's cached route, or nil if it is missing or doesn't match v.
func (c *cache) route(v state.View, id metasrv.TableID) *encodedRoute {
	c.mu.RLock()
	r, young := c.young.routes[id], true
	if r == nil {
		r, young = c.old.routes[id], false
	}
	c.mu.RUnlock()
	if r == nil {
		return nil
	}
	if !r.checked.isValidAt(v) {
		if !sameSlice(r.table, catalog.TableValue(v, id)) || !sameSlice(r.route, routeValue(v, id)) {
			return nil
		}
		r.checked.set(v)
	}
	if !young {
		c.putRoute(v, id, r)
	}
	return r
}

func (c *cache) putRoute(v state.View, id metasrv.TableID, r *encodedRoute) {
	r.checked.set(v)
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.writableGeneration()
	if was := g.routes[id]; was != nil {
		g.bytes -= was.size()
	}
	g.routes[id] = r
	g.bytes += r.size()
}

// size returns the approximate memory of the cached route. The stored records are not included,
// because they belong to the state.
func (r *encodedRoute) size() int { return routeOverhead + len(r.bytes) + 8*len(r.nodes) }

// tableID returns the cached table id for name. It returns false if the entry is missing or doesn't
// match v.
func (c *cache) tableID(v state.View, name metasrv.TableName) (metasrv.TableID, bool) {
	c.mu.RLock()
	n, young := c.young.names[name], true
	if n == nil {
		n, young = c.old.names[name], false
	}
	c.mu.RUnlock()
	if n == nil {
		return 0, false
	}
	if !n.checked.isValidAt(v) {
		if !sameSlice(n.value, catalog.NameValue(v, name)) {
			return 0, false
		}
		n.checked.set(v)
	}
	if !young {
		c.putName(v, name, n.id, n.value)
	}
	return n.id, true
}

func (c *cache) putName(v state.View, name metasrv.TableName, id metasrv.TableID, value []byte) {
	n := &nameEntry{value: value, id: id}
	n.checked.set(v)
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.writableGeneration()
	if g.names[name] == nil {
		g.bytes += nameOverhead + len(name.Catalog) + len(name.Schema) + len(name.Table)
	}
	g.names[name] = n
}

// writableGeneration returns the young generation of the cache, after rotating the generations if
// it is full.
func (c *cache) writableGeneration() *cacheGeneration {
	if c.young.bytes >= c.limit/2 {
		c.old = c.young
		c.young = cacheGeneration{}
	}
	if c.young.routes == nil {
		c.young.routes = make(map[metasrv.TableID]*encodedRoute)
		c.young.names = make(map[metasrv.TableName]*nameEntry)
	}
	return &c.young
}

func (c *cache) peer(v state.View, id metasrv.NodeID, value func(state.View, metasrv.NodeID) []byte) []byte {
	c.mu.RLock()
	p := c.peers[id]
	c.mu.RUnlock()
	if p == nil {
		return nil
	}
	if !p.checked.isValidAt(v) {
		if !sameSlice(p.value, value(v, id)) {
			return nil
		}
		p.checked.set(v)
	}
	return p.bytes
}

func (c *cache) putPeer(v state.View, id metasrv.NodeID, value, bytes []byte) {
	p := &encodedPeer{value: value, bytes: bytes}
	p.checked.set(v)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.peers == nil || len(c.peers) >= maxCachedPeers {
		c.peers = make(map[metasrv.NodeID]*encodedPeer)
	}
	c.peers[id] = p
}
