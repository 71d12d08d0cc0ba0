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

func TestMinorTransfersShowNoEffect(t *testing.T) {
	const transfer, move = metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER, metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA
	for _, test := range []struct {
		kind  metasrvpb.DecisionKind
		shift float64
		shown bool
	}{{transfer, 0.01, false}, {transfer, 0.05, true}, {transfer, -0.05, true}, {move, 0.01, true}} {
		for _, measured := range []*metasrvpb.LoadBalance{nil, {FromUtilisation: 0.3}} {
			e := (&page{}).decisionEvent(&metasrvpb.Decision{
				Kind: test.kind, FromNodeId: 1, ToNodeId: 2, Measured: measured,
				Before:   &metasrvpb.LoadBalance{FromUtilisation: 0.15, ToUtilisation: 0.15},
				Expected: &metasrvpb.LoadBalance{FromUtilisation: 0.15 - test.shift, ToUtilisation: 0.15 + test.shift},
			})
			if (e.Effect != "") != test.shown {
				t.Errorf("%+v: the effect is %q", test, e.Effect)
			}
		}
	}
}
