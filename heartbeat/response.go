package heartbeat

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// respond returns the response to a heartbeat, without its header. It has the results of the
// requested in-sync changes, the pending instructions, and a lease.
func (s *Session) respond(ctx context.Context, b heartbeatSummary, req *metasrvpb.HeartbeatRequest) (resp *metasrvpb.HeartbeatResponse, err error) {
	resp = s.newResponse(b)
	resp.Describe = s.stream.describeRequests()
	resp.SampleKeys = s.cfg.Tracker.keySamples.takeRequests(s.stream)
	resp.StartHashes = s.cfg.Tracker.hashStarts.Take(s.NodeID())
	resp.StoreTasks = s.cfg.Tracker.storeTasks.take(s.stream)
	if req.GetHealth() != nil {
		resp.HealthAdvice = s.cfg.Tracker.suspects.Advice(s.NodeID())
	}
	resp.LeasePolicies = s.leasePolicies(req.GetLeasePolicyTableIds())
	if resp.InSyncResults, err = s.proposeInSyncChanges(ctx, req.GetInSyncChanges()); err != nil {
		return nil, err
	}
	if resp.Group, err = s.groupResponse(ctx, b, true); err != nil {
		return nil, err
	}
	if !b.hasAllReplicas && !b.digestOnly || !s.hasManagedReplicas() || !s.usesRegionLeases() && !s.stream.needsReconcile() {
		return resp, nil
	}
	d, ok, err := s.reconcile(ctx, b)
	if err != nil {
		return nil, err
	}
	if ok {
		s.addLeaseToResponse(resp, d)
		resp.Payload = d.instructions
	} else if b.digestOnly {
		resp.FullReportWanted = false // the digest may still match, and lists would add to the delay
	}
	return resp, nil
}

// reconcile compares the node's report with the replicated state, grants a lease, and confirms
// finished drops. ok is false if the decision is deferred to a later heartbeat.
//
// The read barrier begins after the report has arrived. LEASES.md explains why this makes leases
// safe. Dropping replicas (docs/correctness.md, rule 25) is safe for these reasons:
//
//   - A node creates a replica only after its assignment is committed, and the barrier's view has
//     all committed assignments. So a reported replica that the view lacks was removed. It
//     is dropped when its rows are reported elsewhere: see EvidenceRules.
//   - Replicas of a CREATING table are neither dropped nor confirmed. After an abort, a stale
//     report may confirm the drop of a replica that is still being created. The next report then
//     shows a replica without a record, and the node is told to drop it. The same happens if a
//     frontend creates a replica late.
//   - A stale report may cause a second DropRegion for the same replica. This is harmless, because
//     replica ids are never reused.
//   - Instructions are resent without a new barrier, until the report or the table's record
//     changes. Drops are permanent, so they never become wrong. Other instructions carry an epoch
//     and a conf version, and the node rejects outdated ones.
//   - A confirmation carries the raft term and the node's incarnation, so a deposed metasrv leader
//     can't confirm anything. Both are checked when the command is applied, so a confirmation may
//     wait in the dropQueue for any time.
func (s *Session) reconcile(ctx context.Context, b heartbeatSummary) (d reconcileResult, ok bool, err error) {
	// Give up after one heartbeat interval, because the node would otherwise suspect that its
	// stream is broken.
	ctx, cancel := context.WithTimeoutCause(ctx, s.interval, errDecisionTimeout)
	defer cancel()
	d, err = s.decideAfterBarrier(ctx, b)
	s.setInterrupted(err != nil && ctx.Err() != nil)
	if err == nil {
		err = s.confirmDropped(ctx, d.droppedReplicas)
		ok = true
	}
	switch {
	case err == nil:
		return d, true, nil
	case ctx.Err() != nil && !errors.Is(context.Cause(ctx), errDecisionTimeout), isFatalToStream(err):
		return reconcileResult{}, false, err
	}
	// Only log the error, because Push or the next heartbeat continues the comparison.
	s.warn("the comparison of a node's replicas is delayed", err, slog.Bool("granted", d.granted))
	return d, ok, nil
}

var errDecisionTimeout = errors.New("no decision before the next heartbeat is due")

// isFatalToStream reports whether err is fatal to the heartbeat stream.
func isFatalToStream(err error) bool {
	for _, final := range []error{metasrv.ErrNotLeader, metasrv.ErrStaleTerm, metasrv.ErrStaleIncarnation, metasrv.ErrStreamReplaced} {
		if errors.Is(err, final) {
			return true
		}
	}
	return false
}

