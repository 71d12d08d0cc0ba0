package health

import (
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestSilentZoneWithTheMajority(t *testing.T) {
	v := Evaluate(Cluster{
		Members: []Member{
			{ID: "m1", Voter: true, Zone: "a"}, {ID: "m2", Voter: true, Zone: "a"},
			{ID: "m3", Voter: true, Zone: "b", Status: &metasrvpb.StatusResponse{}},
		},
		ProbeProblems: []Problem{MemberUnreachable("m1", "no response", false), MemberUnreachable("m2", "no response", false), NoLeader()},
	})
	if v.State != Unavailable {
		t.Errorf("the state is %s", v.State)
	}
	const want = `zone "a" is silent: nothing is heard from members m1 and m2. The cluster has no metasrv leader`
	if len(v.Problems) != 1 || !strings.HasPrefix(v.Problems[0], want) {
		t.Errorf("the problems are %q", v.Problems)
	}
	for _, p := range v.Details {
		if strings.Contains(p.String(), cmdStartMember) {
			t.Errorf("%s advises a start: %s", p.kind, p)
		}
	}
}

func TestSilentZoneHidesNoOtherFault(t *testing.T) {
	v := Evaluate(Cluster{
		Leader:        &metasrvpb.StatusResponse{LeaderReady: true},
		ProbeProblems: []Problem{MemberUnresponsive("m3", time.Minute), MemberUnresponsive("m4", time.Hour)},
		Stats: &metasrvpb.StatsResponse{
			SilentZones:  []*metasrvpb.SilentZone{{Name: "c", DatanodeIds: []uint64{3}, PresumedMemberIds: []string{"m3"}}},
			ShortRegions: 1, ShortRemedy: &metasrvpb.RegionRemedy{Step: metasrvpb.RegionStep_REGION_STEP_START_NODE, Regions: 1, NodeId: 1},
		},
	})
	wants := []string{"Member m3 is silent too", "member m4 has not responded", "Start node 1"}
	if len(v.Problems) != len(wants) {
		t.Fatalf("the problems are %q", v.Problems)
	}
	for i, want := range wants {
		if !strings.Contains(v.Problems[i], want) {
			t.Errorf("%q lacks %q", v.Problems[i], want)
		}
	}
}
