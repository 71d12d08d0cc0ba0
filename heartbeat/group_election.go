package heartbeat

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Elections elects the writer of each datanode group, during one raft term. It is not safe for
// concurrent use.
type Elections struct {
	tracker     *Tracker
	proposer    state.Proposer
	log         *slog.Logger
	groups      map[string]*electionState
	pauseReason string
	// Quarantined is true while a restored state awaits an operator's confirmation. During that
	// time, elections run only for groups marked as Restored.
	Quarantined bool
	// afterPlan is a test hook that runs after an election is planned, before the writer's lease is
	// withheld.
	afterPlan func()
}

// electionState tracks one group's writer election across election rounds.
type electionState struct {
	firstSeen time.Time
	problem   string
	// withheld lists the writers whose leases are blocked until the proposed election has a known
	// outcome. version is the group version on which the proposal was based.
	withheld []metasrv.NodeID
	version  uint64
	// awaitsWriter is true if an elected writer has not begun to write yet.
	awaitsWriter bool
}

// NewElections returns an Elections for the raft term of t.
func NewElections(t *Tracker, proposer state.Proposer, log *slog.Logger) *Elections {
	return &Elections{tracker: t, proposer: proposer, log: log, groups: make(map[string]*electionState)}
}

// ElectWriters elects a writer for every group that needs one. view must be this member's current
// state. paused is the reason why failover is disabled, or "" if it is enabled. Failed elections
// are retried on the next call, so an error only means that the state can't be read.
func (e *Elections) ElectWriters(ctx context.Context, view state.View, paused string) error {
	e.pauseReason = paused
	for g, err := range Groups(view) {
		if err == nil && (g.Restored || !e.Quarantined) {
			err = e.electIfNeeded(ctx, view, g)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// electIfNeeded elects a writer for one group if it needs one.
func (e *Elections) electIfNeeded(ctx context.Context, view state.View, g *storagepb.GroupRecord) error {
	progress := e.groups[g.Name]
	if progress == nil {
		progress = &electionState{firstSeen: time.Now()}
		e.groups[g.Name] = progress
	}
	if g.Version > progress.version {
		e.resumeWriterLeases(progress) // the pending proposal was applied, or is obsolete
	}
	plan, err := e.plan(view, g, progress)
	if err != nil {
		return err
	}
	if plan.Problem != progress.problem {
		progress.problem = plan.Problem
		if plan.Problem != "" {
			e.log.Error("group can't be written", "group", g.Name, "epoch", g.Epoch, "reason", plan.Problem,
				"advice", plan.Remedy.Advice, "command", plan.Remedy.Command)
		}
	}
	if plan.Elect == 0 {
		return e.shrinkInSyncSet(ctx, view, g, progress)
	}
	if g.WriterNodeId != 0 {
		// Block lease renewal and then plan again, because a heartbeat may have renewed the
		// writer's lease since the first plan (docs/correctness.md, rule 17).
		if e.afterPlan != nil {
			e.afterPlan()
		}
		writer := metasrv.NodeID(g.WriterNodeId)
		e.tracker.WithholdWriterLease(writer)
		progress.withheld, progress.version = append(progress.withheld, writer), g.Version
		if plan, err = e.plan(view, g, progress); err != nil || plan.Elect == 0 {
			e.resumeWriterLeases(progress)
			return err
		}
	}
	e.elect(ctx, g, progress, plan)
	return nil
}

func (e *Elections) plan(view state.View, g *storagepb.GroupRecord, progress *electionState) (GroupPlan, error) {
	now := time.Now()
	seen, err := e.tracker.GroupView(view, g, now)
	seen.Known, seen.Paused, seen.Quarantined = e.tracker.pauses.Elapsed(progress.firstSeen, now), e.pauseReason, e.Quarantined
	return seen.Plan(e.tracker.Config()), err
}

// elect proposes the planned election. While its outcome is unknown, the former writer gets no
// lease.
func (e *Elections) elect(ctx context.Context, g *storagepb.GroupRecord, progress *electionState, plan GroupPlan) {
	if plan.Unable {
		e.tracker.NoteFailure(metasrv.NodeID(g.WriterNodeId), "it was told to write for its group, and does not", time.Now())
	}
	err := e.propose(ctx, plan.Command(g))
	progress.awaitsWriter = true
	if !errors.Is(err, metasrv.ErrOutcomeUnknown) {
		e.resumeWriterLeases(progress)
	}
	switch {
	case err == nil:
		e.log.Info("writer of group elected", "group", g.Name, "node_id", uint64(plan.Elect), "epoch", g.Epoch+1, "reason", plan.Reason)
	case ctx.Err() != nil, errors.Is(err, metasrv.ErrGroupChanged), errors.Is(err, metasrv.ErrStaleIncarnation):
		// Nothing to log: the next round plans the election again.
	default:
		e.log.Warn("the writer of a group could not be elected yet", "group", g.Name, "node_id", uint64(plan.Elect), "error", err)
	}
}

// shrinkInSyncSet removes failed nodes from the group's in-sync set once the newly elected writer
// is active. They are not removed earlier, so that they stay electable if the new writer never
// starts.
func (e *Elections) shrinkInSyncSet(ctx context.Context, view state.View, g *storagepb.GroupRecord, progress *electionState) error {
	if !progress.awaitsWriter {
		return nil
	}
	now := time.Now()
	seen, err := e.tracker.GroupView(view, g, now)
	if err != nil || !seen.HasActiveWriter() {
		return err
	}
	set, leaves := &storagepb.SetGroupInSync{}, false
	for _, m := range seen.Members {
		switch {
		case uint64(m.ID) == g.WriterNodeId:
			set.NodeIds, set.Incarnation = append(set.NodeIds, uint64(m.ID)), uint64(m.Incarnation)
		case m.InSync && e.tracker.HasFailed(m.ID, now):
			leaves = true
		case m.InSync:
			set.NodeIds = append(set.NodeIds, uint64(m.ID))
		}
	}
	if leaves {
		err = e.propose(ctx, &storagepb.ChangeGroup{Name: g.Name, Version: g.Version, Change: &storagepb.ChangeGroup_SetInSync{SetInSync: set}})
	}
	progress.awaitsWriter = errors.Is(err, metasrv.ErrGroupChanged) // otherwise leave the retry to the writer
	return nil
}

func (e *Elections) propose(ctx context.Context, cmd *storagepb.ChangeGroup) error {
	_, err := e.proposer.Propose(ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_CHANGE_GROUP, Payload: cmd, PlannedTerm: e.tracker.term})
	return err
}

func (e *Elections) resumeWriterLeases(progress *electionState) {
	for _, node := range progress.withheld {
		e.tracker.ResumeWriterLease(node)
	}
	progress.withheld = nil
}

// GroupView returns the current status of g and its members. It leaves the fields Known and Paused
// for the caller to set.
func (t *Tracker) GroupView(v state.View, g *storagepb.GroupRecord, now time.Time) (GroupView, error) {
	view := GroupView{Group: g, Due: now.After(t.cfg.FirstReportDeadline()), Leased: g.WriterNodeId != 0 && now.Before(t.LeaseEnd(metasrv.NodeID(g.WriterNodeId)))}
	for _, m := range g.Members {
		member := GroupMember{ID: metasrv.NodeID(m.NodeId), InSync: m.InSync, Silence: t.pauses.Elapsed(t.cfg.Started, now)}
		status, err := t.Node(v, member.ID, now)
		switch {
		case errors.Is(err, metasrv.ErrNodeNotFound):
		case err != nil:
			return GroupView{}, err
		default:
			member.Registered, member.CanWrite = true, registry.CanBeGroupWriter(status.Record)
			member.Incarnation = metasrv.Incarnation(status.Record.GetIncarnation())
			member.State, member.Report = status.State, status.Group
			member.Draining = status.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED
			member.Silence = t.Silence(status, now)
			member.Unreporting, member.Avoided = status.Heard && status.Age < t.cfg.Get().SuspectAfter && status.Unreported > status.Age, status.Unable != ""
			t.fillMemberHealth(&member, now)
			if m.CompleteStorageGeneration != nil {
				member.Storage = EarlierStorage(status.Record, *m.CompleteStorageGeneration)
			}
			if m.NodeId == g.WriterNodeId && g.WriterStorageGeneration != nil {
				member.Storage = EarlierStorage(status.Record, *g.WriterStorageGeneration)
				view.WriterStorage = member.Storage
			}
		}
		view.Members = append(view.Members, member)
	}
	return view, nil
}

// fillMemberHealth records whether the storage of m was rolled back (SetBack), whether its
// promotion to writer timed out (Unable), and whether it has reported since all old leases expired
// (Final).
func (t *Tracker) fillMemberHealth(m *GroupMember, now time.Time) {
	timeout := t.InstructionTimeout(m.ID, succession.PromotionTimeoutLeases*t.cfg.Lease(), now)
	t.nodes.Update(m.ID, func(ns *nodes.State) {
		m.SetBack, m.Final = ns.Group.RolledBack, ns.Group.Reported && t.nodes.HasReportedSinceExpiry(ns, ns.Leases.InheritedExpiry(), now)
		m.Unable = !ns.Group.NotWritingSince.IsZero() && t.pauses.Elapsed(ns.Group.NotWritingSince, ns.Arrivals.LastBeat) >= timeout
	})
}
