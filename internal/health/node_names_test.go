package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func exampleName(id uint64) string { return fmt.Sprint("db-", id) }

func evaluateWithNames(leader *metasrvpb.StatusResponse, stats *metasrvpb.StatsResponse) Status {
	leader.LeaderReady = true
	return Evaluate(Cluster{Leader: leader, Stats: stats, NodeNames: exampleName})
}

func TestCausesHaveNamesExceptInCommands(t *testing.T) {
	causes := DatanodeCauses([]Datanode{{ID: 7, Addr: "host", SilentSince: time.Unix(1, 0)}})
	got := evaluateWithNames(&metasrvpb.StatusResponse{}, &metasrvpb.StatsResponse{Causes: ToProtos(causes)}).Causes[0].String()
	if !strings.HasPrefix(got, "datanode 7 (db-7) at host is down") || !strings.HasSuffix(got, ": metactl node remove 7") {
		t.Errorf("the cause is %q", got)
	}
}

func TestAdviceHasNames(t *testing.T) {
	p := rowOf("refused_node").problem("it fails").run("Restart node 7", "metactl top --node 7")
	got := withNodeNames(FromProtos(ToProtos([]Problem{p})), exampleName)[0].ToProto()
	if got.Text != "it fails. Restart node 7 (db-7): metactl top --node 7" || got.Steps[0].Advice != "Restart node 7 (db-7)" {
		t.Errorf("the problem is %v", got)
	}
}

func TestNoticesOfEarlierReleasesHaveNames(t *testing.T) {
	got := evaluateWithNames(&metasrvpb.StatusResponse{Notices: []string{"node 7 is slow: metactl node drain 7"}}, nil).Notices[0]
	if want := "node 7 (db-7) is slow: metactl node drain 7"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNodesOfARestoredCopyGetNoNames(t *testing.T) {
	p := OtherIncarnationCalls([]metasrv.NodeID{7}, []string{"node 8 at host"})
	got := withNodeNames([]Problem{p}, exampleName)[0].String()
	if !strings.Contains(got, "node 7 (db-7)") || !strings.Contains(got, "node 8 at host") {
		t.Errorf("the problem is %q", got)
	}
}
