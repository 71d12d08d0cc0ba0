package reconcile

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// maxStoredWatermarks limits the watermarks of one node, so that they fit into one command.
const maxStoredWatermarks = 50_000

// diskHistory is the state by which a node's watermarks are stored and loaded. The node's mutex
// guards it.
type diskHistory struct {
	restored restoredStorage
	// loadedFor is the last process for which the stored watermarks were loaded.
	loadedFor metasrv.Incarnation
	// checkedAt is when the watermarks were last compared with the stored ones. It is zero if
	// that is urgent. For example, a disk can only be rolled back while its node is away.
	checkedAt time.Time
}

// RecordDisk records what a heartbeat says about the node's disk.
func (c *Node) RecordDisk(req *metasrvpb.HeartbeatRequest, process metasrv.Incarnation) {
	if c.disk.restored.record(req, process) {
		c.disk.checkedAt = time.Time{}
	}
}

// AddMissing adds the stored watermarks of the replicas that m lacks.
func (m ReplicaWatermarks) AddMissing(stored *storagepb.WatermarksRecord) {
	for _, w := range stored.Replicas {
		if _, known := m[metasrv.ReplicaID(w.ReplicaId)]; !known {
			m[metasrv.ReplicaID(w.ReplicaId)] = registry.DecodeWatermark(w)
		}
	}
}

// WatermarksRecord returns the record that is to replace stored, and the number of replicas that
// it has examined.
func (c *Node) WatermarksRecord(stored *storagepb.WatermarksRecord, process metasrv.Incarnation) (*storagepb.WatermarksRecord, int) {
	next := &storagepb.WatermarksRecord{Group: stored.Group, Incarnation: stored.Incarnation}
	next.RestoredStorage = cmp.Or(stored.RestoredStorage, c.disk.restored.compared)
	if w := c.group.ReachedWatermark(); w != nil {
		next.Group = registry.EncodeWatermark(0, *w)
	} else if c.group.Reported && c.group.Epoch != 0 {
		next.Group = nil
	}
	reached := c.ReachedWatermarks()
	reached.AddMissing(stored)
	c.forgetWatermarks(reached)
	if len(c.watermarks) > 0 || c.group.Watermark != nil {
		next.Incarnation = 0
	} else if c.disk.loadedFor == process {
		next.Incarnation = uint64(process)
	}
	ids := slices.Sorted(maps.Keys(reached))
	for _, id := range ids[max(0, len(ids)-maxStoredWatermarks):] {
		next.Replicas = append(next.Replicas, registry.EncodeWatermark(id, reached[id]))
	}
	c.disk.checkedAt = time.Now()
	return next, max(1, len(ids), len(c.reported.Replicas))
}

// forgetWatermarks removes the replicas that the node neither has nor should have, from reached
// and from c.watermarks. Only a finished comparison shows which they are.
func (c *Node) forgetWatermarks(reached ReplicaWatermarks) {
	if c.ListedAt.IsZero() || c.compareAll {
		return
	}
	for table := range c.dirty {
		if c.differences[table] == nil { // otherwise it may be dirty after each heartbeat
			return
		}
	}
	wanted := make(map[metasrv.ReplicaID]bool, len(c.reported.Replicas))
	for _, r := range c.reported.Replicas {
		_, pending := c.watermarks[r.Replica]
		wanted[r.Replica] = pending || r.LeaderEpoch == 0 || r.LogSequence > 0 // a new leader may empty a log
	}
	for _, d := range c.differences {
		for _, a := range d.absent {
			wanted[a.Replica] = true
		}
	}
	for id := range reached {
		if !wanted[id] {
			delete(reached, id)
			delete(c.watermarks, id)
		}
	}
}

// LoadWatermarks loads the stored watermarks once for each process, unless that process has reached
// them.
func (c *Node) LoadWatermarks(viewer state.Viewer, id metasrv.NodeID, process metasrv.Incarnation) error {
	if c.disk.loadedFor >= process {
		return nil
	}
	view := viewer.View()
	c.disk.restored.beginProcess(view)
	if registry.WatermarksIncarnation(view, id) != uint64(process) {
		stored, err := registry.ReadWatermarks(view, id)
		if err != nil {
			return err
		}
		if c.watermarks.AddMissing(stored); c.group.Watermark == nil && stored.Group != nil {
			c.group.Watermark = new(registry.DecodeWatermark(stored.Group))
		}
	}
	c.disk.loadedFor, c.disk.checkedAt = process, time.Time{}
	return nil
}

// StoreWatermarksSoon puts the node first in the order in which watermarks are stored.
func (c *Node) StoreWatermarksSoon() { c.disk.checkedAt = time.Time{} }

// WatermarksCheckedAt returns when the watermarks were last compared with the stored ones. It
// returns false if they were never loaded.
func (c *Node) WatermarksCheckedAt() (time.Time, bool) {
	return c.disk.checkedAt, c.disk.loadedFor != 0
}
