package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// accord is the result of comparing a node's reports with the state. The node's mutex guards it.
//
// A table is compared again only after the node's report of it has changed, or its record in the
// state. Reports show the first kind of change, and the Dispatcher the second.
type accord struct {
	// digest is the digest of reports.
	digest uint64
	// everything says that all tables of the node must be compared, not only the dirty ones. If
	// expected is set, the whole report is first compared with it.
	everything bool
	expected   *expectation
	// placed lists the tables of which the node should report replicas. It is set only while
	// everything is.
	placed []metasrv.TableID
	// presumed says that the node has sent the expected digest, but no list of replicas yet.
	presumed bool
	// dirty has the tables that must be compared by themselves.
	dirty map[metasrv.TableID]struct{}
	// later lists tables that were compared and must be compared again with the next heartbeat.
	later []metasrv.TableID
	// differences has the differences that the last comparison found, by table.
	differences map[metasrv.TableID]*difference
	// past has the ends of the replicas' logs, as earlier processes of the node reported them.
	past map[metasrv.ReplicaID]succession.Watermark
	// promoted is when the node last began to lead a region that it was told to lead.
	promoted time.Time
}

// compareTime limits how long the tables of one node are compared in one turn, so that other nodes
// don't wait for longer.
const compareTime = 10 * time.Millisecond

// compareTables compares the marked tables for at most compareTime. Tables that it doesn't reach
// stay marked.
func (h *heard) compareTables(rules Rules, view state.View, by Reporter, arrived time.Time, out *decision) error {
	if h.everything {
		if !h.settle(rules, by, out) {
			h.dirtyAll()
		}
		h.everything, h.expected, h.placed = false, nil, nil
	}
	began := time.Now()
	for table := range h.dirty {
		if out.unfinished = time.Since(began) >= compareTime; out.unfinished {
			return nil
		}
		lines := h.reports.table(table)
		agreement, err := rules.Agree(view, by, table, lines)
		if err == nil && len(h.past) > 0 {
			err = h.compareWithPast(rules, view, table, lines, &agreement)
		}
		if err != nil {
			return err
		}
		h.record(table, lines, &agreement, arrived, out)
		delete(h.dirty, table)
	}
	h.dirty = nil // a map never shrinks
	h.markLater()
	out.news = out.news[:min(len(out.news), maxInstructions)]
	return nil
}

// markTable marks a table to be compared before the next lease. h.mu is held.
func (h *heard) markTable(table metasrv.TableID) {
	h.addDirty(table)
	h.wake()
}

// markAll marks all tables to be compared one by one, because the node's record changed. h.mu is
// held.
func (h *heard) markAll() {
	h.everything, h.expected, h.group.news = true, nil, true
	h.wake()
}

// expect marks all tables to be compared, first as a whole with e. If e is nil, the state places no
// replicas on the node. h.mu is held.
func (h *heard) expect(e *expectation) {
	h.everything, h.expected, h.placed, h.group.news = true, e, nil, true
	if e != nil {
		h.placed = e.tables
		h.addDirty(e.inexact...)
	}
	h.wake()
}

func (h *heard) addDirty(tables ...metasrv.TableID) {
	if h.dirty == nil && len(tables) > 0 {
		h.dirty = make(map[metasrv.TableID]struct{})
	}
	for _, table := range tables {
		h.dirty[table] = struct{}{}
	}
}

// wake tells the node's stream that there is something to compare.
func (h *heard) wake() {
	if h.stream == nil {
		return
	}
	select {
	case h.stream.wake <- struct{}{}:
	default:
	}
}

// markLater marks the tables in later to be compared. h.mu is held.
func (h *heard) markLater() {
	h.addDirty(h.later...)
	h.later = nil
}

// dirtyAll marks every table that the node reports or should report. h.mu is held.
func (h *heard) dirtyAll() {
	h.addDirty(h.placed...)
	for _, r := range h.reports {
		h.addDirty(r.Region.Table())
	}
	for table := range h.differences {
		h.addDirty(table)
	}
}
