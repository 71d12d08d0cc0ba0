package heartbeat

import (
	"context"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Members with command version 2 don't know Capacity.ccus_per_second. It is recorded as soon as all
// members know it.
func TestComputeCapacityIsRecordedWhenTheVersionRises(t *testing.T) {
	c := newCluster(t)
	v := &versioned{c, 2}
	s := NewSession(SessionConfig{Tracker: c.tracker, Proposer: v, Viewer: v, Barrier: c, Dispatcher: c.dispatcher, Logger: c.logger})
	t.Cleanup(s.Close)
	req := firstBeat(7, 1)
	req.Node.Capacity = &metasrvpb.Capacity{CpuCores: 2, CcusPerSecond: 2000}
	for _, want := range []uint64{0, 2000} {
		mustBeat(t, s, req)
		record, err := Node(c.View(), 7)
		if got := record.GetInfo().GetCapacity(); err != nil || got.GetCcusPerSecond() != want || got.GetCpuCores() != 2 {
			t.Errorf("at version %d the capacity %v is recorded, %v", v.version, got, err)
		}
		req, v.version = &metasrvpb.HeartbeatRequest{Sequence: 2}, 3
	}
}

// versioned is a cluster that reports a lower version than its state has.
type versioned struct {
	*cluster
	version uint32
}

func (v *versioned) View() state.View { return versionedView{v.cluster.View(), v.version} }

func (v *versioned) Propose(ctx context.Context, p state.Proposal) (state.Result, error) {
	return v.cluster.Propose(ctx, p)
}

type versionedView struct {
	state.View
	version uint32
}

func (v versionedView) ClusterVersion() uint32 { return v.version }

// A node reports only once that it keeps leases. This is recorded as soon as every member
// understands it.
func TestLeasesAreRecordedWhenTheVersionRises(t *testing.T) {
	c := newCluster(t)
	v := &versioned{c, 1}
	s := NewSession(SessionConfig{Tracker: c.tracker, Proposer: v, Viewer: v, Barrier: c, Dispatcher: c.dispatcher, Logger: c.logger})
	t.Cleanup(s.Close)
	first := firstBeat(7, 1)
	first.Node.KeepsLeases = true
	mustBeat(t, s, first)
	if r, _ := Registration(c.View(), 7); r.KeepsLeases || !first.Node.KeepsLeases {
		t.Errorf("at version 1 %+v is recorded, or the beat was changed", r)
	}
	beats := func() { mustBeat(t, s, &metasrvpb.HeartbeatRequest{Sequence: 2}) }
	beats()
	proposed := len(c.proposed)
	v.version = 2
	beats()
	beats()
	if r, _ := Registration(c.View(), 7); !r.KeepsLeases || len(c.proposed) != proposed+1 {
		t.Errorf("at version 2 %+v is recorded, by %d commands", r, len(c.proposed)-proposed)
	}
	if proposed != 1 {
		t.Errorf("at version 1 the node was registered %d times", proposed)
	}
}
