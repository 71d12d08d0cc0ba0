package console

import (
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestSplitNamesItsNodeOnce(t *testing.T) {
	if got := describeChange(metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION, 1024<<32, 2, 2); got != "Split region 1024/0, node 2" {
		t.Errorf("the title is %q", got)
	}
}
