package heartbeat

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
)

// Thresholds for computing expected digests in a batch. A node that re-registers is normally
// compared table by table. If many nodes restart at once, a single scan of the state is cheaper.

const (
	// digestBatchMinNodes is the minimum number of nodes awaiting a full comparison that triggers a
	// batch.
	digestBatchMinNodes = 16
	// digestBatchMinReplicas is the number of replicas that a node needs to count towards
	// digestBatchMinNodes.
	digestBatchMinReplicas = 64
)

// needsExpectedDigest reports whether the node awaits a full comparison, has no expected digest,
// and has at least digestBatchMinReplicas replicas. ns.mu is held.
func (ns *nodeState) needsExpectedDigest() bool {
	return ns.compareAll && ns.expected == nil && len(ns.reports) >= digestBatchMinReplicas
}

// batchComputeDigests computes the expected replica digests of many nodes in one scan of the state.
// It does nothing unless the node of s and enough other nodes need a digest. It must be called
// after catchUp.
func (d *Dispatcher) batchComputeDigests(ctx context.Context, s *stream, slots *Slots) error {
	if !d.shouldBatchDigests(s.node) {
		return nil
	}
	if err := slots.Acquire(ctx); err != nil {
		return err
	}
	defer slots.Release()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.shouldBatchDigests(s.node) { // a concurrent batch has already covered this node
		return nil
	}
	// Clear the dirty sets before taking the view, so that the view includes every change whose
	// mark was cleared.
	marked := d.takeDirtyTables()
	view := d.viewer.View()
	expected, base, err := d.computeExpectedDigests(d.rules, view)
	if err == nil {
		d.baseViews = append(d.baseViews, base)
	}
	for ns, prev := range marked {
		ns.applyBatchedDigest(expected, base, prev)
	}
	return err
}

// shouldBatchDigests reports whether at least digestBatchMinNodes nodes, including node, need an
// expected digest.
func (d *Dispatcher) shouldBatchDigests(node *nodeState) bool {
	node.mu.Lock()
	unexpected := node.needsExpectedDigest()
	node.mu.Unlock()
	if !unexpected {
		return false
	}
	n := 0
	for _, ns := range d.nodes.all {
		ns.mu.Lock()
		if ns.needsExpectedDigest() {
			n++
		}
		ns.mu.Unlock()
		if n >= digestBatchMinNodes {
			return true
		}
	}
	return false
}

// dirtyTablesByNode maps each node in a batch to its saved set of dirty tables.
type dirtyTablesByNode map[*nodeState]nodeDirtyTables

type nodeDirtyTables struct {
	id    metasrv.NodeID
	dirty map[metasrv.TableID]struct{}
}

// takeDirtyTables clears and returns the dirty tables of each node that needs an expected digest.
func (d *Dispatcher) takeDirtyTables() dirtyTablesByNode {
	taken := dirtyTablesByNode{}
	for id, ns := range d.nodes.all {
		ns.mu.Lock()
		if ns.needsExpectedDigest() {
			taken[ns] = nodeDirtyTables{id, ns.dirty}
			ns.dirty = nil
		}
		ns.mu.Unlock()
	}
	return taken
}

// applyBatchedDigest stores the expected digest that batchComputeDigests computed for the node. If
// the computation failed or is not needed any more, it restores the dirty tables saved in prev.
func (ns *nodeState) applyBatchedDigest(expected map[metasrv.NodeID]*expectedDigest, b *expiringView, prev nodeDirtyTables) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if b == nil || !ns.needsExpectedDigest() {
		for table := range prev.dirty {
			ns.addDirtyTables(table)
		}
		return
	}
	e := expected[prev.id]
	if e == nil {
		e = &expectedDigest{base: b} // no replicas are assigned to the node
	}
	ns.setExpectedDigest(e)
}

// expireBaseViews releases the base views whose deadline has passed. d.mu is held.
func (d *Dispatcher) expireBaseViews(now time.Time) {
	kept := d.baseViews[:0]
	for _, b := range d.baseViews {
		if !b.expire(now) {
			kept = append(kept, b)
		}
	}
	clear(d.baseViews[len(kept):])
	d.baseViews = kept
}
