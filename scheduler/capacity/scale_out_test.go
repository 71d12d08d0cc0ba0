package capacity

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// The datanodes report no capacity, and the CPU usage of a machine that others keep busy. So no new
// datanode helps, and the policy falls back to advise long before the maximum.
func TestSafeAdviceEnds(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	withEvenCluster(t, modeAuto, 3, 600, func(_ *testing.T, p *evenCluster) {
		p.change = func(_ metasrv.NodeID, r *metasrvpb.HeartbeatRequest) {
			r.Node.Capacity, r.NodeStat.CpuUsage = nil, 0.85
		}
		p.limit(&metasrvpb.SchedulerLimits{MaxDatanodes: proto.Uint32(100)})
		p.followAdvice(time.Hour)
		p.takeOver(true) // the next metasrv leader goes on with the measurements
		p.followAdvice(3 * time.Hour)
		p.wantSent(kindAdd, kindAdd, kindAdd)
		p.wantSetBack("the last 3 added datanodes")
		p.wantLatest(stateProposed, "mean utilisation of 6 datanodes")
	})
}

// Each datanode helps, but the load needs many of them.
func TestMaximumOfDatanodes(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	withEvenCluster(t, modeAuto, 3, 9000, func(_ *testing.T, p *evenCluster) {
		p.followAdvice(3 * time.Hour)
		p.wantSent(kindAdd, kindAdd, kindAdd)
		p.wantHeldBack("has doubled within a day, to 6")
		p.limit(&metasrvpb.SchedulerLimits{MaxDatanodes: proto.Uint32(7)})
		p.followAdvice(2 * time.Hour)
		p.wantSent(kindAdd, kindAdd, kindAdd, kindAdd)
		p.wantHeldBack("the maximum is 7 datanodes")
	})
}

func TestMinimumOfDatanodes(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	withEvenCluster(t, modeAuto, 3, 300, func(_ *testing.T, p *evenCluster) {
		p.limit(&metasrvpb.SchedulerLimits{MinDatanodes: proto.Uint32(5)})
		p.followAdvice(2 * time.Hour)
		p.wantSent(kindAdd, kindAdd)
		p.wantLatest(stateDone, "there are 4 datanodes, and the minimum is 5")
	})
}
