package autoadmin

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
)

// No plan runs here, as in a cluster whose policy split is off.
func TestSplitIsForgottenAfterItsCooldown(t *testing.T) {
	r := newRounds()
	l := &Loop{balancer: r.balancer}
	l.recordProcedure(r.now, &storagepb.ProcedureRecord{
		State: metasrvpb.ProcedureState_PROCEDURE_STATE_DONE, EndedWallMs: r.now.UnixMilli(),
		Spec: &storagepb.ProcedureSpec{
			Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_SPLIT_REGION, RegionId: uint64(metasrv.NewRegionID(metasrv.FirstTableID, 0)),
			Repartition: &storagepb.Repartition{TableId: uint64(metasrv.FirstTableID)},
		},
	})
	if len(l.lastChanges) > 0 {
		t.Errorf("the replaced region has cooldowns: %v", l.lastChanges)
	}
	for _, round := range []struct {
		after time.Duration
		want  int
	}{{mergeRest, 1}, {mergeRest + time.Minute, 0}} {
		if err := l.recordChangeTimes(&roundState{now: r.now.Add(round.after), view: memory.New().View()}); err != nil {
			t.Fatal(err)
		}
		if len(l.repartitionedAt) != round.want {
			t.Errorf("after %s, %d tables have a cooldown, want %d", round.after, len(l.repartitionedAt), round.want)
		}
	}
}
