package dataversioncmd

import (
	"strings"
	"testing"

	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestShowNamesLiveNodesThatLackTheVersion(t *testing.T) {
	const live = metasrvpb.NodeState_NODE_STATE_LIVE
	var b strings.Builder
	printLackingNodes(output.NewPrinter(&b), &metasrvpb.Cohort{DataVersion: 2}, []*metasrvpb.Node{
		{Peer: &metasrvpb.Peer{Id: 1}, State: live},
		{Peer: &metasrvpb.Peer{Id: 2}, State: metasrvpb.NodeState_NODE_STATE_DOWN},
		{Peer: &metasrvpb.Peer{Id: 3}, State: live, Info: &metasrvpb.NodeInfo{SharedStoreId: 7}},
		{Peer: &metasrvpb.Peer{Id: 4}, State: live, Info: &metasrvpb.NodeInfo{DataVersions: &metasrvpb.DataVersionRange{Lowest: 1, Highest: 2}}},
	})
	if !strings.HasSuffix(b.String(), "need a build that supports version 2: 1\n") {
		t.Errorf("the output is %q", &b)
	}
}
