package reconcile

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/failures"
	"github.com/metasrv/metasrv/heartbeat/internal/groups"
	"github.com/metasrv/metasrv/heartbeat/internal/leases"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// agreeingRules find no difference.
type agreeingRules struct{ Rules }

func (agreeingRules) Agree(state.View, Reporter, metasrv.TableID, []reports.RegionReport) (ComparisonResult, error) {
	return ComparisonResult{}, nil
}

// The end of a drain changes the node's record, just as the node reports its last drop.
func TestDropEndsDuringAFullComparison(t *testing.T) {
	region := metasrv.NewRegionID(metasrv.FirstTableID, 0)
	reported := &reports.Node{Replicas: reports.List{{Region: region, Replica: 1}}}
	c := NewNode(reported, new(leases.NewNode(time.Now())), new(failures.NewNode(reported)), &groups.Node{})
	drop := &metasrvpb.Instruction_DropRegion{DropRegion: &metasrvpb.DropRegion{RegionId: uint64(region), ReplicaId: 1}}
	c.holdDrops(region.Table(), reported.Replicas, []*metasrvpb.Instruction{{Instruction: drop}})
	c.ScheduleFull()
	changed, _ := reported.RecordStats(timing.Config{Interval: time.Second}, time.Now(), &metasrvpb.HeartbeatRequest{}, true)
	c.MarkReportsChanged(changed)
	if err := c.CompareTables(c.GuardDrops(agreeingRules{}), nil, Reporter{}, time.Now(), &Result{}); err != nil || len(c.heldDrops) > 0 {
		t.Errorf("an empty node keeps %v (%v)", c.heldDrops, err)
	}
}
