package capacity

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

const accepted = metasrvpb.DecisionOutcome_DECISION_OUTCOME_ACCEPTED

// An event may wait in a queue of the platform. Until the platform accepts it, the loop withdraws
// obsolete advice.
func TestSafeAdviceCanBeWithdrawn(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	for says, change := range map[string]func(*evenCluster){
		"turned off":            func(p *evenCluster) { p.setMode(modeOff) },
		"only advises now":      func(p *evenCluster) { p.setMode(advising) },
		"was paused":            func(p *evenCluster) { p.pause(0) },
		"forecast have changed": func(p *evenCluster) { p.writes = 2400 },
		"a datanode is silent":  func(p *evenCluster) { p.killLast() },
		"it wants 4 replicas":   func(p *evenCluster) { p.CreateTable("t", 1, 1, 2, 3, 4) },
	} {
		t.Run(says, func(t *testing.T) {
			withEvenCluster(t, modeAuto, 4, 400, func(t *testing.T, p *evenCluster) {
				p.status = http.StatusAccepted
				p.advanceTime(firstPlan)
				p.wantLatest(stateRunning, "without node 1")
				change(p)
				p.advanceTime(firstPlan)
				all := p.decisions()
				d := all[len(all)-1]
				if d.State != stateExpired || !strings.Contains(d.Note, says) {
					t.Errorf("the decision is %v", d)
				}
				_, err := ApplyProgressReport(d, &metasrvpb.ReportDecisionRequest{Outcome: accepted, Reporter: "platform"}, time.Now())
				if !errors.Is(err, metasrv.ErrDecisionEnded) {
					t.Errorf("the platform accepts the advice: %v", err)
				}
			})
		})
	}
}

// The platform may be half-way through advice that it has accepted.
func TestAcceptedAdviceStays(t *testing.T) {
	withEvenCluster(t, modeAuto, 4, 400, func(_ *testing.T, p *evenCluster) {
		p.advanceTime(firstPlan)
		p.reported(p.wantLatest(stateRunning, "without node 1"), accepted)
		p.pause(0)
		p.setMode(modeOff)
		p.advanceTime(firstPlan)
		p.wantLatest(stateRunning, "without node 1")
	})
}

// Confirm sees changes that the loop has not seen yet.
func TestConfirm(t *testing.T) {
	withEvenCluster(t, modeAuto, 4, 400, func(t *testing.T, p *evenCluster) {
		p.advanceTime(firstPlan)
		d := p.wantLatest(stateRunning, "without node 1")
		if withdrawn, err := p.loop.Confirm(t.Context(), d); withdrawn || err != nil {
			t.Errorf("nothing has changed: withdrawn %t, %v", withdrawn, err)
		}
		p.CreateTable("t", 1, 1, 2, 3, 4)
		if withdrawn, err := p.loop.Confirm(t.Context(), d); !withdrawn || err != nil {
			t.Errorf("a new table needs the datanode: withdrawn %t, %v", withdrawn, err)
		}
		p.wantLatest(stateExpired, "it wants 4 replicas")
	})
}
