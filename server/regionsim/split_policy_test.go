package regionsim

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// scanTime is how long a sample of rows takes. It is longer than one attempt of a client.
const scanTime = 4 * time.Second

func (s modelStore) SampleRows(ctx context.Context, region metasrv.RegionID, _ []string, limit int) (keys [][]partition.Value, err error) {
	sleep.For(ctx, scanTime)
	err = s.locked(func() error {
		r := s.disk.replicas[uint64(region)]
		if r == nil {
			return kit.ErrNotFound
		}
		rows := rowsIn(r.region, r.log)
		for i := 0; i < len(rows); i += 1 + len(rows)/limit {
			keys = append(keys, []partition.Value{partition.String(rows[i].host)})
		}
		return nil
	})
	return keys, err
}

func (p *process) recordKey(region uint64, host string) {
	p.manager.RecordKeys(metasrv.RegionID(region), 1, func(int, string) (partition.Value, bool) { return partition.String(host), true })
}

func TestSplitWithoutAKey(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3, ranged)[0]
		time.Sleep(time.Minute)
		// The library retries while the datanode samples.
		id := must(c.operator.Cluster().StartProcedure(c.ctx, split(region)))(c).GetProcedure().GetProcedureId()
		if at := c.wantEndState(id, done).GetSplitAt(); at < "'h200'" || at > "'h800'" {
			t.Errorf("the hosts h000 to h999 were split at %s", at)
		}
		single := c.run(split(c.awaitTidy(region)[0], hostName(1))).GetTargetRegionIds()[0]
		c.awaitTidy(region)
		_, err := c.operator.Cluster().StartProcedure(c.ctx, split(single))
		if err == nil || !strings.Contains(err.Error(), "'h000' has 100 % of its data") || !strings.Contains(err.Error(), "--at") {
			t.Errorf("the split of a region with one host: %v", err)
		}
	})
}

// An automatic split survives a restart of the sampling datanode. The table's reservation is then
// divided between the halves.
func TestHotRegionIsSplitAndMovedApart(t *testing.T) {
	s := &schedule{latency: time.Millisecond, timeouts: defaults, loadWindow: 10 * time.Second}
	for _, problem := range problemsOf(t, s, 0, func(t *testing.T, c *scenario) {
		setMode := func(mode metasrvpb.PolicyMode) {
			must(c.operator.Scheduler().ConfigureScheduler(c.ctx, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Policy{
				Policy: &metasrvpb.PolicySetting{Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT, Mode: mode},
			}}))(c)
		}
		for range 2 {
			c.join(func(n *datanode) { n.capacity = &metasrvpb.Capacity{RcusPerSecond: 8, WcusPerSecond: 8} })
		}
		setMode(metasrvpb.PolicyMode_POLICY_MODE_AUTO)
		region := c.table("t", 1, 1, ranged, func(r *metasrvpb.CreateRequest) { r.Schema.Options = map[string]string{"wcu_per_second": "6"} })[0]
		c.within(3*time.Minute, "the keys are being sampled", func() bool {
			all := must(c.operator.Scheduler().ListDecisions(c.ctx, &metasrvpb.ListDecisionsRequest{RegionId: region}))(c).GetDecisions()
			return len(all) > 0 && strings.Contains(all[0].GetNote(), "sampling")
		})
		leader := c.leaderOf(region)
		leader.kill()
		leader.start()
		c.within(time.Minute, "the region is split", func() bool { return len(c.regionsOfTable(region)) == 2 })
		setMode(metasrvpb.PolicyMode_POLICY_MODE_OFF) // each region of the model has a writer of its own
		halves := c.awaitTidy(region)
		c.within(5*time.Minute, "the halves are apart", func() bool { return c.ledBy(halves)[1] == 1 && c.ledBy(halves)[2] == 1 })
		c.awaitReplicated(halves, 1, 0)
		for _, n := range must(c.api().ListNodes(c.ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE}))(c).GetNodes() {
			if n.GetReservedWcusPerSecond() != 3 {
				t.Errorf("want 3 reserved units: %v", n)
			}
		}
	}) {
		t.Error(problem)
	}
}
