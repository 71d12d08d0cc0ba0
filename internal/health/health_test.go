package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestEvaluate(t *testing.T) {
	ready, leader := &metasrvpb.StatusResponse{Leader: &metasrvpb.Member{Id: "m1"}}, &metasrvpb.StatusResponse{LeaderReady: true}
	old := &metasrvpb.StatusResponse{Leader: &metasrvpb.Member{Id: "m1"}, NotReady: "its state is old"}
	members := func(all ...*metasrvpb.StatusResponse) (members []Member) {
		for i, s := range all {
			members = append(members, Member{ID: fmt.Sprintf("m%d", i+1), Voter: true, Status: s})
		}
		return members
	}
	for want, c := range map[string]Cluster{
		"healthy; 1 more member may fail": {Leader: leader, Members: append(members(leader, ready, ready), Member{ID: "m4", NonVoter: true, Status: ready})},
		"healthy; 2 more members may fail, and 1 more datanode may fail": {
			Leader: leader, Members: members(leader, ready, ready, ready, ready), Stats: &metasrvpb.StatsResponse{DatanodeFailures: proto.Uint32(1)},
		},
		"degraded; no more member may fail": {Leader: leader, Members: members(leader, ready, old)},
		"degraded; 1 more member may fail":  {Leader: leader, Members: members(leader, ready, ready, ready, nil), ProbeProblems: []Problem{MemberUnresponsive("m5", time.Minute)}},
		"degraded; 1 more member may fail, and no more datanode may fail": {
			Leader: leader, Members: members(leader, ready, ready), Stats: &metasrvpb.StatsResponse{ShortRegions: 2, DatanodeFailures: proto.Uint32(0)},
		},
		"unavailable": {Members: members(nil, nil, &metasrvpb.StatusResponse{NotReady: "no leader"}), ProbeProblems: []Problem{NoLeader()}},
	} {
		if got := Evaluate(c).String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// Each full disk is named once, also if no majority has space left.
func TestFullDisks(t *testing.T) {
	full := func(text string) *metasrvpb.StatusResponse {
		return &metasrvpb.StatusResponse{Leader: &metasrvpb.Member{Id: "m1"}, LeaderReady: true, DiskFull: text, NotReady: "its disk is full"}
	}
	const m2, m3, both = "the disk of member m2 is full: 3 MiB left", "the disk of member m3 is full",
		"writes and elections need free disk space on a majority, but the disk of member m2 is full, the disk of member m3 is full"
	well := &metasrvpb.StatusResponse{LeaderReady: true}
	for _, test := range []struct {
		leader *metasrvpb.StatusResponse
		wants  []string
	}{{full(both), []string{both}}, {well, []string{m2, m3}}, {full("the disk of member m1 is full"), []string{"the disk of member m1 is full", m2, m3}}} {
		v := Evaluate(Cluster{Leader: test.leader, Members: []Member{
			{ID: "m1", Voter: true, Status: test.leader}, {ID: "m2", Voter: true, Status: full(m2)}, {ID: "m3", Voter: true, Status: full(m3)},
		}})
		if !slices.EqualFunc(v.Problems, test.wants, strings.HasPrefix) || (v.State == Unavailable) != (test.leader != well) {
			t.Errorf("%s:\n%s", v.State, strings.Join(v.Problems, "\n"))
		}
	}
}

func TestProblemsOfRegions(t *testing.T) {
	v := Evaluate(Cluster{Leader: &metasrvpb.StatusResponse{LeaderReady: true}, Stats: &metasrvpb.StatsResponse{
		UnservedRegions: 3, LostRegions: 1, ShortRegions: 4,
		UnservedRemedy: &metasrvpb.RegionRemedy{Step: metasrvpb.RegionStep_REGION_STEP_START_NODE, NodeId: 7, Regions: 2},
		ShortRemedy:    &metasrvpb.RegionRemedy{Step: metasrvpb.RegionStep_REGION_STEP_START_NODE, NodeId: 7, Regions: 3},
	}})
	want := []string{
		"1 region is lost, because no datanode has all rows. What each needs: metactl region list --problem",
		"2 regions can't be written. Start node 7 again, with its data folder. Then wait for the regions: metactl status --wait 10m. " +
			"If the node is lost for good, see what going on without it would lose: metactl region recover --node 7",
		"4 regions are short of complete replicas. Start node 7 again, with its data folder. Then wait for the regions: metactl status --wait 10m. " +
			"That helps 3 of them; the others: metactl region list --problem",
	}
	if !slices.Equal(v.Problems, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(v.Problems, "\n"), strings.Join(want, "\n"))
	}
}

// A node that may have the only complete replica of a region must keep its disk, and can't be
// drained.
func TestDrainIsAdvisedOnlyIfItCanEnd(t *testing.T) {
	start := func(node uint64) *metasrvpb.RegionRemedy {
		return &metasrvpb.RegionRemedy{Step: metasrvpb.RegionStep_REGION_STEP_START_NODE, NodeId: node, Regions: 1}
	}
	for name, c := range map[string]struct {
		stats *metasrvpb.StatsResponse
		want  bool
	}{
		"all regions can be written":         {&metasrvpb.StatsResponse{}, true},
		"a region waits for another node":    {&metasrvpb.StatsResponse{UnservedRegions: 1, UnservedRemedy: start(8)}, true},
		"a region waits for the node":        {&metasrvpb.StatsResponse{UnservedRegions: 1, UnservedRemedy: start(7)}, false},
		"a region waits for an unnamed node": {&metasrvpb.StatsResponse{UnservedRegions: 2, UnservedRemedy: start(8)}, false},
		"a lost region needs the node":       {&metasrvpb.StatsResponse{UnservedRegions: 1, LostRegions: 1, LostRemedy: start(7)}, false},
	} {
		for step, advice := range map[metasrvpb.RegionStep]string{
			metasrvpb.RegionStep_REGION_STEP_START_NODE: "If node 7 stays down, rebuild its replicas elsewhere: metactl node drain 7",
			metasrvpb.RegionStep_REGION_STEP_MEND_DISK:  "free or replace its disk. To move its replicas away: metactl node drain 7",
		} {
			c.stats.ShortRegions, c.stats.ShortRemedy = 1, &metasrvpb.RegionRemedy{Step: step, NodeId: 7, Regions: 1}
			text := strings.Join(Evaluate(Cluster{Stats: c.stats}).Problems, "\n")
			if got := strings.HasSuffix(text, advice); got != c.want {
				t.Errorf("%s:\n%s", name, text)
			}
		}
	}
}
