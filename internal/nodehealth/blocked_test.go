package nodehealth

import (
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestBlockedReportIsBounded(t *testing.T) {
	report := &metasrvpb.ProgramReport{}
	long := strings.Repeat("x\n", maxErrorChars)
	for id := range uint64(maxBlocked + 1) {
		report.Blocked = append(report.Blocked, &metasrvpb.BlockedReplica{ReplicaId: id, NeededBuild: long, Cause: long})
	}
	found := Program{}.BlockedIn(1, report)
	if len(found) != maxBlocked {
		t.Errorf("%d replicas are kept", len(found))
	}
	if text := found[0].String(); len(text) > 3*maxErrorChars || strings.Contains(text, "\n") {
		t.Errorf("the text is %q", text)
	}
	if cause := found[MaxEntries].Cause; cause != "" {
		t.Errorf("a surplus cause is kept: %q", cause)
	}
}

func TestFittingProcesses(t *testing.T) {
	failed := Process{1, 1, Program{"v2", 1, 1}}
	restarted := Process{1, 2, failed.Program}
	same := Process{2, 1, failed.Program}
	older := Process{3, 1, Program{"v1", 1, 1}}
	newer := Process{4, 1, Program{"v3", 1, 2}}
	for name, test := range map[string]struct {
		need      Blocked
		processes []Process
		want      []metasrv.NodeID
	}{
		"the needed build":      {Blocked{NeededBuild: "v1"}, []Process{failed, same, older, newer}, []metasrv.NodeID{3}},
		"an untried build":      {Blocked{NeededBuild: "v1"}, []Process{failed, same, newer}, []metasrv.NodeID{4}},
		"only the failed build": {Blocked{}, []Process{restarted, same}, nil},
		"the needed version":    {Blocked{NeededVersion: 2}, []Process{failed, older, newer}, []metasrv.NodeID{4}},
		"no such version":       {Blocked{NeededVersion: 3}, []Process{failed, older, newer}, nil},
		"a local fault":         {Blocked{NeededBuild: "v2"}, []Process{failed, same}, []metasrv.NodeID{2}},
		"a fixed local fault":   {Blocked{NeededBuild: "v2"}, []Process{restarted}, []metasrv.NodeID{1}},
	} {
		test.need.Node = failed.Node
		test.need.Program = failed.Program
		if got := (BlockedOpening{}).With(test.need, failed.Incarnation).Fitting(test.processes); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}

func TestBlockedReplicasWithOneReasonShareAClause(t *testing.T) {
	on := func(node metasrv.NodeID, build string) Blocked {
		return Blocked{Node: node, Build: build, NeededBuild: "v1"}
	}
	got := DescribeBlocked([]Blocked{on(1, "v2"), on(2, "v3"), on(3, "v2")})
	want := []string{
		"the replicas on nodes 1, 3 are blocked, because builds disagree: each node runs build v2, but the region needs build v1",
		"the replica on node 2 is blocked, because builds disagree: node 2 runs build v3, but the region needs build v1",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
