package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// comparison is the result of comparing a node's reports with the state. The node's mutex guards
// it.
//
// A table is compared again only after the node's report of it has changed, or its record in the
// state. Reports show the first kind of change, and the Dispatcher the second.
type comparison struct {
	// digest is the digest of reports.
	digest uint64
	// compareAll is true if all tables of the node must be compared, not only the dirty ones. If
	// expected is set, the whole report is first compared with it.
	compareAll bool
	expected   *expectation
	// placed lists the tables of which the node should report replicas. It is set only while
	// compareAll is true.
	placed []metasrv.TableID
	// digestOnly is true if the node has sent the expected digest, but no list of replicas yet.
	digestOnly bool
	// dirty has the tables that must be compared individually.
	dirty map[metasrv.TableID]struct{}
	// recheck lists tables that were compared and must be compared again with the next heartbeat.
	recheck []metasrv.TableID
	// differences has the differences that the last comparison found, by table.
	differences map[metasrv.TableID]*difference
	// watermarks has the ends of the replicas' logs, as earlier processes of the node reported
	// them.
	watermarks map[metasrv.ReplicaID]succession.Watermark
	// lastPromotion is when the node last began to lead a region that it was told to lead.
	lastPromotion time.Time
}

// maxCompareTime limits how long the comparison of one node holds a slot, so that other nodes don't
// starve.
const maxCompareTime = 10 * time.Millisecond

// compareTables compares the marked tables for at most maxCompareTime. Tables that it doesn't reach
// stay marked.
func (ns *nodeState) compareTables(rules Rules, view state.View, by Reporter, arrived time.Time, out *decision) error {
	if ns.compareAll {
		if !ns.matchExpectation(rules, by, out) {
			ns.dirtyAll()
		}
		ns.compareAll, ns.expected, ns.placed = false, nil, nil
	}
	began := time.Now()
	for table := range ns.dirty {
		if out.unfinished = time.Since(began) >= maxCompareTime; out.unfinished {
			return nil
		}
		replicas := ns.reports.table(table)
		agreement, err := rules.Agree(view, by, table, replicas)
		if err == nil && len(ns.watermarks) > 0 {
			err = ns.checkWatermarks(rules, view, table, replicas, &agreement)
		}
		if err != nil {
			return err
		}
		ns.recordComparison(table, replicas, &agreement, arrived, out)
		delete(ns.dirty, table)
	}
	ns.dirty = nil // a map never shrinks
	ns.markRechecks()
	out.newInstructions = out.newInstructions[:min(len(out.newInstructions), maxInstructions)]
	return nil
}

// markTable marks a table to be compared before the next lease. ns.mu is held.
func (ns *nodeState) markTable(table metasrv.TableID) {
	ns.addDirty(table)
	ns.wake()
}

// markAll marks all tables to be compared one by one, because the node's record changed. h.mu is
// held.
func (ns *nodeState) markAll() {
	ns.compareAll, ns.expected, ns.group.changed = true, nil, true
	ns.wake()
}

// expect marks all tables to be compared, first as a whole with e. If e is nil, the state places no
// replicas on the node. ns.mu is held.
func (ns *nodeState) expect(e *expectation) {
	ns.compareAll, ns.expected, ns.placed, ns.group.changed = true, e, nil, true
	if e != nil {
		ns.placed = e.tables
		ns.addDirty(e.inexact...)
	}
	ns.wake()
}

func (ns *nodeState) addDirty(tables ...metasrv.TableID) {
	if ns.dirty == nil && len(tables) > 0 {
		ns.dirty = make(map[metasrv.TableID]struct{})
	}
	for _, table := range tables {
		ns.dirty[table] = struct{}{}
	}
}

// wake tells the node's stream that there is something to compare.
func (ns *nodeState) wake() {
	if ns.stream == nil {
		return
	}
	select {
	case ns.stream.wake <- struct{}{}:
	default:
	}
}

// markRechecks marks the tables in recheck to be compared. ns.mu is held.
func (ns *nodeState) markRechecks() {
	ns.addDirty(ns.recheck...)
	ns.recheck = nil
}

// dirtyAll marks every table that the node reports or should report. ns.mu is held.
func (ns *nodeState) dirtyAll() {
	ns.addDirty(ns.placed...)
	for _, r := range ns.reports {
		ns.addDirty(r.Region.Table())
	}
	for table := range ns.differences {
		ns.addDirty(table)
	}
}
