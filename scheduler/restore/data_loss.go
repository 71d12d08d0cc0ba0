package restore

import (
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
)

// finalReportHeartbeats is how many heartbeats a live node may need for a final report. After a
// reconnect, up to ten have no log positions.
const finalReportHeartbeats = 15

// acceptedLoss is an operator's consent to give up unreported replicas.
type acceptedLoss struct {
	// tables is empty for all tables.
	tables []metasrv.TableID
	// liveNodesDeadline is when the replicas of live nodes are given up too.
	liveNodesDeadline time.Time
}

// covers reports whether a, which may be nil, applies to a table.
func (a *acceptedLoss) covers(id metasrv.TableID) bool {
	return a != nil && (len(a.tables) == 0 || slices.Contains(a.tables, id))
}

// AcceptDataLoss stops waiting for unreported replicas, and discards the replicas of tables that
// can't be adopted. If tables is empty, it applies to all tables and groups. It first waits for the
// reports of all running datanodes.
func (l *Loop) AcceptDataLoss(ctx context.Context, tables []metasrv.TableID) error {
	if state.RestoredAt(l.View()) == 0 {
		return nil
	}
	if end := l.Tracker.InheritedLeaseExpiry(); end.After(l.shortLeasesEnd()) && time.Now().Before(end) {
		return metasrv.ErrReplicaLeads.With("a silent datanode may write under a lease from before the restore for another %s: try again then",
			time.Until(end).Round(time.Second))
	}
	if !control.Pause(ctx, time.Until(l.shortLeasesEnd())) {
		return context.Cause(ctx)
	}
	// Detach from the caller's context. In a large cluster the rounds outlast the caller's
	// deadline, and would otherwise start over with each retry.
	ctx, cancel := context.WithTimeout(l.Context(), acceptDataLossTimeout)
	defer cancel()
	// First reconcile without data loss until nothing changes, because each round may find more
	// replicas. Only then accept the loss.
	accepted := &acceptedLoss{tables, time.Now().Add(min(finalReportHeartbeats*l.Tracker.Config().Interval, acceptDataLossTimeout/2))}
	for _, loss := range []*acceptedLoss{nil, accepted} {
		for {
			busy, err := l.reconcileOnce(ctx, loss)
			if err != nil {
				return err
			}
			if !busy {
				break
			}
			if !control.Pause(ctx, minRoundDelay) {
				return context.Cause(ctx)
			}
		}
	}
	if len(tables) > 0 {
		return nil
	}
	return l.forEachRestoredGroup(l.View(), true, func(g *storagepb.GroupRecord, plan heartbeat.GroupPlan) error {
		if plan.Elect == 0 {
			return nil
		}
		return l.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CHANGE_GROUP, plan.Command(g))
	})
}
