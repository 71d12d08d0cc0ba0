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
	// renewFrom is the number of waiting nodes from which a pass is made.
	renewFrom = 16
	// renewLines is the number of replicas that a node must report to count as one of them.
	renewLines = 64
)

// unexpected reports whether all tables of a node must be compared, without an expectation, and the
// node has many replicas. h.mu is held.
func (h *heard) unexpected() bool {
	return h.everything && h.expected == nil && len(h.reports) >= renewLines
}

// renew computes expectations for all nodes that need them, if the stream's node is one of many. It
// must be called after reach.
func (d *Dispatcher) renew(ctx context.Context, s *stream, turns *Turns) error {
	if !d.manyUnexpected(s.node) {
		return nil
	}
	if err := turns.Take(ctx); err != nil {
		return err
	}
	defer turns.Give()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.manyUnexpected(s.node) { // the pass for another node has included this one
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
	for h, was := range marked {
		h.renew(expected, base, was)
	}
	return err
}

// manyUnexpected reports whether a node needs an expectation, and enough other nodes need one too.
func (d *Dispatcher) manyUnexpected(node *heard) bool {
	node.mu.Lock()
	unexpected := node.unexpected()
	node.mu.Unlock()
	if !unexpected {
		return false
	}
	n := 0
	for _, h := range d.nodes.all {
		h.mu.Lock()
		if h.unexpected() {
			n++
		}
		h.mu.Unlock()
		if n >= renewFrom {
			return true
		}
	}
	return false
}

// marked has the nodes that need expectations, with the table marks that were taken from them.
type marked map[*heard]markedNode

type markedNode struct {
	id    metasrv.NodeID
	dirty map[metasrv.TableID]struct{}
}

// takeMarked removes and returns the table marks of the nodes that need expectations.
func (d *Dispatcher) takeMarked() marked {
	taken := marked{}
	for id, h := range d.nodes.all {
		h.mu.Lock()
		if h.unexpected() {
			taken[h] = markedNode{id, h.dirty}
			h.dirty = nil
		}
		h.mu.Unlock()
	}
	return taken
}

// renew gives a node its expectation. If there is none, or if the node was compared meanwhile,
// renew restores the node's marks.
func (h *heard) renew(expected map[metasrv.NodeID]*expectation, b *base, was markedNode) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if b == nil || !h.unexpected() {
		for table := range was.dirty {
			h.addDirty(table)
		}
		return
	}
	e := expected[was.id]
	if e == nil {
		e = &expectation{base: b} // the state places no replicas on it
	}
	h.expect(e)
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
