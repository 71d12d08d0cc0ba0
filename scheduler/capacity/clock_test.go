package capacity

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// recordAhead records advice to add a datanode by a clock that is a day ahead.
func (p *evenCluster) recordAhead(state metasrvpb.DecisionState, edit func(d *metasrvpb.Decision, ms int64)) {
	p.t.Helper()
	ms := time.Now().Add(24 * time.Hour).UnixMilli()
	d := &metasrvpb.Decision{Policy: capacityPolicy, Kind: kindAdd, State: state, DecidedAtMs: ms, NeededAtMs: ms}
	edit(d, ms)
	p.MustPropose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{d}})
}

// Cooldowns and timeouts keep their length if they began while the clock was a day ahead.
func TestClockWasAhead(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	t.Run("rest", func(t *testing.T) {
		withEvenCluster(t, modeAuto, 3, 2700, func(_ *testing.T, p *evenCluster) {
			p.recordAhead(stateAdmitted, func(*metasrvpb.Decision, int64) {})
			d := p.decisions()[0]
			d.State, d.StartedAtMs, d.EndedAtMs = stateDone, d.DecidedAtMs, d.DecidedAtMs
			p.MustPropose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{d}})
			p.advanceTime(decision.DefaultAddNodeCooldown - time.Minute)
			p.wantSent()
			p.advanceTime(firstPlan)
			p.wantSent(kindAdd)
		})
	})
	t.Run("Retry-After", func(t *testing.T) {
		withEvenCluster(t, modeAuto, 3, 2700, func(_ *testing.T, p *evenCluster) {
			p.recordAhead(stateAdmitted, func(d *metasrvpb.Decision, ms int64) { d.RetryAtMs = ms + time.Hour.Milliseconds() })
			p.advanceTime(59 * time.Minute)
			p.wantSent()
			p.advanceTime(2 * time.Minute)
			p.wantSent(kindAdd)
		})
	})
}
