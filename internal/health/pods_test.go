package health

import (
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestCommandsForPods(t *testing.T) {
	pods := PodsOf([]*metasrvpb.Member{
		{Id: "db-1-x7", RaftAddr: "db-1.db-members.prod.svc:3003"},
		{Id: "b", RaftAddr: "db-2.db-members:3003", GrpcAddr: "db-2.db-members.prod.svc.cluster.local:3002"},
		{Id: "outside", RaftAddr: "db-3.a.b.svcs.example:3003", GrpcAddr: "10.0.0.1:3002"},
	})
	for _, test := range []struct {
		pods    Pods
		problem Problem
		want    string
	}{
		{pods, MemberUnresponsive("db-1-x7", time.Minute), "kubectl -n prod describe pod db-1"},
		{pods, MemberUnresponsive("outside", time.Minute), cmdStartMember},
		{pods, fromProto(AuthMissing("b").ToProto()), "kubectl -n prod delete pod db-2"},
		{pods, ConnectionLimitReached("b", 1), "kubectl -n prod delete pod db-2"},
		{pods, DuplicateMember("b", "twice"), "kubectl -n prod describe pod db-2"},
		{pods, DiskFull("full", []string{"b"}), "kubectl -n prod edit pvc data-db-2"},
		{pods, DiskFull("full", []string{"b", "db-1-x7"}), "kubectl -n prod edit pvc data-POD"},
		{pods, MembersMissing(1, []string{"lost"}, true, true), "kubectl -n prod get pods"},
		{pods, NoLeader(), "kubectl -n prod get pods"},
		{Pods{}, NoLeader(), cmdStartMember},
		{Pods{}, BootstrapPending("a", JoinWait{Reason: "b at db-2.db-members.new.svc:3003"}), "kubectl -n new get pods"},
	} {
		details := Evaluate(Cluster{Pods: test.pods, ProbeProblems: []Problem{test.problem}}).Details
		got := details[len(details)-1].ToProto()
		onMachine := strings.Contains(got.Text, "systemctl") || strings.Contains(got.Text, "machine")
		if got.Command != test.want || !strings.Contains(got.Text, test.want) || onMachine != (test.want == cmdStartMember) {
			t.Errorf("got %v, want %s", got, test.want)
		}
	}
}
