package heartbeat

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// agreeingRules find no difference.
type agreeingRules struct{ Rules }

func (agreeingRules) Agree(state.View, Reporter, metasrv.TableID, []RegionReport) (ComparisonResult, error) {
	return ComparisonResult{}, nil
}

// The end of a drain changes the node's record, just as the node reports its last drop.
func TestDropEndsDuringAFullComparison(t *testing.T) {
	region := metasrv.NewRegionID(metasrv.FirstTableID, 0)
	ns := &nodeState{grants: assumeLeaseUntil(time.Now()), reports: regionReports{{Region: region, Replica: 1}}}
	drop := &metasrvpb.Instruction_DropRegion{DropRegion: &metasrvpb.DropRegion{RegionId: uint64(region), ReplicaId: 1}}
	ns.holdDrops(region.Table(), ns.reports, []*metasrvpb.Instruction{{Instruction: drop}})
	ns.scheduleFullComparison()
	ns.recordStats(Config{Interval: time.Second}, time.Now(), &metasrvpb.HeartbeatRequest{}, true)
	if err := ns.compareTables(dropGuard{agreeingRules{}, ns}, nil, Reporter{}, time.Now(), &reconcileResult{}); err != nil || len(ns.heldDrops) > 0 {
		t.Errorf("an empty node keeps %v (%v)", ns.heldDrops, err)
	}
}
