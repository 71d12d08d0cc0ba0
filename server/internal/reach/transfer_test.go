package reach

import (
	"testing"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

// Nodes from 100 on are frontends.
func TestDatanodesDecideWhoShouldLead(t *testing.T) {
	for name, test := range map[string]struct {
		connected map[uint64]bool
		searching []uint64
		better    string
	}{
		"only frontends reach the leader":  {map[uint64]bool{100: true, 101: true}, []uint64{1}, "b"},
		"only frontends miss it":           {map[uint64]bool{1: true}, []uint64{100, 101}, ""},
		"there are only frontends":         {nil, []uint64{100}, "b"},
		"as many datanodes reach it":       {map[uint64]bool{1: true}, []uint64{2}, ""},
		"the node reaches the leader, too": {map[uint64]bool{1: true}, []uint64{1}, ""},
	} {
		members := []raftfsm.Member{{Record: &storagepb.MemberRecord{Id: "a"}}, {Record: &storagepb.MemberRecord{Id: "b"}}}
		members[1].Voter, members[1].Report = true, &peerpb.MemberReport{SearchingNodeIds: test.searching}
		if got := evaluateReachability(test.connected, members, func(node uint64) bool { return node >= 100 }); got.target != test.better {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
