package monitor

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// folder is a data folder that a node has had.
type folder struct {
	node       metasrv.NodeID
	generation uint64
}

// lastReplicaCache keeps each result of Index.LastCompleteReplica for riskScanPauseFactor times as
// long as its scan has taken. So frequent status requests share a small part of one processor.
type lastReplicaCache struct {
	mu      sync.Mutex
	results map[folder]lastReplica
}

type lastReplica struct {
	region    metasrv.RegionID
	expiresAt time.Time
}

// find returns a region whose only complete replica is in f, or 0.
func (c *lastReplicaCache) find(ctx context.Context, index *observed.Index, f folder) (metasrv.RegionID, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	began := time.Now()
	maps.DeleteFunc(c.results, func(_ folder, r lastReplica) bool { return !began.Before(r.expiresAt) })
	if r, found := c.results[f]; found {
		return r.region, nil
	}
	region, err := index.LastCompleteReplica(ctx, f.node, f.generation)
	if err != nil {
		return 0, err
	}
	if c.results == nil {
		c.results = map[folder]lastReplica{}
	}
	c.results[f] = lastReplica{region: region, expiresAt: time.Now().Add(riskScanPauseFactor * time.Since(began))}
	return region, nil
}
