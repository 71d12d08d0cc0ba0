package logstore

import (
	"math"
	"sync"

	"github.com/hashicorp/raft"
)

// DefaultCacheBytes is the default size of a Cache. It should cover the unapplied entries and the
// entries that slightly lagging followers need. The limit is in bytes, because entries range from a
// hundred bytes to megabytes.
const DefaultCacheBytes = 16 << 20

// Cache keeps the latest entries of a log in memory, so that raft does not read from the disk what
// it has just written.
type Cache struct {
	raft.LogStore
	limit int

	mu sync.RWMutex
	// recent[head:] holds the cached entries, with consecutive indexes, oldest first.
	recent []raft.Log
	head   int
	bytes  int
}

// NewCache returns an empty Cache in front of log. limit is its capacity in bytes.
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
	cached := c.entryAt(index)
	if cached == nil {
		return false
	}
	*log = *cached
	return true
}

// entryAt returns the cached entry with the given index, or nil.
func (c *Cache) entryAt(index uint64) *raft.Log {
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
			c.clearLocked()
		}
		// Store a copy. The pointer refers into a raft future, so keeping it would prevent the
		// future and its results from being garbage collected.
		c.recent = append(c.recent, *log)
		c.bytes += entryMemoryBytes(log)
	}
	c.trim()
	return nil
}

// trim evicts the oldest entries while the cache exceeds its limit. It compacts the slice only once
// more than half of it is unused.
func (c *Cache) trim() {
	for c.bytes > c.limit && c.head < len(c.recent) {
		c.bytes -= entryMemoryBytes(&c.recent[c.head])
		c.recent[c.head] = raft.Log{}
		c.head++
	}
	if c.head > len(c.recent)/2 {
		n := copy(c.recent, c.recent[c.head:])
		clear(c.recent[n:])
		c.recent, c.head = c.recent[:n], 0
	}
}

// DeleteRange deletes the entries from first to last, which must be a prefix or a suffix of the
// log.
func (c *Cache) DeleteRange(first, last uint64) error {
	c.clearIfOverlaps(first, last)
	return c.LogStore.DeleteRange(first, last)
}

// clearIfOverlaps empties the whole cache if it overlaps [first, last]. That is rare, because log
// compaction usually deletes entries that are already evicted.
func (c *Cache) clearIfOverlaps(first, last uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if kept := c.recent[c.head:]; len(kept) > 0 && first <= kept[len(kept)-1].Index && last >= kept[0].Index {
		c.clearLocked()
	}
}

// Clear empties the cache.
func (c *Cache) Clear() { c.clearIfOverlaps(0, math.MaxUint64) }

// Size returns the number of entries in memory, and their size.
func (c *Cache) Size() (entries, bytes int) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return len(c.recent) - c.head, c.bytes
}

func (c *Cache) clearLocked() { c.recent, c.head, c.bytes = nil, 0, 0 }

// IsMonotonic implements raft.MonotonicLogStore.
func (c *Cache) IsMonotonic() bool {
	log, ok := c.LogStore.(raft.MonotonicLogStore)
	return ok && log.IsMonotonic()
}

// entryMemoryBytes estimates the memory size of a log entry.
func entryMemoryBytes(log *raft.Log) int { return cap(log.Data) + cap(log.Extensions) + 128 }
