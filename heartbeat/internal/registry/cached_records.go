package registry

import (
	"bytes"
	"sync"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// RecordCache caches the decoded records of all nodes, because they seldom change.
type RecordCache struct {
	mu      sync.Mutex
	entries map[string]cachedRecord
}

type cachedRecord struct {
	value  []byte
	record *storagepb.NodeRecord
}

// All returns the records of all nodes in a view, sorted by id.
func (c *RecordCache) All(v state.View) ([]*storagepb.NodeRecord, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	records := make([]*storagepb.NodeRecord, 0, len(c.entries))
	for key, value := range v.Ascend(NodePrefix, NodeKeyRangeEnd) {
		record, err := c.decode(key, value)
		if err != nil {
			return nil, err
		}
		records = append(records, record)
	}
	return records, nil
}

// Get returns the record of one node, or ErrNodeNotFound.
func (c *RecordCache) Get(v state.View, id metasrv.NodeID) (*storagepb.NodeRecord, error) {
	key := NodeKey(id)
	value, ok := v.Get(key)
	if !ok {
		return nil, metasrv.ErrNodeNotFound.With("node %d is not registered", id)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.decode(key, value)
}

// Drop evicts key from the cache.
func (c *RecordCache) Drop(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.entries, key)
}

// decode returns the NodeRecord encoded in value, from the cache if value is unchanged. c.mu is
// held.
func (c *RecordCache) decode(key string, value []byte) (*storagepb.NodeRecord, error) {
	if cached, ok := c.entries[key]; ok && bytes.Equal(cached.value, value) {
		return cached.record, nil
	}
	record, err := DecodeNode(key, value)
	if err != nil {
		return nil, err
	}
	if c.entries == nil {
		c.entries = map[string]cachedRecord{}
	}
	c.entries[key] = cachedRecord{value: value, record: record}
	return record, nil
}
