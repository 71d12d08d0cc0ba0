package capacity

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// After a long stop of all members, advice waits until half an hour of loads is recorded. A short
// stop delays nothing.
func TestNoAdviceFromAStaleHistory(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	for _, test := range []struct {
		stopped time.Duration
		writes  float32
		kind    metasrvpb.DecisionKind
		stale   bool
	}{{6 * time.Hour, 3600, kindAdd, true}, {6 * time.Hour, 400, kindRemove, true}, {5 * time.Minute, 3600, kindAdd, false}} {
		withEvenCluster(t, modeAuto, 4, test.writes, func(_ *testing.T, p *evenCluster) {
			started := time.Now()
			p.edit = func(r *history.Report, now time.Time) {
				r.Since = r.Hours[0].Start
				for ago := time.Hour; ago > 0; ago -= time.Minute {
					if at := now.Truncate(time.Minute).Add(-ago); !at.Before(started) || started.Sub(at) > test.stopped {
						r.Minutes = append(r.Minutes, history.Interval{Start: at.Unix()})
					}
				}
			}
			if test.stale {
				p.advanceTime(29 * time.Minute)
				p.wantSent()
				p.wantHeldBack("out of date")
			}
			p.advanceTime(firstPlan)
			p.wantSent(test.kind)
		})
	}
}
