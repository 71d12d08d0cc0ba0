package monitor

import (
	"strings"
	"testing"

	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestNoticeDoesNotSuggestTheBuildThatTheNodeRuns(t *testing.T) {
	record := &storagepb.NodeRecord{Info: &metasrvpb.NodeInfo{Build: "dev"}}
	notices := dataVersionNotices(&snapshot{nodes: []heartbeat.NodeStatus{
		{ID: 1, Record: record, State: metasrvpb.NodeState_NODE_STATE_LIVE, CohortVersion: 2, LacksDataVersion: true},
		{ID: 2, Record: record, DataVersions: &metasrvpb.DataVersionRange{Lowest: 1, Highest: 2}},
	}})
	if text := notices[0].String(); strings.Contains(text, `"dev"`) {
		t.Errorf("the notice is %q", text)
	}
}
