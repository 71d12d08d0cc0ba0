package monitor

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/recorder"
)

const (
	// A procedure that makes no progress for procedureStallThreshold raises a warning. The check
	// runs every stallCheckPeriod.
	procedureStallThreshold = 30 * time.Minute
	stallCheckPeriod        = 15 * time.Second
	// The pause between risk scans is max(riskScanInterval, riskScanPauseFactor * duration of the
	// last scan). This bounds their CPU use.
	riskScanInterval    = 15 * time.Second
	riskScanPauseFactor = 50
	// problemCheckInterval is the shortest pause of WatchProblems.
	problemCheckInterval = 3 * time.Second
)

// ProcedureProgress summarizes the progress of the running procedures.
type ProcedureProgress struct {
	Running int
	// LongestStall identifies the procedure that has been stalled the longest.
	LongestStall moves.StalledProcedure
	stalledSince time.Time
}

// WatchProblems looks for problems until ctx is done, so that their start times and events don't
// depend on requests. The pause grows with the duration of a check, which bounds the CPU use.
func (m *Monitor) WatchProblems(ctx context.Context) {
	for pause := problemCheckInterval; control.Pause(ctx, pause); {
		began := time.Now()
		m.checkProblems(ctx, began)
		pause = max(problemCheckInterval, cacheTTLPerEvalTime*time.Since(began))
	}
}

func (m *Monitor) checkProblems(ctx context.Context, now time.Time) {
	ctx, cancel := context.WithTimeout(ctx, healthEvaluationTimeout)
	defer cancel()
	t := m.member.Term()
	status, s := m.status(ctx)
	switch leader := status.GetLeader(); {
	case leader == nil:
		known := cmp.Or(m.leaderless.Load(), &recorder.Leaderless{Since: now})
		silent := slices.AppendSeq(slices.Clone(known.Silent), maps.Keys(s.peers.SilentSince))
		slices.Sort(silent)
		m.leaderless.Store(&recorder.Leaderless{Since: known.Since, Silent: slices.Compact(silent)})
	case leader.GetId() != m.member.ID() || status.GetLeaderReady():
		m.leaderless.Store(nil)
	}
	if t == nil || !status.GetLeaderReady() {
		m.starts.regions.UpdateRegions(nil, now)
		return
	}
	// A stale read needs no round trip to the other members.
	stats, err := m.ClusterStats(ctx, &metasrvpb.StatsRequest{Header: &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE}})
	if err != nil {
		return // the health status reports a lasting error
	}
	if stats.GetUnknownNodes() == 0 || now.After(t.Tracker.FirstReportDeadline()) { // or problems may be false alarms
		cluster := s.leaderCluster(status)
		cluster.Stats = stats
		found := health.Evaluate(*cluster)
		t.Events.SetProblems(health.ToProtos(slices.Concat(found.Causes, found.Details)))
	}
}

// Leaderless describes the time since this member last knew a ready metasrv leader.
func (m *Monitor) Leaderless() recorder.Leaderless {
	if known := m.leaderless.Load(); known != nil && time.Since(known.Since) > problemCheckInterval {
		return *known
	}
	return recorder.Leaderless{}
}

// WatchStalledProcedures periodically checks for stalled procedures until ctx is done.
func (m *Monitor) WatchStalledProcedures(ctx context.Context, t *member.Term) {
	defer m.Progress.Store(nil)
	ticker := time.NewTicker(stallCheckPeriod)
	defer ticker.Stop()
	for {
		now := time.Now()
		if running, longest, err := t.Moves.LongestStall(ctx, m.member.View(), now); err == nil {
			m.Progress.Store(&ProcedureProgress{running, longest, now.Add(-longest.For)})
		} else if ctx.Err() == nil {
			m.member.Log().Warn("the progress of procedures can't be read", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// RunRiskScans periodically scans for single-zone regions, stuck table drops and placement rule
// violations, until ctx is done.
func (m *Monitor) RunRiskScans(ctx context.Context, t *member.Term) {
	defer m.risks.Store(nil)
	defer m.violations.Store(nil)
	for pause := riskScanInterval; control.Pause(ctx, pause); {
		began := time.Now()
		if risks, err := m.findRisks(ctx, t); err == nil {
			m.risks.Store(&risks)
		} else if ctx.Err() == nil {
			m.member.Log().Warn("the zones of regions and the dropped tables can't be read", "error", err)
		}
		if pause = riskScanInterval; m.violations.Load() == nil {
			pause = time.Second // a datanode's liveness is still unknown in this term
		}
		pause = max(pause, riskScanPauseFactor*time.Since(began))
	}
}

func (m *Monitor) findRisks(ctx context.Context, t *member.Term) (observed.Risks, error) {
	index, err := m.member.ReplicaCounter().Index(ctx)
	if err != nil {
		return observed.Risks{}, err
	}
	nodes, err := t.Tracker.Nodes(index.View, time.Now())
	if err != nil {
		return observed.Risks{}, err
	}
	if err := m.refreshViolations(ctx, index, nodes); err != nil && ctx.Err() == nil {
		m.member.Log().Warn("the placement of regions can't be checked", "error", err)
	}
	return index.Risks(ctx, nodes)
}
