package store

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"
	"sync/atomic"
)

// maxCachedChunks limits each of the two maps of a chunkCache to about 40 MB.
const maxCachedChunks = 400_000

// digest is a collision-resistant hash. It keeps the entries of a chunkCache small.
type digest [16]byte

func digestOf(data []byte) digest {
	sum := sha256.Sum256(data)
	return digest(sum[:])
}

// chunkCache has the chunk that each series was last written to, for all replicas of a store.
type chunkCache struct {
	// generations counts the values of Replica.cacheGeneration.
	generations atomic.Uint64

	mu sync.Mutex
	// recent replaces older when it is full.
	recent, older map[digest]chunk
}

func (c *chunkCache) get(series digest) (found chunk, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if found, ok = c.recent[series]; !ok {
		found, ok = c.older[series]
	}
	return found, ok
}

func (c *chunkCache) put(series digest, latest chunk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.recent == nil || len(c.recent) >= maxCachedChunks {
		c.recent, c.older = map[digest]chunk{}, c.recent
	}
	c.recent[series] = latest
}

func (c *chunkCache) remove(series digest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.recent, series)
	delete(c.older, series)
}

// cacheKey identifies the series with the given values of chunkKey. The caller holds writeLock.
func (r *Replica) cacheKey(series []any) digest {
	key := packed(binary.AppendUvarint(make([]byte, 0, 256), r.cacheGeneration))
	for _, v := range series {
		key = key.with(1, v)
	}
	return digestOf(key)
}

// invalidateChunks makes the replica's entries in the cache unreachable.
func (r *Replica) invalidateChunks() { r.cacheGeneration = r.store.chunks.generations.Add(1) }
