package heartbeat

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ReportLookup returns the current report of a replica, and whether there is one.
type ReportLookup func(metasrv.NodeID, metasrv.RegionID, metasrv.ReplicaID) (RegionReport, bool)

// EvidenceRules are Rules under which a replaced replica is dropped only while datanodes report its
// rows elsewhere (rule 30). The state can't prove that, because disks may have been rolled back.
type EvidenceRules interface {
	// NeedsEvidence reports whether the rows of a table are still wanted.
	NeedsEvidence(v state.View, table metasrv.TableID) bool
	// MissingEvidence gets at least one replaced replica, all of the same table. For each, it
	// returns a region that should have its rows but is not reported with them, or 0.
	MissingEvidence(v state.View, replaced []RegionReport, reported ReportLookup) ([]metasrv.RegionID, error)
}

// LastCopy describes a replaced replica that is kept. Region is 0 for none.
type LastCopy struct {
	Region metasrv.RegionID
	// Successor is a region that should have its rows. It is Region itself after a move.
	Successor metasrv.RegionID
	// Since is when the drop began to wait.
	Since time.Time
	// Report is the report of the replica.
	Report RegionReport
}

// heldDrops are the drops of one table on one node that need evidence. The slices are immutable.
type heldDrops struct {
	replicas     []RegionReport
	instructions [][]byte
	// lastCopy is the result of the check at checkedAt.
	lastCopy  LastCopy
	checkedAt time.Time
	// isNew is true until these drops are checked.
	isNew bool
}

// A kept replica is checked again after a tenth of the time that it has waited, and at least every
// five seconds.
const (
	evidenceBackoffDivisor = 10
	maxEvidenceBackoff     = 5 * time.Second
)

func (h *heldDrops) isDue(now time.Time) bool {
	backoff := min(now.Sub(h.lastCopy.Since)/evidenceBackoffDivisor, maxEvidenceBackoff)
	return h.isNew || h.lastCopy.Region == 0 || now.Sub(h.checkedAt) >= backoff
}

// holdDrops moves the drops among instructions to ns.heldDrops, and returns the other
// instructions. ns.mu is held.
func (ns *nodeState) holdDrops(table metasrv.TableID, replicas regionReports, instructions []*metasrvpb.Instruction) []*metasrvpb.Instruction {
	held := &heldDrops{isNew: true}
	if before := ns.heldDrops[table]; before != nil {
		held.lastCopy, held.checkedAt = before.lastCopy, before.checkedAt
	}
	for _, i := range instructions {
		drop := i.GetDropRegion()
		if at, found := replicas.search(metasrv.RegionID(drop.GetRegionId()), metasrv.ReplicaID(drop.GetReplicaId())); found {
			held.replicas, held.instructions = append(held.replicas, ns.unsavedPart(replicas[at], drop)), append(held.instructions, state.Encode(i))
		}
	}
	if ns.heldDrops == nil {
		ns.heldDrops = map[metasrv.TableID]*heldDrops{}
	}
	ns.heldDrops[table] = held
	return slices.DeleteFunc(instructions, func(i *metasrvpb.Instruction) bool {
		replaces := metasrv.RegionID(i.GetAddLearner().GetConfig().GetRegionId()) // it would delete a damaged replica
		return isDrop(i) || len(regionReports(held.replicas).forRegion(replaces)) > 0
	})
}

// unsavedPart returns r without the entries that the node saves before it executes drop. They need
// no evidence. ns.mu is held.
func (ns *nodeState) unsavedPart(r RegionReport, drop *metasrvpb.DropRegion) RegionReport {
	if _, unreadable := ns.unlisted.search(r.Region, r.Replica); unreadable || !ns.load.stat.GetSavesRollbacks() {
		return r
	}
	for _, fork := range drop.GetForks() {
		if fork.LogEpoch <= r.LogEpoch && r.LogEpoch < fork.LeaderEpoch {
			r.LogSequence = min(r.LogSequence, fork.LogSequence)
		}
	}
	return r
}

func isDrop(i *metasrvpb.Instruction) bool { return i.GetDropRegion() != nil }

