package store

import (
	"encoding/binary"
	"hash/maphash"
	"sync"
	"sync/atomic"
)

// maxCachedChunks limits each of the two maps of a chunkCache to about 40 MB.
const maxCachedChunks = 400_000

// digest is a hash of 128 bits, with seeds that are secret and differ in each process. It keeps the
// entries of a chunkCache small. SHA-256 would take up to a tenth of the time of a write.
type digest [2]uint64

var digestSeeds = [...]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func digestOf(data []byte) digest {
	return digest{maphash.Bytes(digestSeeds[0], data), maphash.Bytes(digestSeeds[1], data)}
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
