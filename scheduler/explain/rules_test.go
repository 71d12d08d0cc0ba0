package explain_test

import (
	"fmt"
	"strings"
	"testing"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

// Nodes 1 and 2 are in zone a, and node 3 is in zone b. Node 1 leads.
func TestReplicasNameTheRulesThatTheyViolate(t *testing.T) {
	c := cluster{Cluster: clustertest.New(t), t: t}
	a, b := map[string]string{"zone": "a"}, map[string]string{"zone": "b"}
	for i, labels := range []map[string]string{a, a, b} {
		c.MustPropose(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: uint64(i + 1), Addr: fmt.Sprintf("node-%d:4001", i+1)},
			Info: &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, RegistrationNonce: 1, KeepsLeases: true, Labels: labels},
		})
	}
	c.region = clustertest.RegionID(c.CreateTable("cpu", 1, 1, 2, 3), 0)
	for _, test := range []struct {
		rule *metasrvpb.PlacementRule
		want [3]string
	}{
		{&metasrvpb.PlacementRule{Require: a}, [3]string{2: `violates the rule "r" (zone=a)`}},
		{&metasrvpb.PlacementRule{Forbid: b, TableName: clustertest.TableName("cpu")}, [3]string{2: `violates the rule "r" (not zone=b)`}},
		{&metasrvpb.PlacementRule{Forbid: b, TableName: clustertest.TableName("other")}, [3]string{}},
		{&metasrvpb.PlacementRule{Require: a, Leaders: true}, [3]string{}},
		{&metasrvpb.PlacementRule{Require: b, Leaders: true}, [3]string{0: `violates the leader rule "r" (zone=b)`}},
		{&metasrvpb.PlacementRule{Spread: "zone"}, [3]string{1: `has the same zone as node 1, despite the rule "r"`}},
	} {
		test.rule.Name = "r"
		c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{
			Change: &storagepb.ConfigureScheduler_Rule{Rule: test.rule},
		})
		var got [3]string
		for i, r := range c.explain(now).Replicas {
			_, got[i], _ = strings.Cut(r.Reason, "; ")
		}
		if got != test.want {
			t.Errorf("%v: got %q, want %q", test.rule, got, test.want)
		}
	}
}
