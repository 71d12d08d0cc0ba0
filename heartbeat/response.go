package heartbeat

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/heartbeat/internal/reconcile"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// respond returns the response to a heartbeat, without its header. It has the results of the
// requested in-sync changes, the pending instructions, and a lease.
func (s *Session) respond(ctx context.Context, b nodes.HeartbeatSummary, req *metasrvpb.HeartbeatRequest) (resp *metasrvpb.HeartbeatResponse, err error) {
	resp = s.newResponse(b)
	resp.Describe = s.stream.DescribeRequests()
	resp.SampleKeys = s.cfg.Tracker.keySamples.TakeRequests(s.stream)
	resp.StartHashes = s.cfg.Tracker.hashStarts.Take(s.NodeID())
	resp.StoreTasks = s.cfg.Tracker.storeTasks.Take(s.stream)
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
	if !b.HasAllReplicas && !b.DigestOnly || !s.hasManagedReplicas() || !s.usesRegionLeases() && !s.stream.NeedsReconcile() {
		return resp, nil
	}
	d, ok, err := s.reconcile(ctx, b)
	if err != nil {
		return nil, err
	}
	if ok {
		s.addLeaseToResponse(resp, d)
		resp.Payload = d.Instructions
	} else if b.DigestOnly {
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
func (s *Session) reconcile(ctx context.Context, b nodes.HeartbeatSummary) (d reconcile.Result, ok bool, err error) {
	// Give up after one heartbeat interval, because the node would otherwise suspect that its
	// stream is broken.
	ctx, cancel := context.WithTimeoutCause(ctx, s.interval, errDecisionTimeout)
	defer cancel()
	d, err = s.decideAfterBarrier(ctx, b)
	s.setInterrupted(err != nil && ctx.Err() != nil)
	if err == nil {
		err = s.confirmDropped(ctx, d.DroppedReplicas)
		ok = true
	}
	switch {
	case err == nil:
		return d, true, nil
	case ctx.Err() != nil && !errors.Is(context.Cause(ctx), errDecisionTimeout), isFatalToStream(err):
		return reconcile.Result{}, false, err
	}
	// Only log the error, because Push or the next heartbeat continues the comparison.
	s.warn("the comparison of a node's replicas is delayed", err, slog.Bool("granted", d.Granted))
	return d, ok, nil
}

var errDecisionTimeout = errors.New("no decision before the next heartbeat is due")

// isFatalToStream reports whether err is fatal to the heartbeat stream.
func isFatalToStream(err error) bool {
	final := []error{metasrv.ErrNotLeader, metasrv.ErrStaleTerm, metasrv.ErrStaleIncarnation, metasrv.ErrStreamReplaced}
	return slices.ContainsFunc(final, func(target error) bool { return errors.Is(err, target) })
}

// decideAfterBarrier waits for a read barrier, and then computes the node's lease and instructions.
func (s *Session) decideAfterBarrier(ctx context.Context, b nodes.HeartbeatSummary) (reconcile.Result, error) {
	lease := s.cfg.Tracker.cfg.Lease()
	view, err := s.cfg.Barrier.Barrier(ctx)
	if err != nil {
		return reconcile.Result{}, err
	}
	if err := s.cfg.Dispatcher.catchUp(ctx, view); err != nil {
		return reconcile.Result{}, err
	}
	d := reconcile.Result{Lease: lease, DroppedReplicas: s.unconfirmedDrops}
	s.unconfirmedDrops = nil
	for {
		if err := timing.AcquireSlot(ctx, s.cfg.Turns, s.priority()); err != nil {
			s.unconfirmedDrops = d.DroppedReplicas
			return reconcile.Result{}, err
		}
		s.compared = s.compared || !b.DigestOnly
		d, err = s.cfg.Tracker.reconciler.Decide(s.stream, s.cfg.Dispatcher.drops.rulesFor(s.stream, view), s.cfg.Viewer, view, b, d)
		if rules, ok := s.cfg.Dispatcher.drops.rules.(EvidenceRules); ok && err == nil && !d.Unfinished {
			err = s.cfg.Tracker.nodes.ReleaseDrops(s.stream.Node, rules, s.cfg.Viewer, &d)
		}
		s.cfg.Turns.Release()
		if err != nil || !d.Unfinished {
			return d, err
		}
	}
}

// maxUrgentReplicas is the number of replicas up to which a first comparison is too cheap to wait.
const maxUrgentReplicas = 64

// priority returns the priority of the next comparison. A large node that has just started has no
// lease to lose. So renewals and comparisons in progress go first.
func (s *Session) priority() timing.Priority {
	if s.started && !s.compared && s.cfg.Tracker.replicaCount(s.NodeID()) > maxUrgentReplicas {
		return timing.LowPriority
	}
	return timing.HighPriority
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
			NodeId: uint64(s.stream.ID), Incarnation: uint64(s.stream.Incarnation), Replicas: gone,
		},
		PlannedTerm: s.cfg.Tracker.term,
	})
	return err
}

