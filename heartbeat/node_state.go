package heartbeat

import (
	"sync"
	"time"

	"github.com/metasrv/metasrv"
)

// heard is what the metasrv leader knows about one node in this term. One mutex guards all of it,
// so that comparing a report and granting a lease are one atomic step.
type heard struct {
	mu sync.Mutex

	// dropped is true after the node was removed from the nodeTable. No stream may connect then.
	dropped     bool
	incarnation metasrv.Incarnation
	frontend    bool    // it serves no region
	stream      *stream // the last one opened, nil if it was closed

	reports reports
	// found is the index of the last report that Region returned.
	found     int
	anomalies Anomalies

	arrivals  arrivalTimes
	load      nodeLoad
	failures  nodeFailures
	group     groupSide
	inventory inventory
	grants    grants
	// withheld has the regions that get no lease.
	withheld map[metasrv.RegionID]withheld

	accord
}

// forgetReports removes the reports of the node's previous process, and marks their tables to be
// compared. h.mu is held.
func (h *heard) forgetReports() {
	for _, r := range h.reports {
		h.addDirty(r.Region.Table())
	}
	h.forgetAbsences() // they count from the first heartbeat of the new process
	h.remember()
	h.inventory = inventory{inherited: h.inventory.inherited}
	h.failures.inability.refused = time.Time{}
	h.reports, h.digest, h.everything, h.presumed, h.failures.refusals = nil, 0, true, false, nil
}

// forgetAbsences makes all absences begin with the next comparison. h.mu is held.
func (h *heard) forgetAbsences() {
	for _, d := range h.differences {
		for i := range d.absent {
			d.absent[i].since = time.Time{}
		}
	}
}

// counts returns nil if a stream is the present one of its node, and otherwise ErrStreamReplaced or
// ErrStaleIncarnation. h.mu is held.
func (h *heard) counts(s *stream) error {
	switch {
	case s.incarnation < h.incarnation:
		return errStale(s.id, s.incarnation, h.incarnation)
	case h.stream != s:
		return metasrv.ErrStreamReplaced.With("node %d has opened a newer stream", s.id)
	}
	return nil
}

func errStale(id metasrv.NodeID, incarnation, present metasrv.Incarnation) error {
	return metasrv.ErrStaleIncarnation.With("incarnation %d of node %d has ended, because another process has registered as incarnation %d",
		incarnation, id, present)
}

// isFrontend records whether a node is a frontend. Failed leaves frontends out.
func (h *heard) isFrontend(is bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.frontend = is
}
