package capacity

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// hangDisk reports a hanging disk for a datanode. It also judges the reports, in place of the
// failover loop.
func (p *evenCluster) hangDisk(node metasrv.NodeID) {
	p.change = func(id metasrv.NodeID, r *metasrvpb.HeartbeatRequest) {
		r.Health = &metasrvpb.HealthReport{}
		if id == node {
			r.Health.StorageFaults = []*metasrvpb.StorageFault{{Kind: metasrvpb.StorageFault_KIND_HANGS, DurationMs: 60_000}}
		}
		p.term.Tracker.Suspects().Update(time.Now(), false)
	}
}

// Four datanodes are used to 65 %, and three to 87 %.
func TestHangingDatanodeIsNoCapacity(t *testing.T) {
	suite.Simulation(t)
	withEvenCluster(t, advising, 4, 2600, func(t *testing.T, p *evenCluster) {
		p.advanceTime(warmUp - time.Minute)
		p.hangDisk(4)
		p.advanceTime(2 * time.Minute)
		if all := p.decisions(); len(all) > 0 {
			t.Fatalf("a short fault causes %v", all)
		}
		p.advanceTime(warmUp)
		p.wantLatest(stateProposed, "3 datanodes is expected to reach 87 %")
		p.advanceTime(replaceFailingAfter)
		p.wantLatest(stateProposed, "the disk of node 4 hangs")
	})
}

func TestHangingDatanodePreventsRemovals(t *testing.T) {
	withEvenCluster(t, modeAuto, 4, 1400, func(_ *testing.T, p *evenCluster) {
		p.hangDisk(4)
		p.advanceTime(firstPlan)
		p.wantSent()
		p.hangDisk(0)
		p.advanceTime(warmUp)
		p.wantSent(kindRemove)
	})
}
