package autoadmin

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Both regions of an overloaded node have just moved. A plan must not count on moves that can't
// begin.
func TestOnlyAutomaticReliefShortensTheCooldown(t *testing.T) {
	for mode, want := range map[metasrvpb.PolicyMode]int{metasrvpb.PolicyMode_POLICY_MODE_AUTO: 1, modeAdvise: 0} {
		o := playOverload(50, 0, func(o *SimulatedLoop) {
			for _, p := range o.settings.Policies {
				p.Mode = mode
			}
			for _, id := range []metasrv.RegionID{metasrv.NewRegionID(metasrv.FirstTableID, 0), metasrv.NewRegionID(metasrv.FirstTableID, 1)} {
				at := newRounds().now.Add(-time.Hour)
				o.lastChanges[id] = changeTimes{leaderChangedAt: at, movedAt: at}
			}
		})
		if len(o.decisions) != want {
			t.Errorf("%v: got the decisions %v, want %d", mode, o.decisions, want)
		}
	}
}
