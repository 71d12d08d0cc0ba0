package console

import (
	"testing"
	"testing/synctest"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestOverviewShowsProblems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const text = "node 3 is slow. Drain it: metactl node drain 3"
		earlier := &metasrvpb.GetHealthResponse{Problems: []string{text}}
		wantPage(t, New(&fakeAPI{empty: true, health: earlier}), "/", `href="nodes/3"`, "<code>metactl node drain 3</code>")

		current := &metasrvpb.GetHealthResponse{Problems: []string{text}, Details: []*metasrvpb.Problem{{
			Text: text, Description: "a clock is wrong", SinceMs: 1000,
			Subjects: []*metasrvpb.ProblemSubject{{Kind: "node", Id: "7"}},
			Steps:    []*metasrvpb.FixStep{{Advice: "Correct it", Command: "timedatectl set-ntp true"}},
		}}}
		wantPage(t, New(&fakeAPI{empty: true, health: current}), "/",
			"<b>A clock is wrong</b> Correct it: <code>timedatectl set-ntp true</code>", `href="nodes/7"`, "Since 1970-01-01 00:00:01 UTC")
	})
}

// A metasrv leader of an earlier release reports no outage, but counts the unserved regions.
func TestOutageUnderAnEarlierLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for unserved, class := range []string{"health degraded", "health outage"} {
			health := &metasrvpb.GetHealthResponse{State: "degraded", Stats: &metasrvpb.StatsResponse{UnservedRegions: uint64(unserved)}}
			wantPage(t, New(&fakeAPI{empty: true, health: health}), "/", class)
		}
	})
}
