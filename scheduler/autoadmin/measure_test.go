package autoadmin

import (
	"testing"
	"testing/synctest"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A new metasrv leader first needs 10 minutes of load. Then it measures the effects of decisions
// that have ended in an earlier term.
func TestNewLeaderMeasuresTheMean(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 4)
		defer func() { w.end() }()
		ended := func() *metasrvpb.Decision {
			for _, d := range w.decisions() {
				if d.State == metasrvpb.DecisionState_DECISION_STATE_DONE {
					return d
				}
			}
			return nil
		}
		for range 40 {
			if ended() == nil {
				w.pass(time.Minute)
			}
		}
		d := ended()
		if d == nil {
			t.Fatalf("decisions: %v", w.decisions())
		}
		w.pass(time.Until(time.UnixMilli(d.EndedAtMs).Add(minMeasureDelay - 10*time.Second)))
		w.lead()
		w.pass(5 * time.Minute)
		if d := ended(); d.Measured != nil {
			t.Errorf("measured after 5 minutes: %v", d)
		}
		w.pass(6 * time.Minute)
		if d := ended(); d.Measured == nil {
			t.Errorf("not measured after 11 minutes: %v", d)
		}
	})
}
