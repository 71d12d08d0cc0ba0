package health

import (
	"errors"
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
		{Pods{}, BootstrapPending("a", JoinWait{Reason: "b at db-2.db-members.new.svc:3003", MemberSilent: true}), "kubectl -n new get pods"},
		{Pods{}, BootstrapPending("a", JoinWait{Reason: "the data of cluster 7"}), cmdAwaitElection},
	} {
		details := Evaluate(Cluster{Pods: test.pods, ProbeProblems: []Problem{test.problem}}).Details
		got := details[len(details)-1].ToProto()
		onMachine := strings.Contains(got.Text, "systemctl") || strings.Contains(got.Text, "machine")
		if got.Command != test.want || !strings.Contains(got.Text, test.want) || onMachine != (test.want == cmdStartMember) {
			t.Errorf("got %v, want %s", got, test.want)
		}
	}
}

// The offline commands need a stopped member, which a pod of the chart doesn't have by default.
func TestOfflineCommandsInTheChart(t *testing.T) {
	foreign := DatanodesOfOtherCluster(1, []ForeignNode{{Cluster: 7, ID: 1}}, false)
	joining := MemberNotJoined("b", JoinWait{Reason: "a leader", Command: "metasrv recover --help"})
	chart := PodsOf([]*metasrvpb.Member{{Id: "a", RaftAddr: "db-0.db-members.prod.svc:3003"}})
	manifests := PodsOf([]*metasrvpb.Member{{Id: "a", RaftAddr: "db-0.db-members:3003", GrpcAddr: "db-0.db-members.prod.svc:3002"}})
	for want, p := range map[string]Problem{
		"--set-string restore.clusterID=7,restore.from=LOCATION":    foreign,
		"kubectl -n prod exec -it POD -- metasrv recover":           NoLeader(),
		"lose the later ones, stop all members, and run in its pod": LeaderLacksCommittedEntries("a", errors.New("conflict")),
		"members.paused":            joining,
		"component=members && helm": foreign,
	} {
		once := chart.Adapt([]Problem{p})
		got := once[0].String()
		if !strings.Contains(got, want) || strings.Contains(got, ": metasrv re") || got != chart.Adapt(once)[0].String() {
			t.Errorf("got %q, want %q", got, want)
		}
		if got := manifests.Adapt([]Problem{p})[0].String(); strings.Contains(got, want) {
			t.Errorf("without the chart: %q", got)
		}
	}
}
