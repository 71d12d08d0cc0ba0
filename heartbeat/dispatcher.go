package heartbeat

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/heartbeat/internal/reconcile"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Dispatcher follows the change feed, and marks each changed table as dirty on the nodes that host
// it. The nodes' reports of dirty tables are then compared again. At startup, and after missing
// changes, it marks all tables.
type Dispatcher struct {
	nodes   *nodes.Table
	records *registry.RecordCache
	rules   Rules
	viewer  state.Viewer
	feed    state.Feed
	drops   *dropQueue

	mu sync.Mutex
	// revision is the last revision processed. It is written only with mu held.
	revision    atomic.Uint64
	initialized bool
}

// NewDispatcher returns a Dispatcher for t. It is idle until Run is called or the first heartbeat
// arrives.
func NewDispatcher(t *Tracker, rules Rules, viewer state.Viewer, feed state.Feed) *Dispatcher {
	return &Dispatcher{nodes: t.nodes, records: t.records, rules: rules, viewer: viewer, feed: feed, drops: newDropQueue(t, rules)}
}

// Run follows the change feed until ctx is done, and then returns nil. While it runs, changes are
// pushed to nodes without waiting for their next heartbeat.
func (d *Dispatcher) Run(ctx context.Context) error {
	if err := d.ensureInitialized(); err != nil {
		return err
	}
	for {
		revisions, err := d.feed.Read(ctx, d.revision.Load()+1)
		if ctx.Err() != nil {
			return nil
		}
		d.mu.Lock()
		err = d.processRevisions(revisions, err)
		d.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

func (d *Dispatcher) ensureInitialized() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.initialized {
		return nil
	}
	return d.resyncAllNodes()
}

// catchUp waits until the dispatcher has processed all changes up to the revision of v.
func (d *Dispatcher) catchUp(ctx context.Context, v state.View) error {
	if d.revision.Load() >= v.Revision() && v.Revision() > 0 {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.initialized {
		if err := d.resyncAllNodes(); err != nil {
			return err
		}
	}
	for d.revision.Load() < v.Revision() {
		revisions, err := d.feed.Read(ctx, d.revision.Load()+1)
		if err := d.processRevisions(revisions, err); err != nil {
			return err
		}
	}
	return nil
}

// processRevisions marks the tables changed by revisions as dirty. err is the error from Feed.Read.
// d.mu is held.
func (d *Dispatcher) processRevisions(revisions []state.Revision, err error) error {
	if errors.Is(err, metasrv.ErrCompacted) {
		return d.resyncAllNodes()
	}
	if err != nil {
		return err
	}
	current := sync.OnceValue(d.viewer.View)
	for i := range revisions {
		if revisions[i].Number <= d.revision.Load() {
			continue
		}
		if err := d.markAffectedNodesDirty(current, revisions[i].Changes); err != nil {
			return fmt.Errorf("revision %d: %w", revisions[i].Number, err)
		}
		d.revision.Store(revisions[i].Number)
	}
	return nil
}

// markAffectedNodesDirty flags the nodes, groups and tables affected by one revision's changes as
// dirty.
func (d *Dispatcher) markAffectedNodesDirty(current func() state.View, changes []state.Change) error {
	for i := range changes {
		if strings.HasPrefix(changes[i].Key, GroupPrefix) {
			if err := d.notifyGroupMembers(&changes[i]); err != nil {
				return err
			}
		}
		id, ok := strings.CutPrefix(changes[i].Key, NodePrefix)
		if !ok {
			continue
		}
		node, err := strconv.ParseUint(id, 16, 64)
		if err != nil {
			return fmt.Errorf("key %s has no node id", changes[i].Key)
		}
		d.nodes.Update(metasrv.NodeID(node), (*nodes.State).ScheduleFullComparison)
	}
	return d.rules.Concerns(current, changes, func(table metasrv.TableID, hosts []metasrv.NodeID) {
		for _, node := range hosts {
			d.nodes.Update(node, func(ns *nodes.State) { ns.MarkTableDirty(table) })
		}
	})
}

// notifyGroupMembers notifies all current and former members of the group that c modifies.
func (d *Dispatcher) notifyGroupMembers(c *state.Change) error {
	for _, value := range [][]byte{c.Prev, c.Value} {
		g, err := registry.DecodeGroup(c.Key, value)
		if err != nil {
			return err
		}
		for _, m := range g.Members {
			d.nodes.Update(metasrv.NodeID(m.NodeId), (*nodes.State).MarkGroupChanged)
		}
	}
	return nil
}

// resyncAllNodes recomputes the expected digests, and schedules a full comparison for every node.
// d.mu is held.
func (d *Dispatcher) resyncAllNodes() error {
	view := d.viewer.View()
	expected, err := reconcile.ComputeExpectedDigests(d.rules, d.records, view)
	if err != nil {
		return err
	}
	for node := range expected {
		d.nodes.GetOrAdd(node)
	}
	d.setExpectedDigests(expected)
	d.revision.Store(view.Revision())
	d.initialized = true
	return nil
}

// setExpectedDigests sets each known node's expected digest, and schedules a full comparison of its
// tables.
func (d *Dispatcher) setExpectedDigests(expected map[metasrv.NodeID]*reconcile.ExpectedDigest) {
	for node, ns := range d.nodes.AllLocked {
		ns.SetExpectedDigest(expected[node])
	}
}
