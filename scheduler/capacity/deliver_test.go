package capacity

import (
	"net/http"
	"testing"
	"time"

	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// The sender of a CloudEvents webhook must observe Retry-After. So does the next metasrv leader.
func TestSafeAdviceObservesRetryAfter(t *testing.T) {
	termtest.SkipUnderRace(t)
	withPlant(t, auto, 3, 2700, func(_ *testing.T, p *plant) {
		p.answer, p.retryAfter = http.StatusTooManyRequests, "3600"
		p.pass(30 * time.Minute)
		p.takeOver(true)
		p.pass(firstWatch + 29*time.Minute)
		p.wantSent(add)
		p.answer = http.StatusNoContent
		p.pass(3 * time.Minute)
		p.wantSent(add, add)
	})
}

// After 410 Gone, nothing is sent until a person asks for it.
func TestGonePlatformGetsNoMoreEvents(t *testing.T) {
	termtest.SkipUnderRace(t)
	withPlant(t, auto, 3, 2700, func(_ *testing.T, p *plant) {
		p.answer = http.StatusGone
		p.pass(time.Hour)
		p.wantSent(add)
		p.wantSetBack("410 Gone")
		p.answer = http.StatusNoContent
		p.setMode(auto)
		p.pass(time.Minute)
		p.wantSent(add, add)
	})
}
