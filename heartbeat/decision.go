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

// maxInstructions is the highest number of instructions in one answer. Later answers have the rest.
const maxInstructions = 1024

// decision is the content of an answer to a heartbeat.
type decision struct {
	// granted says that the node gets a lease, of the length lease. It covers all regions that the
	// node reports as led, except ungranted.
	granted   bool
	lease     time.Duration
	ungranted []*metasrvpb.ReplicaRef
	// presumed says that the lease rests on the digest alone, because the node has not listed its
	// replicas yet. full asks the node for that list.
	presumed, full bool
	// payload has the instructions that are not done yet, up to maxInstructions. news has the
	// instructions that are new in this decision.
	payload, news [][]byte
	// changed says that this answer differs from the previous one.
	changed bool
	// gone lists the dropped replicas whose removal must be confirmed.
	gone []*storagepb.DroppedReplica
	// unfinished says that the time was too short to compare all tables.
	unfinished bool
}

// decide compares the tables that have changed on either side, and grants a lease. It holds the
// node's mutex all the time.
//
// The dispatcher must have reached a barrier that began after the request arrived. It may have
// marked more tables since. So decide reads the member's own state, which has all changes that are
// marked.
//
// For the first call, before has only the length of the lease. If compareTime isn't enough, decide
// grants nothing and sets unfinished. The caller then passes the returned decision to the next
// call, which also compares the tables that were marked in between.
func (rc *reconciler) decide(s *stream, rules Rules, viewer state.Viewer, behind state.View, b beat, before decision) (decision, error) {
	h := s.node
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.counts(s); err != nil {
		return decision{}, err
	}
	view := viewer.View()
	if behind.Revision() > view.Revision() {
		view = behind
	}
	record, err := rc.records.one(view, s.id)
	if err != nil {
		return decision{}, err
	}
	if present := metasrv.Incarnation(record.Incarnation); present > s.incarnation {
		return decision{}, errStale(s.id, s.incarnation, present)
	}
	by := Reporter{Node: s.id, StorageGeneration: record.StorageGeneration, KeepsLeases: keepsLeases(record)}
	out := before
	out.lease = rc.cfg.bounded(out.lease)
	if !out.unfinished {
		h.markLater() // the comparison for an earlier heartbeat may have stopped halfway
	}
	out.unfinished = false
	h.presumed = h.presumes(by, b)
	if b.unlisted {
		if out.granted = h.presumed; out.granted {
			out.presumed = true
			h.forgetAbsences() // the digest says that the node has all its replicas
			rc.counters.Presumed.Add(1)
			out.full = rc.fullReports.mayAsk(b.arrived, h.expected.count)
			rc.grant(h, b, out.lease)
		}
		return out, nil
	}
	if err := h.compareTables(rules, view, by, b.arrived, &out); err != nil {
		return decision{}, err
	}
	if out.unfinished {
		return out, nil
	}
	out.payload = h.payload()
	if b.complete && h.inventory.listed.IsZero() {
		h.inventory.listed = b.arrived
	}
	if by.KeepsLeases && b.agreed {
		out.granted = true
		rc.counters.Grants.Add(1)
		out.ungranted = rc.grant(h, b, out.lease)
	}
	return out, nil
}

// payload returns at most maxInstructions of the instructions that are not done. If there are more,
// the choice varies, because Go iterates over maps in random order.
func (h *heard) payload() [][]byte {
	var payload [][]byte
	for _, d := range h.differences {
		payload = append(payload, d.payload...)
		if len(payload) >= maxInstructions {
			payload = payload[:maxInstructions]
			break
		}
	}
	slices.SortFunc(payload, bytes.Compare)
	return payload
}
