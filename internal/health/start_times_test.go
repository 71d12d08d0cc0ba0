package health

import (
	"slices"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func wantStarts(t *testing.T, problems []Problem, seconds ...int64) {
	t.Helper()
	if !slices.EqualFunc(problems, seconds, func(p Problem, s int64) bool { return p.sinceMs == 1000*s }) {
		t.Errorf("want the start times %v: %v", seconds, ToProtos(problems))
	}
}

func TestStartTimesLastAsLongAsTheirProblems(t *testing.T) {
	var starts StartTimes
	at := func(second int64, problems ...Problem) []Problem {
		return starts.Update(problems, time.Unix(second, 0))
	}
	wantStarts(t, at(1, NodeDiskFull(2), ProcedureStalled(5, time.Minute)), 1, 1)
	// Another example or another text is the same problem. Another procedure is a new problem.
	wantStarts(t, at(2, NodeDiskFull(1).OnMoreNodes(1), ProcedureStalled(5, time.Hour), ProcedureStalled(6, time.Hour)), 1, 1, 2)
	wantStarts(t, at(30, NoLeader().Since(time.Unix(10, 0))), 10)
	wantStarts(t, at(40, NoLeader().Since(time.UnixMilli(10_001)), NodeDiskFull(2)), 10, 40)
	wantStarts(t, at(50, NoLeader().Since(time.Unix(45, 0))), 45)
}

func TestProbeProblemsTakeTheTimeOfTheLeader(t *testing.T) {
	known := []Problem{MemberUnresponsive("m2", time.Minute).Since(time.Unix(1, 0)), MemberNotReady("m3", "slow", true).Since(time.Unix(2, 0))}
	v := Evaluate(Cluster{
		Leader:        &metasrvpb.StatusResponse{LeaderReady: true, Details: ToProtos(known)},
		ProbeProblems: []Problem{MemberUnreachable("m2", "refused", true), ClientPortHangs("m3", "timeout", false), MemberUnreachable("m4", "refused", true)},
		Now:           time.Unix(9, 0),
	})
	wantStarts(t, v.Details, 1, 2, 9)
}