// decideAfterBarrier waits for a read barrier, and then computes the node's lease and instructions.
func (s *Session) decideAfterBarrier(ctx context.Context, b heartbeatSummary) (reconcileResult, error) {
	lease := s.cfg.Tracker.cfg.lease()
	view, err := s.cfg.Barrier.Barrier(ctx)
	if err != nil {
		return reconcileResult{}, err
	}
	if err := s.cfg.Dispatcher.catchUp(ctx, view); err != nil {
		return reconcileResult{}, err
	}
	d := reconcileResult{lease: lease, droppedReplicas: s.unconfirmedDrops}
	s.unconfirmedDrops = nil
	for {
		if err := s.cfg.Turns.acquire(ctx, s.priority()); err != nil {
			s.unconfirmedDrops = d.droppedReplicas
			return reconcileResult{}, err
		}
		s.compared = s.compared || !b.digestOnly
		d, err = s.cfg.Tracker.reconciler.decide(s.stream, s.cfg.Dispatcher.drops.rulesFor(s.stream, view), s.cfg.Viewer, view, b, d)
		if rules, ok := s.cfg.Dispatcher.drops.rules.(EvidenceRules); ok && err == nil && !d.unfinished {
			err = s.cfg.Tracker.releaseDrops(s.stream.node, rules, s.cfg.Viewer, &d)
		}
		s.cfg.Turns.Release()
		if err != nil || !d.unfinished {
			return d, err
		}
	}
}

// maxUrgentReplicas is the number of replicas up to which a first comparison is too cheap to wait.
const maxUrgentReplicas = 64

// priority returns the priority of the next comparison. A large node that has just started has no
// lease to lose. So renewals and comparisons in progress go first.
func (s *Session) priority() priority {
	if s.started && !s.compared && s.cfg.Tracker.reports.replicaCount(s.NodeID()) > maxUrgentReplicas {
		return lowPriority
	}
	return highPriority
}

// confirmDropped proposes a CONFIRM_DROPPED command for the replicas that the node has deleted.
// gone is empty if the dropQueue has taken them.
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
func (s *Session) newResponse(b heartbeatSummary) *metasrvpb.HeartbeatResponse {
	resp := &metasrvpb.HeartbeatResponse{
		Sequence:            b.sequence,
		Incarnation:         s.record.Incarnation,
		HeartbeatIntervalMs: uint64(s.interval.Milliseconds()),
		CopyBytesPerSecond:  s.cfg.Tracker.CopyLimit(s.NodeID()),
		HandingOver:         b.stopping && s.cfg.Tracker.stops.mustWait(s.NodeID()),
		ProtocolError:       s.mistake,
	}
	if b.hasDigest {
		resp.Digest = &b.digest
		resp.FullReportWanted = !b.digestMatches
	}
	return resp
}

func (s *Session) addLeaseToResponse(resp *metasrvpb.HeartbeatResponse, d reconcileResult) {
	if !d.granted {
		return
	}
	if d.digestOnly {
		resp.Digest, resp.FullReportWanted = &s.lastBeat.nodeDigest, d.wantsFullReport
	}
	resp.LeaseMs = uint64(d.lease / time.Millisecond)
	s.firstLeased = cmp.Or(s.firstLeased, resp.GetSequence())
	resp.Ungranted = d.ungranted
}

// hasManagedReplicas reports whether the node's replicas are reconciled with the replicated state.
// This holds for connected datanodes, except GreptimeDB-protocol nodes.
func (s *Session) hasManagedReplicas() bool {
	return s.stream != nil && !s.stream.legacy && RoleOf(s.record) == metasrvpb.NodeRole_NODE_ROLE_DATANODE
}

func (s *Session) usesRegionLeases() bool {
	return s.hasManagedReplicas() && usesRegionLeases(s.record)
}

func (s *Session) leaseKind() leaseKind {
	switch {
	case s.usesRegionLeases():
		return regionLeases
	case s.hasManagedReplicas() && canBeGroupWriter(s.record):
		return groupLease
	}
	return noLease
}

// usesRegionLeases reports whether the node uses per-region leases. Group members don't, because a
// group's writer holds one lease for the whole node.
func usesRegionLeases(record *storagepb.NodeRecord) bool {
	return usesLeases(record) && record.GetInfo().GetGroup() == ""
}

// canBeGroupWriter reports whether the node is eligible to be its group's writer.
func canBeGroupWriter(record *storagepb.NodeRecord) bool {
	return usesLeases(record) && record.GetInfo().GetGroup() != "" && !record.GetLegacy()
}

// usesLeases reports whether the node honors leases and reports a storage UUID. The UUID lets a
// restarted process skip waiting for its old leases, because only one process at a time can use a
// storage.
func usesLeases(record *storagepb.NodeRecord) bool {
	return record.GetInfo().GetKeepsLeases() && record.GetInfo().GetStorageUuid() != ""
}
