package heartbeat

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// reconciler compares a node's reports with the replicated state, and grants the node's lease.
type reconciler struct {
	cfg      *termConfig
	records  *recordCache
	counters *Counters

	fullReports fullReportLimiter
}

// maxInstructions is the maximum number of instructions per heartbeat response. The rest are sent
// in later responses.
const maxInstructions = 1024

// reconcileResult holds the lease and the instructions to send in a heartbeat response.
type reconcileResult struct {
	// granted is true if the node gets a lease, and lease is its duration. It covers all regions
	// that the node reports leading, except those in ungranted.
	granted   bool
	lease     time.Duration
	ungranted []*metasrvpb.ReplicaRef
	// digestOnly is true if the lease is based on the digest alone, because the node has not listed
	// its replicas yet. wantsFullReport asks the node for that list.
	digestOnly, wantsFullReport bool
	// instructions holds the encoded pending instructions, up to maxInstructions. newInstructions
	// holds only the instructions that are new since the previous comparison.
	instructions, newInstructions [][]byte
	// changed is true if this response differs from the previous one.
	changed bool
	// droppedReplicas lists the replicas that the node has finished dropping. Their removal must
	// still be committed through raft.
	droppedReplicas []*storagepb.DroppedReplica
	// unfinished is true if the time slice expired before all tables were compared.
	unfinished bool
}

// decide compares the node's dirty tables with the replicated state, and grants a lease. It holds
// the node's mutex throughout.
//
// barrierView must come from a read barrier that began after the heartbeat arrived, and the
// dispatcher must have caught up to it. The dispatcher may also have marked tables dirty for later
// changes, so the member's current state is used if it is newer.
//
// If maxCompareTime expires, the result is marked unfinished and grants nothing. To continue, call
// again and pass that result in the last argument. On the first call, pass a result with only the
// lease duration set.
func (rc *reconciler) decide(s *stream, rules Rules, viewer state.Viewer, barrierView state.View, b heartbeatSummary, before reconcileResult) (reconcileResult, error) {
	ns := s.node
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if err := ns.checkStreamIsCurrent(s); err != nil {
		return reconcileResult{}, err
	}
	view := viewer.View()
	if barrierView.Revision() > view.Revision() {
		view = barrierView
	}
	record, err := rc.records.get(view, s.id)
	if err != nil {
		return reconcileResult{}, err
	}
	if current := metasrv.Incarnation(record.Incarnation); current > s.incarnation {
		return reconcileResult{}, errStaleIncarnation(s.id, s.incarnation, current)
	}
	reporter := Reporter{
		Node: s.id, StorageGeneration: record.StorageGeneration, KeepsLeases: usesRegionLeases(record),
		SharedStore: metasrv.StoreID(record.Info.GetSharedStoreId()),
	}
	out := before
	out.lease = rc.cfg.capLease(out.lease)
	out.unfinished = false
	ns.digestOnly = ns.matchesDigest(reporter, b)
	if b.digestOnly {
		if out.granted = ns.digestOnly; out.granted {
			out.digestOnly = true
			ns.resetAbsenceTimers() // the digest says that the node has all its replicas
			rc.counters.Presumed.Add(1)
			out.wantsFullReport = rc.fullReports.allow(b.arrived, ns.expected.count*rc.cfg.slowdown())
			rc.grantLease(ns, b, out.lease)
		}
		return out, nil
	}
	if err := ns.compareTables(rules, view, reporter, b.arrived, &out); err != nil {
		return reconcileResult{}, err
	}
	if out.unfinished {
		return out, nil
	}
	out.instructions = ns.pendingInstructions()
	if b.hasAllReplicas && ns.inventory.listedAt.IsZero() {
		ns.inventory.listedAt, ns.disk.checkedAt = b.arrived, time.Time{}
	}
	if reporter.KeepsLeases && b.digestMatches {
		out.granted = true
		rc.counters.Grants.Add(1)
		out.ungranted = rc.grantLease(ns, b, out.lease)
	}
	return out, nil
}

// pendingInstructions returns the node's outstanding instructions. If there are more than
// maxInstructions, it returns a random subset.
func (ns *nodeState) pendingInstructions() [][]byte {
	var payload [][]byte
	for _, d := range ns.differences {
		first := 0
		if len(d.instructions) > maxInstructions { // a request may wait for any of them
			first = rand.IntN(len(d.instructions))
		}
		payload = append(payload, d.instructions[first:]...)
		payload = append(payload, d.instructions[:first]...)
		if len(payload) >= maxInstructions {
			payload = payload[:maxInstructions]
			break
		}
	}
	slices.SortFunc(payload, bytes.Compare)
	return payload
}
