package heartbeat

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
)

// After a node has registered again, its tables are compared one by one, which reads the route of
// each table. If many nodes register at once, for example after a restart of all nodes, one pass
// over the state costs less.

const (
	// minBatchNodes is the number of waiting nodes from which one pass is used.
	minBatchNodes = 16
	// minBatchReplicas is the number of replicas that a node needs to count towards minBatchNodes.
	minBatchReplicas = 64
)

// needsExpectation reports whether all tables of a node must be compared, without an expectation,
// and the node has many replicas. ns.mu is held.
func (ns *nodeState) needsExpectation() bool {
	return ns.compareAll && ns.expected == nil && len(ns.reports) >= minBatchReplicas
}

// batchExpectations computes all missing expectations in one pass, if the stream's node and many
// others lack one. It must be called after catchUp.
func (d *Dispatcher) batchExpectations(ctx context.Context, s *stream, slots *Slots) error {
	if !d.shouldBatch(s.node) {
		return nil
	}
	if err := slots.Acquire(ctx); err != nil {
		return err
	}
	defer slots.Release()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.shouldBatch(s.node) { // the pass for another node has included this one
		return nil
	}
	// The view has all changes that were marked before, so their marks can be removed. Later
	// changes may be missing in the view, and stay marked.
	marked := d.takeMarked()
	view := d.viewer.View()
	expected, base, err := d.expectations(d.rules, view)
	if err == nil {
		d.bases = append(d.bases, base)
	}
	for ns, was := range marked {
		ns.finishBatch(expected, base, was)
	}
	return err
}

// shouldBatch reports whether a node needs an expectation, and enough other nodes need one too.
func (d *Dispatcher) shouldBatch(node *nodeState) bool {
	node.mu.Lock()
	unexpected := node.needsExpectation()
	node.mu.Unlock()
	if !unexpected {
		return false
	}
	n := 0
	for _, ns := range d.nodes.all {
		ns.mu.Lock()
		if ns.needsExpectation() {
			n++
		}
		ns.mu.Unlock()
		if n >= minBatchNodes {
			return true
		}
	}
	return false
}

// markedNodes has the nodes that need expectations, with the table marks that were taken from them.
type markedNodes map[*nodeState]markedNode

type markedNode struct {
	id    metasrv.NodeID
	dirty map[metasrv.TableID]struct{}
}

// takeMarked removes and returns the table marks of the nodes that need expectations.
func (d *Dispatcher) takeMarked() markedNodes {
	taken := markedNodes{}
	for id, ns := range d.nodes.all {
		ns.mu.Lock()
		if ns.needsExpectation() {
			taken[ns] = markedNode{id, ns.dirty}
			ns.dirty = nil
		}
		ns.mu.Unlock()
	}
	return taken
}

// finishBatch sets the node's expected digest. If the batch failed, or if the node was compared
// meanwhile, it marks the node's tables dirty again.
func (ns *nodeState) finishBatch(expected map[metasrv.NodeID]*expectation, b *baseView, was markedNode) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if b == nil || !ns.needsExpectation() {
		for table := range was.dirty {
			ns.addDirty(table)
		}
		return
	}
	e := expected[was.id]
	if e == nil {
		e = &expectation{base: b} // the state places no replicas on it
	}
	ns.expect(e)
}

// expire releases the states from which expectations were computed some time ago. d.mu is held.
func (d *Dispatcher) expire(now time.Time) {
	kept := d.bases[:0]
	for _, b := range d.bases {
		if !b.expire(now) {
			kept = append(kept, b)
		}
	}
	clear(d.bases[len(kept):])
	d.bases = kept
}
