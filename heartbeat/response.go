package heartbeat

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// respond returns the response to a heartbeat, without its header. It has the results of the
// requested in-sync changes, the pending instructions, and a lease.
func (s *Session) respond(ctx context.Context, b beat, req *metasrvpb.HeartbeatRequest) (resp *metasrvpb.HeartbeatResponse, err error) {
	resp = s.newResponse(b)
	resp.Describe = s.stream.describeRequests()
	if resp.InSyncResults, err = s.changeInSync(ctx, req.GetInSyncChanges()); err != nil {
		return nil, err
	}
	if resp.Group, err = s.groupResponse(ctx, b, true); err != nil {
		return nil, err
	}
	if !b.complete && !b.digestOnly || !s.isCompared() || !s.keepsLeases() && !s.stream.needsReconcile() {
		return resp, nil
	}
	d, ok, err := s.reconcile(ctx, b)
	if err != nil {
		return nil, err
	}
	if ok {
		s.addDecision(resp, d)
		resp.Payload = d.payload
	}
	return resp, nil
}

// reconcile compares the node's report with the state, grants a lease, and confirms which replicas
// the node has dropped. If the decision must wait for a later heartbeat, ok is false.
//
// The barrier begins after the report has arrived. LEASES.md explains what that means for leases.
// Dropping replicas (rule 25) is safe for these reasons:
//
//   - A node gets a replica only after the command that placed it there was committed. The
//     barrier's state has all these commands. So a replica that is unknown there was removed.
//   - The report may be older than the state. While a table is CREATING, metasrv neither drops nor
//     confirms its replicas. If the table was given up since, an old report may confirm a replica
//     that is just being created. The table's records are then removed. The next report shows a
//     replica without a record, and the node is told to drop it. The same happens if a frontend
//     creates a replica late.
//   - An old report may show a replica that is already gone, so the node is told twice to drop it.
//     That does no harm, because the instruction names the replica id, which is never used again.
//   - Instructions are repeated without another barrier, until the report or the table's record
//     changes. A dropped replica stays dropped. Other instructions name an epoch and a
//     configuration, and the node refuses them if its own are newer.
//   - A confirmation names this term and the incarnation that sent the report. So a metasrv leader
//     that has lost its leadership can't confirm anything.
func (s *Session) reconcile(ctx context.Context, b beat) (d decision, ok bool, err error) {
	// A node that waits longer than a heartbeat interval for its response would suspect that its
	// stream is broken.
	ctx, cancel := context.WithTimeoutCause(ctx, s.cfg.Tracker.cfg.initial.Interval, errDecisionTimeout)
	defer cancel()
	d, err = s.decide(ctx, b)
	if err == nil {
		err = s.confirmDropped(ctx, d.gone)
		ok = true
	}
	switch {
	case err == nil:
		return d, true, nil
	case ctx.Err() != nil && !errors.Is(context.Cause(ctx), errDecisionTimeout), endsStream(err):
		return decision{}, false, err
	}
	// The next heartbeat leads to the same decision.
	s.log.Warn("replicas will be compared again at the next heartbeat", "error", err, "granted", d.granted)
	return d, ok, nil
}

var errDecisionTimeout = errors.New("no decision before the next heartbeat is due")

// endsStream reports whether the stream must end after an error.
func endsStream(err error) bool {
	for _, final := range []error{metasrv.ErrNotLeader, metasrv.ErrStaleTerm, metasrv.ErrStaleIncarnation, metasrv.ErrStreamReplaced} {
		if errors.Is(err, final) {
			return true
		}
	}
	return false
}

// decide waits for a read barrier, and then computes the node's lease and instructions.
func (s *Session) decide(ctx context.Context, b beat) (decision, error) {
	lease := s.cfg.Tracker.cfg.lease()
	view, err := s.cfg.Barrier.Barrier(ctx)
	if err != nil {
		return decision{}, err
	}
	if err := s.cfg.Dispatcher.catchUp(ctx, view); err != nil {
		return decision{}, err
	}
	if err := s.cfg.Dispatcher.batchExpectations(ctx, s.stream, s.cfg.Turns); err != nil {
		return decision{}, err
	}
	d := decision{lease: lease}
	for {
		if err := s.cfg.Turns.Acquire(ctx); err != nil {
			return decision{}, err
		}
		d, err = s.cfg.Tracker.reconciler.decide(s.stream, s.cfg.Dispatcher.rules, s.cfg.Viewer, view, b, d)
		s.cfg.Turns.Release()
		if err != nil || !d.unfinished {
			return d, err
		}
	}
}

// confirmDropped proposes to record that replicas are gone.
func (s *Session) confirmDropped(ctx context.Context, gone []*storagepb.DroppedReplica) error {
	if len(gone) == 0 {
		return nil
	}
	_, err := s.cfg.Proposer.Propose(ctx, state.Proposal{
		Kind: storagepb.CommandKind_COMMAND_KIND_CONFIRM_DROPPED,
		Payload: &storagepb.ConfirmDropped{
			NodeId: uint64(s.stream.id), Incarnation: uint64(s.stream.incarnation), Replicas: gone,
		},
		PlannedTerm: s.cfg.Tracker.term,
	})
	return err
}

// newResponse returns the response to a heartbeat, without a lease or instructions.
func (s *Session) newResponse(b beat) *metasrvpb.HeartbeatResponse {
	resp := &metasrvpb.HeartbeatResponse{
		Sequence:            b.sequence,
		Incarnation:         s.record.Incarnation,
		HeartbeatIntervalMs: uint64(s.cfg.Tracker.cfg.initial.Interval.Milliseconds()),
		CopyBytesPerSecond:  s.cfg.Tracker.CopyLimit(s.NodeID()),
	}
	if b.hasDigest {
		resp.Digest = &b.digest
		resp.FullReportWanted = !b.digestMatches
	}
	return resp
}

func (s *Session) addDecision(resp *metasrvpb.HeartbeatResponse, d decision) {
	if !d.granted {
		return
	}
	if d.digestOnly {
		resp.Digest, resp.FullReportWanted = &s.last.nodeDigest, d.wantsFullReport
	}
	resp.LeaseMs = uint64(d.lease / time.Millisecond)
	resp.Ungranted = d.ungranted
}

// isCompared reports whether the node's reports are compared with the state.
func (s *Session) isCompared() bool {
	return s.stream != nil && !s.stream.legacy && RoleOf(s.record) == metasrvpb.NodeRole_NODE_ROLE_DATANODE
}

func (s *Session) keepsLeases() bool { return s.isCompared() && keepsLeases(s.record) }

func (s *Session) leaseKind() leaseKind {
	switch {
	case s.keepsLeases():
		return regionLeases
	case s.isCompared() && canWrite(s.record):
		return groupLease
	}
	return noLease
}

// keepsLeases reports whether a node has leases for single regions. The nodes of a group don't: the
// group's writer gets one lease for the whole node.
func keepsLeases(record *storagepb.NodeRecord) bool {
	return usesLeases(record) && record.GetInfo().GetGroup() == ""
}

// canWrite reports whether a node can be the writer of its group.
func canWrite(record *storagepb.NodeRecord) bool {
	return usesLeases(record) && record.GetInfo().GetGroup() != "" && !record.GetLegacy()
}

// usesLeases reports whether a node writes only under leases. Such a node must name its storage.
// Only one process at a time can use a storage, so a new process needn't wait for the leases of the
// previous one.
func usesLeases(record *storagepb.NodeRecord) bool {
	return record.GetInfo().GetKeepsLeases() && record.GetInfo().GetStorageUuid() != ""
}
