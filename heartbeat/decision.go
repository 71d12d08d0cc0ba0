package heartbeat

import (
	"bytes"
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

// maxInstructions is the highest number of instructions in one response. Later responses have the
// rest.
const maxInstructions = 1024

// decision is the content of a response to a heartbeat.
type decision struct {
	// granted is true if the node gets a lease, of the length lease. It covers all regions that the
	// node reports as led, except ungranted.
	granted   bool
	lease     time.Duration
	ungranted []*metasrvpb.ReplicaRef
	// digestOnly is true if the lease is based on the digest alone, because the node has not listed
	// its replicas yet. wantsFullReport asks the node for that list.
	digestOnly, wantsFullReport bool
	// payload has the instructions that are not done yet, up to maxInstructions. newInstructions
	// has the instructions that are new in this decision.
	payload, newInstructions [][]byte
	// changed is true if this response differs from the previous one.
	changed bool
	// gone lists the dropped replicas whose removal must be confirmed.
	gone []*storagepb.DroppedReplica
	// unfinished is true if the time was too short to compare all tables.
	unfinished bool
}

// decide compares the tables that have changed on either side, and grants a lease. It holds the
// node's mutex all the time.
//
// The dispatcher must have reached a barrier that began after the request arrived. It may have
// marked more tables since. So decide reads the member's own state, which has all changes that are
// marked.
//
// For the first call, before has only the length of the lease. If maxCompareTime isn't enough,
// decide grants nothing and sets unfinished. The caller then passes the returned decision to the
// next call, which also compares the tables that were marked in between.
func (rc *reconciler) decide(s *stream, rules Rules, viewer state.Viewer, barrierView state.View, b beat, before decision) (decision, error) {
	ns := s.node
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if err := ns.checkStream(s); err != nil {
		return decision{}, err
	}
	view := viewer.View()
	if barrierView.Revision() > view.Revision() {
		view = barrierView
	}
	record, err := rc.records.get(view, s.id)
	if err != nil {
		return decision{}, err
	}
	if current := metasrv.Incarnation(record.Incarnation); current > s.incarnation {
		return decision{}, errStale(s.id, s.incarnation, current)
	}
	by := Reporter{Node: s.id, StorageGeneration: record.StorageGeneration, KeepsLeases: keepsLeases(record)}
	out := before
	out.lease = rc.cfg.capLease(out.lease)
	if !out.unfinished {
		ns.markRechecks() // the comparison for an earlier heartbeat may have stopped halfway
	}
	out.unfinished = false
	ns.digestOnly = ns.matchesDigest(by, b)
	if b.digestOnly {
		if out.granted = ns.digestOnly; out.granted {
			out.digestOnly = true
			ns.resetAbsences() // the digest says that the node has all its replicas
			rc.counters.Presumed.Add(1)
			out.wantsFullReport = rc.fullReports.allow(b.arrived, ns.expected.count)
			rc.grant(ns, b, out.lease)
		}
		return out, nil
	}
	if err := ns.compareTables(rules, view, by, b.arrived, &out); err != nil {
		return decision{}, err
	}
	if out.unfinished {
		return out, nil
	}
	out.payload = ns.pendingInstructions()
	if b.complete && ns.inventory.listedAt.IsZero() {
		ns.inventory.listedAt = b.arrived
	}
	if by.KeepsLeases && b.digestMatches {
		out.granted = true
		rc.counters.Grants.Add(1)
		out.ungranted = rc.grant(ns, b, out.lease)
	}
	return out, nil
}

// pendingInstructions returns at most maxInstructions of the instructions that are not done. If
// there are more, the choice varies, because Go iterates over maps in random order.
func (ns *nodeState) pendingInstructions() [][]byte {
	var payload [][]byte
	for _, d := range ns.differences {
		payload = append(payload, d.payload...)
		if len(payload) >= maxInstructions {
			payload = payload[:maxInstructions]
			break
		}
	}
	slices.SortFunc(payload, bytes.Compare)
	return payload
}
