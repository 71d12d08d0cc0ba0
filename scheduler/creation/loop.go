package creation

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// abortPeriod is the time between two searches for unfinished creations. A creation is aborted late
// by at most this time.
const abortPeriod = 200 * time.Millisecond

// Loop plans the creations of one term, and aborts creations that nobody commits.
type Loop struct {
	*control.Term
	placer  *Placer
	limiter limiter
}

// New returns the loop of a term.
func New(t *control.Term, p *Placer) *Loop { return &Loop{Term: t, placer: p} }

// Run aborts creations that nobody will commit, until ctx ends.
func (l *Loop) Run(ctx context.Context) {
	ticker := time.NewTicker(abortPeriod)
	defer ticker.Stop()
	var creations router.Creations
	var counted time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if now := time.Now(); now.Sub(counted) >= observed.ArrivalPeriod {
			counted = now
			l.updateCounter(ctx)
		}
		l.limiter.beginCount()
		pending := false
		l.Node.Glance(func(v state.View) { pending = catalog.AnyPending(v) })
		if !pending {
			l.limiter.endCount(router.Unfinished{})
			continue
		}
		view := l.View()
		aborts, err := creations.PlanAborts(view, l.Now(), func(id metasrv.NodeID, i metasrv.Incarnation) (bool, string) {
			return l.isGone(view, id, i)
		})
		if err != nil {
			l.Log.Error("creations could not be checked", "error", err)
			continue
		}
		l.limiter.endCount(creations.Unfinished())
		if control.Quarantined(view) {
			continue // the commit may be missing in the restored state
		}
		for _, a := range aborts {
			l.abort(ctx, a)
		}
	}
}

// updateCounter updates the replica counter. It needs an update once in each observed.ArrivalPeriod
// to know when replicas arrived on nodes.
func (l *Loop) updateCounter(ctx context.Context) {
	revision := uint64(0)
	l.Node.Glance(func(v state.View) { revision = v.Revision() })
	err := l.Placed.Use(ctx, revision, func(observed.Counts, observed.Arrived, uint64) error { return nil })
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
		// The frontend has ended the creation first, or the term has ended.
	default:
		l.Log.Warn("creation could not be aborted yet", "table_id", uint64(a.Table), "table", a.Name.String(), "error", err)
	}
}

// isGone reports whether an incarnation of a node can't come back. It also returns the reason.
func (l *Loop) isGone(view state.View, id metasrv.NodeID, incarnation metasrv.Incarnation) (bool, string) {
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