// newResponse returns the response to a heartbeat, without a lease or instructions.
func (s *Session) newResponse(b nodes.HeartbeatSummary) *metasrvpb.HeartbeatResponse {
	resp := &metasrvpb.HeartbeatResponse{
		Sequence:            b.Sequence,
		Incarnation:         s.record.Incarnation,
		HeartbeatIntervalMs: uint64(s.interval.Milliseconds()),
		CopyBytesPerSecond:  s.cfg.Tracker.CopyLimit(s.NodeID()),
		CopiesPerNode:       s.cfg.Tracker.copyLimits.CopiesPerNode.Load(),
		HandingOver:         b.Stopping && s.cfg.Tracker.stops.mustWait(s.NodeID()),
		ProtocolError:       s.mistake,
		DataVersion:         s.dataVersion(),
	}
	if b.HasDigest {
		resp.Digest = &b.Digest
		resp.FullReportWanted = !b.DigestMatches
	}
	return resp
}

func (s *Session) addLeaseToResponse(resp *metasrvpb.HeartbeatResponse, d reconcile.Result) {
	if !d.Granted {
		return
	}
	if d.DigestOnly {
		resp.Digest, resp.FullReportWanted = &s.lastBeat.NodeDigest, d.WantsFullReport
	}
	resp.LeaseMs = uint64(d.Lease / time.Millisecond)
	s.firstLeased = cmp.Or(s.firstLeased, resp.GetSequence())
	resp.Ungranted = d.Ungranted
}

// hasManagedReplicas reports whether the node's replicas are reconciled with the replicated state.
// This holds for connected datanodes, except GreptimeDB-protocol nodes.
func (s *Session) hasManagedReplicas() bool {
	return s.stream != nil && !s.stream.Legacy && RoleOf(s.record) == metasrvpb.NodeRole_NODE_ROLE_DATANODE
}

func (s *Session) usesRegionLeases() bool {
	return s.hasManagedReplicas() && registry.UsesRegionLeases(s.record)
}

func (s *Session) leaseKind() nodes.LeaseKind {
	switch {
	case s.usesRegionLeases():
		return nodes.RegionLeases
	case s.hasManagedReplicas() && registry.CanBeGroupWriter(s.record):
		return nodes.GroupLease
	}
	return nodes.NoLease
}

const (
	// leaseFreeVersion is the cluster version from which all members allow for lease-free writes.
	leaseFreeVersion = 4
	// maxLeasePolicies is the number of tables that one heartbeat may ask about.
	maxLeasePolicies = 1024
)

// LeasePolicyRules is an optional interface of Rules. Without it, all writes need a lease.
type LeasePolicyRules interface {
	// RequiresLease reports whether the writes to a table need a lease, and whether v has the
	// table. The result never changes for a table.
	RequiresLease(v state.View, table metasrv.TableID) (required, exists bool)
}

// leasePolicies returns the policies of the given tables, as far as they are known.
func (s *Session) leasePolicies(tables []uint64) (policies []*metasrvpb.LeasePolicy) {
	rules, ok := s.cfg.Dispatcher.rules.(LeasePolicyRules)
	if !ok || len(tables) == 0 {
		return nil
	}
	view := s.cfg.Viewer.View()
	for _, id := range tables[:min(len(tables), maxLeasePolicies)] {
		if required, exists := rules.RequiresLease(view, metasrv.TableID(id)); exists && (required || view.ClusterVersion() >= leaseFreeVersion) {
			policies = append(policies, &metasrvpb.LeasePolicy{TableId: id, LeaseFree: !required})
		}
	}
	return policies
}
