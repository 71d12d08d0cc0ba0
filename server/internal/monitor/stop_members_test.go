package monitor

import (
	"fmt"
	"testing"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestOnlyLinkBetweenTwoVotersMayNotStop(t *testing.T) {
	members := map[string]memberState{
		"m1": {voter: true},
		"m2": {voter: true, links: []*peerpb.Link{{MemberId: "m3", State: peerpb.LinkState_LINK_STATE_DOWN}}},
		"m3": {voter: true},
	}
	for id, want := range map[string]string{"m1": "[the voters m2, m3 would be left, but links between them are down or stalled]", "m2": "[]", "m3": "[]"} {
		plan := StopPlan{Verdict: &metasrvpb.StopVerdict{}, Current: &storagepb.StopReservations{}}
		if err := plan.addMembers(members, []string{id}); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(plan.Verdict.Reasons); got != want {
			t.Errorf("stop of %s: got %s, want %s", id, got, want)
		}
	}
}

func TestStalledLinkGivesNoMajority(t *testing.T) {
	members := map[string]memberState{
		"m1": {voter: true},
		"m2": {voter: true},
		"m3": {voter: true, links: []*peerpb.Link{{MemberId: "m1", State: peerpb.LinkState_LINK_STATE_STALLED}}},
	}
	for id, want := range map[string]string{"m1": "[]", "m2": "[the voters m1, m3 would be left, but links between them are down or stalled]", "m3": "[]"} {
		plan := StopPlan{Verdict: &metasrvpb.StopVerdict{}, Current: &storagepb.StopReservations{}}
		if err := plan.addMembers(members, []string{id}); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(plan.Verdict.Reasons); got != want {
			t.Errorf("stop of %s: got %s, want %s", id, got, want)
		}
	}
}

// Members of earlier releases respond to a probe of their links, but report none.
func TestMembersWithoutLinksAreProbedOnce(t *testing.T) {
	for _, test := range []struct {
		follower memberState
		want     string
	}{
		{memberState{voter: true, isFresh: true}, "[m2 m3]"},
		{memberState{voter: true, isFresh: true, hasFreshLinks: true}, "[]"},
	} {
		members := map[string]memberState{"m1": {voter: true, isFresh: true, hasFreshLinks: true}, "m2": test.follower, "m3": test.follower}
		plan := StopPlan{Verdict: &metasrvpb.StopVerdict{}, Current: &storagepb.StopReservations{}}
		if err := plan.addMembers(members, []string{"m1"}); err != nil {
			t.Fatal(err)
		}
		if len(plan.Verdict.Reasons) > 0 {
			t.Errorf("%+v: the stop is refused: %s", test.follower, plan.Verdict.Reasons)
		}
		if got := fmt.Sprint(plan.assumedMembers); got != test.want {
			t.Errorf("%+v: the members to probe are %s, want %s", test.follower, got, test.want)
		}
	}
}
