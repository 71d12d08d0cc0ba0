package autoadmin

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

// All regions came to node 1 five hours ago, from node 2. That node is empty now.
func TestExplanationHasTheInputsOfThePlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{Cluster: clustertest.New(t), t: t, loadHistory: history.NewStore(), window: 10 * time.Second}
		w.begin(8)
		defer func() { w.end() }()
		at := time.Now().Add(-5 * time.Hour)
		for number := range uint32(8) {
			w.MustPropose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{{
				Policy: balancePolicy, Kind: metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA, State: metasrvpb.DecisionState_DECISION_STATE_DONE,
				RegionId: uint64(clustertest.RegionID(metasrv.FirstTableID, number)), FromNodeId: 2, ToNodeId: 1,
				DecidedAtMs: at.UnixMilli(), EndedAtMs: at.UnixMilli(),
			}}})
		}
		w.pass(3 * time.Minute)
		id := clustertest.RegionID(metasrv.FirstTableID, 3)
		if why := w.loop.WhyNotMoved(id); len(why) != 1 || !strings.HasSuffix(why[0], "but the region has recently left that node") {
			t.Errorf("the region stays because of %q", why)
		}
		r := balance.Region{History: &noHistory}
		w.loop.lastStatus.Load().plan.regions.addTo(id, &r)
		if r.Moved != at.Unix() || r.MB < 1 || r.Latest == nil || r.History.Current().Write == 0 {
			t.Errorf("the price and the load of a move are computed from %+v", r)
		}
	})
}
