package main

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// An answer counts for the member that has given it, whatever its address is.
func TestAnswersCountForWhoGaveThem(t *testing.T) {
	list := &metasrvpb.ListMembersResponse{Header: &metasrvpb.ResponseHeader{ClusterId: 77}}
	for _, id := range []string{"m1", "m2", "m3"} {
		list.Members = append(list.Members, &metasrvpb.Member{Id: id, GrpcAddr: id + ":3002", Voter: true})
	}
	says := func(endpoint, id string, cluster, process uint64) answer {
		return answer{endpoint: endpoint, id: id, status: &metasrvpb.StatusResponse{
			Header: &metasrvpb.ResponseHeader{ClusterId: cluster}, Process: process,
			Member: &metasrvpb.Member{Id: id}, Leader: list.Members[0], LeaderReady: id == "m1",
		}}
	}
	m1, m2, m3 := says("m1:3002", "m1", 77, 1), says("m2:3002", "m2", 77, 2), says("m3:3002", "m3", 77, 3)
	for name, test := range map[string]struct {
		answers []answer
		problem string
		spare   int
	}{
		"all is well":     {[]answer{m1, m2, m3}, "", 1},
		"an alias":        {[]answer{m1, m2, m3, says("alias:3002", "m3", 77, 3)}, "", 1},
		"another cluster": {[]answer{m1, m2, says("m3:3002", "m3", 5, 9)}, "member m3 of another cluster (5) answers at m3:3002", 0},
		"another member":  {[]answer{m1, m2, says("m3:3002", "m2", 77, 2)}, "member m2 answers at m3:3002, which is the address of member m3", 0},
		"a copy":          {[]answer{m1, m2, m3, says("copy:3002", "m3", 77, 9)}, "member m3 runs at m3:3002 and at copy:3002", 1},
	} {
		found := countAnswers(list, test.answers, nil)
		cluster := clusterOf(found.answers, found.members)
		cluster.Faults = append(found.faults, cluster.Faults...)
		v := health.Judge(cluster)
		if (v.State == health.Healthy) != (test.problem == "") || !strings.HasPrefix(strings.Join(v.Problems, ""), test.problem) || v.MemberFailures != test.spare {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

// A member that runs must not be called lost or deaf if the cause is known.
func TestKnownCausesReplaceTheUsualAdvice(t *testing.T) {
	m1, m2 := &metasrvpb.Member{Id: "m1", GrpcAddr: "m1:3002", Voter: true}, &metasrvpb.Member{Id: "m2", GrpcAddr: "m2:3002", Voter: true}
	hangs := answer{id: "m2", endpoint: "m2:3002", err: status.Error(codes.DeadlineExceeded, "too late"), heard: true}
	deaf := answer{id: "m2", endpoint: "m2:3002", status: &metasrvpb.StatusResponse{Member: m2}}
	for want, test := range map[string]struct {
		other    answer
		reported []*metasrvpb.Problem
	}{
		"although the other members hear member m2": {other: hangs},
		"the disk of member m2":                     {deaf, []*metasrvpb.Problem{health.DiskSlow("m2", time.Second).Of(health.KindSlowDisk, "m2")}},
		"member m3 answers at":                      {deaf, []*metasrvpb.Problem{health.OtherAtAddress("m2", "m2:3003", "m3", 0).Of(health.KindWrongAddress, "m2")}},
	} {
		leader := answer{id: "m1", status: &metasrvpb.StatusResponse{Member: m1, Leader: m1, LeaderReady: true, Problems: test.reported}}
		v := health.Judge(clusterOf([]answer{leader, test.other}, []*metasrvpb.Member{m1, m2}))
		if len(v.Problems) != 1 || !strings.Contains(v.Problems[0], want) || strings.Contains(v.Problems[0], "member remove") {
			t.Errorf("the problems are %q, want %q", v.Problems, want)
		}
	}
}
