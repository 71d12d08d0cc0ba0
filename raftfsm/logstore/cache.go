package logstore

import (
	"math"
	"sync"

	"github.com/hashicorp/raft"
)

// DefaultCacheBytes is the default limit of a Cache. The cache should have the entries that
// slightly lagging followers need, and the entries that are about to be executed. The limit is in
// bytes, because the size of an entry varies from a hundred bytes to some megabytes.
const DefaultCacheBytes = 16 << 20

// Cache keeps the latest entries of a log in memory, so that raft does not read from the disk what
// it has just written.
type Cache struct {
	raft.LogStore
	limit int

	mu sync.RWMutex
	// recent has entries of consecutive indexes, oldest first. The entries before head are dropped.
	recent []raft.Log
	head   int
	bytes  int
}

// NewCache returns an empty cache for a log. limit is its size in bytes.
func NewCache(log raft.LogStore, limit int) *Cache {
	return &Cache{LogStore: log, limit: limit}
}

// GetLog returns an entry from memory, or else from the log.
func (c *Cache) GetLog(index uint64, log *raft.Log) error {
	if c.get(index, log) {
		return nil
	}
	return c.LogStore.GetLog(index, log)
}

func (c *Cache) get(index uint64, log *raft.Log) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	cached := c.at(index)
	if cached == nil {
		return false
	}
	*log = *cached
	return true
}

// at returns the entry with an index, or nil if it is not in memory.
func (c *Cache) at(index uint64) *raft.Log {
	kept := c.recent[c.head:]
	if len(kept) == 0 || index < kept[0].Index || index > kept[len(kept)-1].Index {
		return nil
	}
	return &kept[index-kept[0].Index]
}

// StoreLog appends an entry.
func (c *Cache) StoreLog(log *raft.Log) error { return c.StoreLogs([]*raft.Log{log}) }

// StoreLogs appends entries to the log, and then to the cache.
func (c *Cache) StoreLogs(logs []*raft.Log) error {
	if err := c.LogStore.StoreLogs(logs); err != nil {
		c.Clear()
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, log := range logs {
		if n := len(c.recent); n > 0 && c.recent[n-1].Index+1 != log.Index {
			c.drop()
		}
		// This is a copy, because raft's own entry is part of a future that also holds the results.
		c.recent = append(c.recent, *log)
		c.bytes += logBytes(log)
	}
	c.trim()
	return nil
}

// trim drops the oldest entries while the cache exceeds its limit. It rarely moves the others.
func (c *Cache) trim() {
	for c.bytes > c.limit && c.head < len(c.recent) {
		c.bytes -= logBytes(&c.recent[c.head])
		c.recent[c.head] = raft.Log{}
		c.head++
	}
	if c.head > len(c.recent)/2 {
		n := copy(c.recent, c.recent[c.head:])
		clear(c.recent[n:])
		c.recent, c.head = c.recent[:n], 0
	}
}

// DeleteRange drops entries at one end of the log.
func (c *Cache) DeleteRange(first, last uint64) error {
	c.forget(first, last)
	return c.LogStore.DeleteRange(first, last)
}

// forget empties the cache if it has an entry of the range. Entries that the checkpoint has are
// usually no longer in memory.
func (c *Cache) forget(first, last uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if kept := c.recent[c.head:]; len(kept) > 0 && first <= kept[len(kept)-1].Index && last >= kept[0].Index {
		c.drop()
	}
}

// Clear empties the cache.
func (c *Cache) Clear() { c.forget(0, math.MaxUint64) }

// Size returns the number of entries in memory, and their size.
func (c *Cache) Size() (entries, bytes int) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return len(c.recent) - c.head, c.bytes
}

func (c *Cache) drop() { c.recent, c.head, c.bytes = nil, 0, 0 }

// IsMonotonic implements raft.MonotonicLogStore.
func (c *Cache) IsMonotonic() bool {
	log, ok := c.LogStore.(raft.MonotonicLogStore)
	return ok && log.IsMonotonic()
}

// logBytes returns the memory that an entry takes.
func logBytes(log *raft.Log) int { return cap(log.Data) + cap(log.Extensions) + 128 }
