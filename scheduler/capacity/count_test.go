package capacity

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/moves"
)

func (p *evenCluster) wantCount(wanted, advised int) {
	p.t.Helper()
	statuses, err := p.term.Tracker.Nodes(p.View(), time.Now())
	if err != nil {
		p.t.Fatal(err)
	}
	if n, err := TargetCountsOf(p.View(), statuses, time.Now()); err != nil || n != (TargetCounts{wanted, advised}) {
		p.t.Errorf("the numbers are %+v, %v; want %d and %d", n, err, wanted, advised)
	}
}

// An autoscaler starts one datanode for the advice to add one, and reports nothing.
func TestWantedNumberRises(t *testing.T) {
	withEvenCluster(t, advising, 3, 2400, func(_ *testing.T, p *evenCluster) {
		p.takeOver(false)
		p.advanceTime(firstPlan)
		p.wantCount(3, 4)
		p.setMode(modeAuto)
		p.wantCount(4, 4)
		p.pause(60_000)
		p.wantCount(3, 4)
		p.advanceTime(2 * time.Minute)
		p.wantCount(4, 4)
		p.join()
		p.advanceTime(time.Second)
		p.wantCount(4, 4)
		p.advanceTime(2 * time.Minute)
		p.wantLatest(stateDone, "changed as advised")
		p.wantCount(4, 4)
	})
}

// A StatefulSet removes its last pod. The wanted number falls when that datanode is drained.
func TestWantedNumberFalls(t *testing.T) {
	withEvenCluster(t, modeAuto, 4, 400, func(t *testing.T, p *evenCluster) {
		p.change = func(id metasrv.NodeID, r *metasrvpb.HeartbeatRequest) {
			r.Node.Labels = map[string]string{OrdinalLabel: strconv.FormatUint(uint64(id-1), 10)}
		}
		p.takeOver(false)
		p.advanceTime(firstPlan)
		p.wantLatest(stateProposed, "without node 4")
		p.wantCount(4, 3)
		p.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, &storagepb.CreateProcedure{
			Spec: &storagepb.ProcedureSpec{Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE, NodeId: 4},
		})
		p.advanceTime(2 * time.Minute)
		p.wantCount(4, 3)
		defer termtest.Run(p.term, moves.New(p.term).Run)()
		p.advanceTime(2 * time.Minute)
		p.wantCount(3, 3)
		p.wantLatest(stateDone, "changed as advised")
	})
}

// A drained datanode in the middle of a set must keep running, or the last one would be removed.
func TestSizeOfASet(t *testing.T) {
	var statuses []heartbeat.NodeStatus
	for i := range 4 {
		statuses = append(statuses, heartbeat.NodeStatus{Record: &storagepb.NodeRecord{
			Info: &metasrvpb.NodeInfo{Labels: map[string]string{OrdinalLabel: strconv.Itoa(i)}},
		}})
	}
	for _, step := range []struct{ drained, want int }{{2, 4}, {3, 2}} {
		statuses[step.drained].Record.Drain = metasrvpb.NodeDrain_NODE_DRAIN_DRAINED
		if got := clusterSize(statuses); got != step.want {
			t.Errorf("after the drain of ordinal %d, the size is %d, want %d", step.drained, got, step.want)
		}
	}
}

// A rollout that drops the label begins with the last pod, which must not be removed for that.
func TestSizeOfASetWithMissingOrdinals(t *testing.T) {
	for pods, want := range map[string]int{"0,1,": 3, "0,,x": 3, ",,2": 3, ",,": 3, "0,1,1": 2, "0,1 drained,": 3, "0,1, drained": 2} {
		var statuses []heartbeat.NodeStatus
		for pod := range strings.SplitSeq(pods, ",") {
			ordinal, drained := strings.CutSuffix(pod, " drained")
			record := &storagepb.NodeRecord{Info: &metasrvpb.NodeInfo{Labels: map[string]string{OrdinalLabel: ordinal}}}
			if drained {
				record.Drain = metasrvpb.NodeDrain_NODE_DRAIN_DRAINED
			}
			statuses = append(statuses, heartbeat.NodeStatus{Record: record})
		}
		if got := clusterSize(statuses); got != want {
			t.Errorf("%q: the size is %d, want %d", pods, got, want)
		}
	}
}

// The ordinal decides, whatever the ids, the zones and the loads are.
func TestLastOrdinalIsRemoved(t *testing.T) {
	c := Cluster{Nodes: []Node{
		{ID: 1, Ordinal: 4, Zone: "a", Leaving: true},
		{ID: 2, Ordinal: 3, Zone: "b", Load: 100},
		{ID: 3, Ordinal: 1, Zone: "a"},
		{ID: 4, Ordinal: 2, Zone: "a"},
	}}
	if got := c.removalCandidates(); len(got) != 1 || got[0].ID != 2 {
		t.Errorf("the candidates are %v, want node 2", got)
	}
}
