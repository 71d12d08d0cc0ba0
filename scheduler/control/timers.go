package control

import (
	"context"
	"math"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/stops"
	"github.com/metasrv/metasrv/internal/timers"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// timerPeriod is the interval at which the timers of silent nodes are updated, and stored if
	// needed.
	timerPeriod = 5 * time.Second
	// clockPeriod is the longest time without a log entry while a deadline runs. The next leader's
	// clock continues from the last entry, so an idle cluster would lose the time since.
	clockPeriod = time.Minute
)

// Downtime is like heartbeat.Tracker.Silence, but includes the silence under earlier leaders.
func (t *Term) Downtime(s heartbeat.NodeStatus, now time.Time) time.Duration {
	key := timers.Key{Kind: storagepb.TimerKind_TIMER_KIND_DATANODE_SILENT, ID: uint64(s.ID)}
	if s.Role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
		key.Kind = storagepb.TimerKind_TIMER_KIND_FRONTEND_SILENT
	}
	silence := t.Tracker.Silence(s, now)
	if s.Reported {
		t.Timers.Stop(key)
	}
	if s.State == metasrvpb.NodeState_NODE_STATE_LIVE {
		return silence
	}
	return t.Timers.Update(key, s.Record.GetIncarnation(), silence)
}

func probationKey(node uint64) timers.Key {
	return timers.Key{Kind: storagepb.TimerKind_TIMER_KIND_NODE_FLAPPING, ID: node}
}

// probationFingerprint identifies the probation of a process. stalledWrites is true if region
// leaders keep its followers out of sync.
func probationFingerprint(incarnation uint64, stalledWrites bool) uint64 {
	if stalledWrites {
		return 2*incarnation + 1
	}
	return 2 * incarnation
}

// updateProbationTimer keeps the rest of a flapping node's probation for the next metasrv leader.
func (t *Term) updateProbationTimer(s heartbeat.NodeStatus, now time.Time) {
	key := probationKey(uint64(s.ID))
	verdict := t.Tracker.Suspects().Verdict()
	if until := verdict.FlapsUntil(s.ID); until.After(now) {
		t.Timers.Update(key, probationFingerprint(s.Record.GetIncarnation(), verdict.HasStalledWrites(s.ID)), until.Sub(now))
	} else {
		t.Timers.Stop(key)
	}
}

// resumeProbations continues the stored probations of flapping nodes. The timers must be loaded.
func (t *Term) resumeProbations(now time.Time) error {
	records, err := heartbeat.Nodes(t.View())
	if err != nil {
		return err
	}
	for _, record := range records {
		id := record.GetPeer().GetId()
		incarnation := record.GetIncarnation()
		fingerprint, left := t.Timers.Take(probationKey(id))
		stalledWrites := fingerprint == probationFingerprint(incarnation, true)
		if left > 0 && fingerprint == probationFingerprint(incarnation, stalledWrites) {
			t.Tracker.Suspects().ResumeProbation(metasrv.NodeID(id), metasrv.Incarnation(incarnation), left, stalledWrites, now)
		}
	}
	return nil
}

// storeTimers keeps the stored timers up to date until ctx is cancelled.
func (t *Term) storeTimers(ctx context.Context) {
	for age := timerPeriod; Pause(ctx, timerPeriod); age += timerPeriod {
		if err := t.storeTimersOnce(ctx, age%clockPeriod == 0 && t.hasDeadlines()); err != nil && ctx.Err() == nil {
			t.Log.Debug("the timers could not be stored yet", "error", err) // the health status says why writes fail
		}
	}
}

// hasDeadlines reports whether a retention or a reserved stop waits for the leader time.
func (t *Term) hasDeadlines() bool {
	view := t.View()
	for _, err := range catalog.RetainedIDs(view, 0, math.MaxUint64-1) {
		if err == nil { // the loop that purges tables reports errors
			return true
		}
	}
	return len(stops.Current(view, t.Now()).Stops) > 0
}

func (t *Term) storeTimersOnce(ctx context.Context, force bool) error {
	view, now := t.View(), time.Now()
	nodes, err := t.Tracker.Nodes(view, now)
	if err != nil {
		return err
	}
	for _, s := range nodes {
		t.Downtime(s, now)
		if view.ClusterVersion() >= timers.ProbationMinVersion {
			t.updateProbationTimer(s, now)
		}
	}
	return t.Timers.Store(force, func(cmd *storagepb.Timers) error {
		if view.ClusterVersion() < timers.MinVersion {
			return metasrv.ErrClusterVersion.With("timers need cluster version %d", timers.MinVersion)
		}
		return t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_STORE_TIMERS, cmd)
	})
}
