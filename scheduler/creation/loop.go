package creation

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/sleep"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// abortScanInterval is the interval between scans for abandoned table creations. It bounds the
// delay of an abort.
const abortScanInterval = 200 * time.Millisecond

// Loop plans table creations during one leader term, and aborts abandoned creations.
type Loop struct {
	*control.Term
	placer  *Placer
	limiter limiter
	monitor *router.CreationMonitor
}

// New returns the table creation loop for term t.
func New(t *control.Term, p *Placer) *Loop {
	return &Loop{Term: t, placer: p, monitor: &router.CreationMonitor{}}
}

// Run aborts abandoned table creations until ctx is cancelled.
func (l *Loop) Run(ctx context.Context) {
	var counted time.Time
	for range sleep.Every(ctx, abortScanInterval) {
		if now := time.Now(); now.Sub(counted) >= observed.ArrivalPeriod {
			counted = now
			l.refreshReplicaCounts(ctx)
		}
		l.limiter.beginRecount()
		pending := false
		l.Node.Glance(func(v state.View) { pending = catalog.AnyPending(v) })
		if !pending {
			l.limiter.finishRecount(router.PendingCreationStats{})
			continue
		}
		view := l.View()
		aborts, err := l.monitor.PlanAborts(view, l.Now(), func(id metasrv.NodeID, i metasrv.Incarnation) (bool, string) {
			return l.isNodeGone(view, id, i)
		})
		if err != nil {
			l.Log.Error("creations could not be checked", "error", err)
			continue
		}
		l.limiter.finishRecount(l.monitor.Unfinished())
		if control.Quarantined(view) {
			continue // abort nothing: the restored state may lack the commit
		}
		for _, a := range aborts {
			l.abort(ctx, a)
		}
	}
}

// RenewRestore restarts the creation timeout of a table from PlanRestore. It returns
// ErrCreationEnded if the table was committed or aborted.
func (l *Loop) RenewRestore(view state.View, id metasrv.TableID, token uint64) error {
	return l.monitor.RenewRestore(view, id, token)
}

// refreshReplicaCounts brings the replica counter l.Placed up to date. Call it once per
// observed.ArrivalPeriod, so that the counter can estimate when replicas were added to nodes.
func (l *Loop) refreshReplicaCounts(ctx context.Context) {
	revision := uint64(0)
	l.Node.Glance(func(v state.View) { revision = v.Revision() })
	err := l.Placed.WithCounts(ctx, revision, func(observed.Counts, observed.RecentReplicaCounts, uint64) error { return nil })
	if err != nil && ctx.Err() == nil {
		l.Log.Warn("the replicas of the nodes could not be counted", "error", err)
	}
}

func (l *Loop) abort(ctx context.Context, a router.Abort) {
	err := l.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_ABORT_TABLE, a.Command())
	switch {
	case err == nil:
		l.Log.Info("creation aborted", "table_id", uint64(a.Table), "table", a.Name.String(), "reason", a.Reason)
	case errors.Is(err, metasrv.ErrCreationEnded), errors.Is(err, metasrv.ErrTableNotFound), ctx.Err() != nil:
		// Nothing to log: the frontend committed or aborted the creation first, or the term has
		// ended.
	default:
		l.Log.Warn("creation could not be aborted yet", "table_id", uint64(a.Table), "table", a.Name.String(), "error", err)
	}
}

// isNodeGone reports whether the given node process is down, unregistered or replaced by a restart.
// It also returns the reason.
func (l *Loop) isNodeGone(view state.View, id metasrv.NodeID, incarnation metasrv.Incarnation) (bool, string) {
	status, err := l.Tracker.Node(view, id, time.Now())
	switch {
	case errors.Is(err, metasrv.ErrNodeNotFound):
		return true, "is not registered any more"
	case err != nil:
		return false, ""
	case metasrv.Incarnation(status.Record.GetIncarnation()) != incarnation:
		return true, "has registered anew"
	case status.State == metasrvpb.NodeState_NODE_STATE_DOWN:
		return true, "is down"
	}
	return false, ""
}
