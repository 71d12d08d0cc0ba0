package heartbeat

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// stopList has the datanodes whose current process has announced an orderly stop.
type stopList struct {
	mu sync.Mutex
	// allowed is true for the nodes that have nothing more to hand over.
	allowed map[metasrv.NodeID]bool
}

// record notes whether the latest heartbeat of a node has announced a stop.
func (l *stopList) record(node metasrv.NodeID, stopping bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.allowed == nil {
		l.allowed = map[metasrv.NodeID]bool{}
	}
	if !stopping {
		delete(l.allowed, node)
	} else if !l.allowed[node] {
		l.allowed[node] = false
	}
}

func (l *stopList) mustWait(node metasrv.NodeID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	allowed, stopping := l.allowed[node]
	return stopping && !allowed
}

// StoppingNodes returns the datanodes that have announced an orderly stop, until they fail or
// restart. The value is true after AllowStop.
func (t *Tracker) StoppingNodes(now time.Time) map[metasrv.NodeID]bool {
	t.stops.mu.Lock()
	defer t.stops.mu.Unlock()
	maps.DeleteFunc(t.stops.allowed, func(node metasrv.NodeID, _ bool) bool { return t.HasFailed(node, now) })
	return maps.Clone(t.stops.allowed)
}

// IsStopping reports whether node is one of the StoppingNodes.
func (t *Tracker) IsStopping(node metasrv.NodeID) bool {
	t.stops.mu.Lock()
	defer t.stops.mu.Unlock()
	_, stopping := t.stops.allowed[node]
	return stopping
}

// AllowStop tells a stopping datanode that it has nothing more to hand over.
func (t *Tracker) AllowStop(node metasrv.NodeID) {
	t.stops.mu.Lock()
	defer t.stops.mu.Unlock()
	if _, stopping := t.stops.allowed[node]; stopping {
		t.stops.allowed[node] = true
	}
}

// withoutStoppingFollowers returns the in-sync set that c asks for, without the followers on the
// given nodes. They would block writes as soon as their processes end.
func (t *Tracker) withoutStoppingFollowers(c *metasrvpb.InSyncChange, stopping map[metasrv.NodeID]bool) []uint64 {
	return slices.DeleteFunc(slices.Clone(c.GetInSyncReplicaIds()), func(id uint64) bool {
		for node := range stopping {
			if _, has := t.Region(node, metasrv.RegionID(c.GetRegionId()), metasrv.ReplicaID(id)); has {
				return id != c.GetReplicaId()
			}
		}
		return false
	})
}