// releaseDrops adds the held drops of ns for which there is evidence to out, for at most
// maxCompareTime. It reads the reports of other nodes, so no node's mutex may be held.
func (t *Tracker) releaseDrops(ns *nodeState, rules EvidenceRules, viewer state.Viewer, out *reconcileResult) error {
	now := time.Now()
	ns.mu.Lock()
	due, listedAt := maps.Clone(ns.heldDrops), ns.inventory.listedAt
	maps.DeleteFunc(due, func(_ metasrv.TableID, h *heldDrops) bool { return !h.isDue(now) })
	ns.mu.Unlock()
	if len(due) == 0 || listedAt.IsZero() {
		return nil
	}
	// Nodes that were rolled back together return one by one. Their earlier reports don't count.
	view, reported := viewer.View(), t.reportsSince(slices.MaxFunc([]time.Time{listedAt, now.Add(-t.cfg.lease())}, time.Time.Compare))
	for table, held := range due {
		if time.Since(now) >= maxCompareTime || len(out.instructions) >= maxInstructions {
			break
		}
		if !rules.NeedsEvidence(view, table) { // the change feed tells only the nodes in the route
			ns.mu.Lock()
			ns.markTableDirty(table)
			ns.mu.Unlock()
			continue
		}
		missing, err := rules.MissingEvidence(view, held.replicas, reported)
		if err != nil {
			return err
		}
		ns.mu.Lock()
		held.release(missing, now, out)
		ns.mu.Unlock()
	}
	return nil
}

// release records the result of MissingEvidence. The node's mutex is held.
func (h *heldDrops) release(missing []metasrv.RegionID, now time.Time, out *reconcileResult) {
	since, isNew := cmp.Or(h.lastCopy.Since, now), h.isNew
	h.lastCopy, h.checkedAt, h.isNew = LastCopy{}, now, false
	for i, successor := range missing {
		if successor != 0 {
			h.lastCopy = LastCopy{Region: h.replicas[i].Region, Successor: successor, Since: since, Report: h.replicas[i]}
		} else if len(out.instructions) < maxInstructions {
			if out.instructions = append(out.instructions, h.instructions[i]); isNew {
				out.newInstructions, out.changed = append(out.newInstructions, h.instructions[i]), true
			}
		}
	}
}

// reportsSince returns a lookup in the compared reports of the nodes that have confirmed them since
// the given time. It leaves out replicas whose logs have shrunk.
func (t *Tracker) reportsSince(since time.Time) ReportLookup {
	return func(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) (RegionReport, bool) {
		ns := t.reports.nodes.get(node)
		if ns == nil {
			return RegionReport{}, false
		}
		ns.mu.Lock()
		defer ns.mu.Unlock()
		at, found := ns.reports.search(region, replica)
		if !found || ns.inventory.listedAt.IsZero() || ns.arrivals.lastValidBeat.Before(since) {
			return RegionReport{}, false
		}
		d := ns.differences[region.Table()]
		return ns.reports[at], d == nil || !slices.ContainsFunc(d.absent, func(a absentReplica) bool { return a.Replica == replica && a.SetBack })
	}
}

// LastCopy returns the replaced replica that node has kept the longest, for lack of evidence. It
// skips tables that were dropped in v, of which a silent node doesn't learn.
func (t *Tracker) LastCopy(v state.View, rules EvidenceRules, node metasrv.NodeID) (oldest LastCopy) {
	ns := t.reports.nodes.get(node)
	if ns == nil {
		return oldest
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	for table, held := range ns.heldDrops {
		c := held.lastCopy
		older := oldest.Region == 0 || cmp.Or(c.Since.Compare(oldest.Since), cmp.Compare(c.Region, oldest.Region)) < 0
		// A node that ends right after a move may have missed the evidence by one heartbeat.
		lasts := held.checkedAt.Sub(c.Since) >= t.cfg.lease()
		if c.Region != 0 && older && lasts && rules.NeedsEvidence(v, table) {
			oldest = c
		}
	}
	return oldest
}

// HasRollbackFolders reports whether a node's last report had rollback folders. Like a LastCopy,
// they may have the only copy of acknowledged rows.
func (t *Tracker) HasRollbackFolders(node metasrv.NodeID) bool {
	ns := t.reports.nodes.get(node)
	if ns == nil {
		return false
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return ns.load.stat.GetRollbacks() > 0
}
