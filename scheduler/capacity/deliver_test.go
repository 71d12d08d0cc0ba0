package capacity

import (
	"net/http"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// The sender of a CloudEvents webhook must observe Retry-After. So does the next metasrv leader.
func TestSafeAdviceObservesRetryAfter(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	withEvenCluster(t, modeAuto, 3, 2700, func(_ *testing.T, p *evenCluster) {
		p.status, p.retryAfter = http.StatusTooManyRequests, "3600"
		p.advanceTime(30 * time.Minute)
		p.takeOver(true)
		p.advanceTime(warmUp + 29*time.Minute)
		p.wantSent(kindAdd)
		p.status = http.StatusNoContent
		p.advanceTime(3 * time.Minute)
		p.wantSent(kindAdd, kindAdd)
	})
}

// After 410 Gone, nothing is sent until a person asks for it.
func TestGonePlatformGetsNoMoreEvents(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	withEvenCluster(t, modeAuto, 3, 2700, func(_ *testing.T, p *evenCluster) {
		p.status = http.StatusGone
		p.advanceTime(time.Hour)
		p.wantSent(kindAdd)
		p.wantSetBack("410 Gone")
		p.status = http.StatusNoContent
		p.setMode(modeAuto)
		p.advanceTime(time.Minute)
		p.wantSent(kindAdd, kindAdd)
	})
}

// The status and the alert report a platform that is gone, also if a person approves each decision.
func TestGonePlatformIsReportedInModeAdvise(t *testing.T) {
	withEvenCluster(t, advising, 3, 2700, func(_ *testing.T, p *evenCluster) {
		p.status = http.StatusGone
		p.advanceTime(warmUp + time.Minute)
		p.MustPropose(storagepb.CommandKind_COMMAND_KIND_REVIEW_DECISION, &storagepb.ReviewDecision{DecisionId: 1, Approve: true, Reviewer: "ann"})
		p.advanceTime(time.Minute)
		p.wantSetBack("410 Gone")
	})
}
