package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// comparisonState tracks how a node's reported replicas differ from the replicated state. The
// node's mutex guards it.
//
// Only dirty tables are compared. A table becomes dirty when the node's report of it changes, or
// when its stored record changes.
type comparisonState struct {
	// digest is the sum of the hashes of the node's reported replicas: see package digest.
	digest uint64
	// compareAll is true if all of the node's tables must be compared, not only the dirty ones. If
	// expected is not nil, a digest comparison is tried first.
	compareAll bool
	expected   *expectedDigest
	// assignedTables lists the tables that have replicas assigned to this node. It is set only
	// while compareAll is true.
	assignedTables []tableDigest
	// digestOnly is true if the node has sent the expected digest, but no list of replicas yet.
	digestOnly bool
	// dirty is the set of tables whose reports must be compared with the replicated state again.
	dirty map[metasrv.TableID]struct{}
	// recheck lists the tables to compare again on the next heartbeat, even if they don't change.
	recheck []metasrv.TableID
	// differences maps each table to the mismatch that its last comparison found.
	differences map[metasrv.TableID]*tableDiff
	// watermarks holds each replica's log position from before the node restarted, to detect a
	// rolled-back disk.
	watermarks replicaWatermarks
	// lastPromotion is when the node last completed a promotion to region leader.
	lastPromotion time.Time
	// schemaErrors says why replicas can't store a schema. schemaFailure is the first such replica.
	schemaErrors  map[metasrv.RegionID]string
	schemaFailure SchemaFailure
}

// maxCompareTime is the time slice for comparing one node's tables. The comparison then yields its
// worker slot, so that other nodes don't starve.
const maxCompareTime = 10 * time.Millisecond

// compareTables compares the node's dirty tables with the replicated state, for at most
// maxCompareTime. The remaining tables stay dirty.
func (ns *nodeState) compareTables(rules Rules, view state.View, reporter Reporter, arrived time.Time, out *reconcileResult) error {
	if ns.compareAll {
		ns.markOtherSchemasDirty()
		for table := range ns.heldDrops { // the node may report no replica of them any more
			ns.addDirtyTables(table)
		}
		for i := range ns.reports { // a digest doesn't show these
			if reporter.IsOpening(&ns.reports[i]) {
				ns.addDirtyTables(ns.reports[i].Region.Table())
			}
		}
		if !ns.compareByDigest(reporter, out) {
			ns.markAllTablesDirty()
		}
		ns.compareAll, ns.expected, ns.assignedTables = false, nil, nil
	}
	began := time.Now()
	for table := range ns.dirty {
		if out.unfinished = time.Since(began) >= maxCompareTime; out.unfinished {
			return nil
		}
		replicas := ns.reports.forTable(table)
		agreement, err := rules.Agree(view, reporter, table, replicas)
		if err == nil && len(ns.watermarks) > 0 {
			err = ns.detectLogRollbacks(rules, view, table, replicas, &agreement)
		}
		if err != nil {
			return err
		}
		ns.recordComparison(table, replicas, &agreement, arrived, out)
		delete(ns.dirty, table)
	}
	ns.dirty = nil // free the memory, because maps never shrink
	ns.updateSchemaFailure(arrived)
	ns.markRecheckTablesDirty()
	out.newInstructions = out.newInstructions[:min(len(out.newInstructions), maxInstructions)]
	return nil
}

// markTableDirty marks table as dirty, so that it is compared before the next lease is granted.
// ns.mu is held.
func (ns *nodeState) markTableDirty(table metasrv.TableID) {
	ns.addDirtyTables(table)
	ns.wakeStream()
}

// scheduleFullComparison schedules a table-by-table comparison of all the node's replicas with the
// replicated state. It is called when the node's registration changes. ns.mu is held.
func (ns *nodeState) scheduleFullComparison() {
	ns.compareAll, ns.expected, ns.group.changed = true, nil, true
	ns.wakeStream()
}

// setExpectedDigest stores e as the node's expected replica digest, and schedules a comparison of
// all its tables. e is nil if no replicas are assigned to the node. ns.mu is held.
func (ns *nodeState) setExpectedDigest(e *expectedDigest) {
	ns.compareAll, ns.expected, ns.assignedTables, ns.group.changed = true, e, nil, true
	if e != nil {
		ns.assignedTables = e.tables
		ns.addDirtyTables(e.inexactTables...)
	}
	ns.wakeStream()
}

func (ns *nodeState) addDirtyTables(tables ...metasrv.TableID) {
	if ns.dirty == nil && len(tables) > 0 {
		ns.dirty = make(map[metasrv.TableID]struct{})
	}
	for _, table := range tables {
		ns.dirty[table] = struct{}{}
	}
}

// wakeStream notifies the node's stream, without blocking, that a comparison is pending.
func (ns *nodeState) wakeStream() {
	if ns.stream != nil {
		ns.stream.signal()
	}
}

// markRecheckTablesDirty moves the tables in ns.recheck to the dirty set. ns.mu is held.
func (ns *nodeState) markRecheckTablesDirty() {
	ns.addDirtyTables(ns.recheck...)
	ns.recheck = nil
}

// markAllTablesDirty marks as dirty every table that the node reports or should report. ns.mu is
// held.
func (ns *nodeState) markAllTablesDirty() {
	for _, table := range ns.assignedTables {
		ns.addDirtyTables(table.id)
	}
	for _, r := range ns.reports {
		ns.addDirtyTables(r.Region.Table())
	}
	for table := range ns.differences {
		ns.addDirtyTables(table)
	}
}
