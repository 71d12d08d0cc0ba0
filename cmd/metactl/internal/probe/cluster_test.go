package probe

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A response is attributed to the member that sent it, whatever its address is.
func TestResponsesAreAttributedByMemberID(t *testing.T) {
	list := &metasrvpb.ListMembersResponse{Header: &metasrvpb.ResponseHeader{ClusterId: 77}}
	for _, id := range []string{"m1", "m2", "m3"} {
		list.Members = append(list.Members, &metasrvpb.Member{Id: id, GrpcAddr: id + ":3002", Voter: true})
	}
	says := func(endpoint, id string, cluster, process uint64) Result {
		return Result{Endpoint: endpoint, ID: id, Status: &metasrvpb.StatusResponse{
			Header: &metasrvpb.ResponseHeader{ClusterId: cluster}, Process: process,
			Member: &metasrvpb.Member{Id: id}, Leader: list.Members[0], LeaderReady: id == "m1",
		}}
	}
	m1, m2, m3 := says("m1:3002", "m1", 77, 1), says("m2:3002", "m2", 77, 2), says("m3:3002", "m3", 77, 3)
	for name, test := range map[string]struct {
		results []Result
		problem string
		spare   int
	}{
		"all is well":     {[]Result{m1, m2, m3}, "", 1},
		"an alias":        {[]Result{m1, m2, m3, says("alias:3002", "m3", 77, 3)}, "", 1},
		"another cluster": {[]Result{m1, m2, says("m3:3002", "m3", 5, 9)}, "member m3 of another cluster (5) responds at m3:3002", 0},
		"another member":  {[]Result{m1, m2, says("m3:3002", "m2", 77, 2)}, "member m2 responds at m3:3002, which is the address of member m3", 0},
		"a copy":          {[]Result{m1, m2, m3, says("copy:3002", "m3", 77, 9)}, "member m3 runs at m3:3002 and at copy:3002", 1},
	} {
		found := mergeProbes(list, test.results, nil)
		cluster := HealthInput(found.Results, found.Members)
		cluster.ProbeProblems = append(found.Problems, cluster.ProbeProblems...)
		v := health.Evaluate(cluster)
		if (v.State == health.Healthy) != (test.problem == "") || !strings.HasPrefix(strings.Join(v.Problems, ""), test.problem) ||
			v.MemberFailures != test.spare {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

// A member that runs must not be reported as lost or cut off if the cause is known.
func TestKnownCausesReplaceTheUsualAdvice(t *testing.T) {
	m1, m2 := &metasrvpb.Member{Id: "m1", GrpcAddr: "m1:3002", Voter: true}, &metasrvpb.Member{Id: "m2", GrpcAddr: "m2:3002", Voter: true}
	hangs := Result{ID: "m2", Endpoint: "m2:3002", Err: status.Error(codes.DeadlineExceeded, "too late"), activeInRaft: true}
	deaf := Result{ID: "m2", Endpoint: "m2:3002", Status: &metasrvpb.StatusResponse{Member: m2}}
	for want, test := range map[string]struct {
		other    Result
		reported []*metasrvpb.Problem
	}{
		"although the other members hear member m2": {other: hangs},
		"the disk of member m2":                     {deaf, []*metasrvpb.Problem{health.DiskSlow("m2", time.Second).ToProto()}},
		"member m3 responds at":                     {deaf, []*metasrvpb.Problem{health.WrongMemberAtAddress("m2", "m2:3003", "m3", 0).ToProto()}},
	} {
		leader := Result{ID: "m1", Status: &metasrvpb.StatusResponse{Member: m1, Leader: m1, LeaderReady: true, Problems: test.reported}}
		v := health.Evaluate(HealthInput([]Result{leader, test.other}, []*metasrvpb.Member{m1, m2}))
		if len(v.Problems) != 1 || !strings.Contains(v.Problems[0], want) || strings.Contains(v.Problems[0], "member remove") {
			t.Errorf("the problems are %q, want %q", v.Problems, want)
		}
	}
}

func TestWaitingSuccessorIsNoWrongAddress(t *testing.T) {
	list := &metasrvpb.ListMembersResponse{Members: []*metasrvpb.Member{{Id: "m1", GrpcAddr: "a:1"}}}
	for id, want := range map[string]int{"m1-5f3a09c2": 0, "m2-5f3a09c2": 1} {
		result := Result{Endpoint: "a:1", ID: id, Status: &metasrvpb.StatusResponse{WaitsFor: "its turn"}}
		if got := wrongAddressProblems(list, []Result{result}); len(got) != want {
			t.Errorf("%s: got %v, want %d problems", id, got, want)
		}
	}
}

// A member that has missed a membership change must not decide what counts as a majority.
func TestNewestMemberListIsPreferred(t *testing.T) {
	list := func(index uint64, leads bool) *metasrvpb.ListMembersResponse {
		return &metasrvpb.ListMembersResponse{
			Header: &metasrvpb.ResponseHeader{Member: "m1"}, ConfigurationIndex: index, Members: []*metasrvpb.Member{{Id: "m1", Leader: leads}},
		}
	}
	for name, test := range map[string]struct {
		preferred, other *metasrvpb.ListMembersResponse
	}{
		"no leader":                 {list(9, false), list(3, false)},
		"the leader's list":         {list(9, true), list(9, false)},
		"the leader's older list":   {list(3, true), list(9, false)},
		"a leader that was deposed": {list(9, true), list(3, true)},
	} {
		if !supersedes(test.preferred, test.other) || supersedes(test.other, test.preferred) {
			t.Errorf("%s: %v is not preferred to %v", name, test.preferred, test.other)
		}
	}
}
