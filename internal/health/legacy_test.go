package health

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestStatusOfAnEarlierRelease(t *testing.T) {
	v := Evaluate(Cluster{Leader: &metasrvpb.StatusResponse{
		LeaderReady: true, Problems: []*metasrvpb.Problem{{Kind: KindSlowDisk, Member: "m2", Text: "slow"}},
		FailoverPaused: "paused", LeaseWaits: []string{"lease"}, GroupProblems: []string{"group"}, Notices: []string{"backup"},
	}})
	texts := []string{"slow", msgFailoverPaused + "paused", "lease. Start", "group. Start"}
	if v.State != Degraded || !slices.EqualFunc(v.Problems, texts, strings.HasPrefix) || !slices.Equal(v.Notices, []string{"backup"}) {
		t.Errorf("%s: %q, %q", v.State, v.Problems, v.Notices)
	}
	kinds := []string{KindSlowDisk, KindFailoverPaused, KindLeaseWait, KindGroupUnhealthy, "unknown"}
	if !slices.EqualFunc(v.Details, kinds, func(p Problem, kind string) bool { return p.kind == kind && p.severity != 0 }) {
		t.Errorf("the details are %v", ToProtos(v.Details))
	}
	for text, want := range map[string]JoinWait{
		"a cluster. Run: metactl member add m4": {Reason: "a cluster", Command: "metactl member add m4"},
		"m3 does not answer":                    {Reason: "m3 does not answer", MemberSilent: true},
	} {
		if got := JoinWaitOf(&metasrvpb.StatusResponse{WaitsFor: text}); got != want {
			t.Errorf("%q: %+v", text, got)
		}
	}
}

func TestWordingDecidesNothing(t *testing.T) {
	for _, text := range []string{"other words", "the disk of member m1 is full", "m3 does not answer. Run: metactl status"} {
		leader := &metasrvpb.StatusResponse{LeaderReady: true, DiskFull: text, FullDiskMemberIds: []string{"m2"}}
		follower := &metasrvpb.StatusResponse{DiskFull: text, FullDiskMemberIds: []string{"m2"}}
		v := Evaluate(Cluster{Leader: leader, Members: []Member{{ID: "m1", Status: leader}, {ID: "m2", Status: follower}}})
		if v.State != Unavailable || len(v.Details) != 1 || !slices.Equal(v.Details[0].subjects, []subject{{subjectMember, "m2"}}) {
			t.Errorf("%q: %s, %v", text, v.State, ToProtos(v.Details))
		}
		for _, wait := range []*metasrvpb.JoinWait{{MemberSilent: true}, {Command: "metactl member add m4"}} {
			s := &metasrvpb.StatusResponse{WaitsFor: text, JoinWait: wait, Problems: []*metasrvpb.Problem{{Kind: KindPeerTLS}}}
			if IsBlockedOnlyByTLS(s) == wait.MemberSilent || MemberNotJoined("m4", JoinWaitOf(s)).command != cmp.Or(wait.Command, cmdRestartMember) {
				t.Errorf("%q overrides %v", text, wait)
			}
		}
	}
}

func TestReleasedFieldHasTheRemedyOfAGroup(t *testing.T) {
	got := GroupProblemText(GroupUnhealthy("g", "group g waits", "See", "metactl quarantine show").ToProto())
	if want := "group g waits. See: metactl quarantine show"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
