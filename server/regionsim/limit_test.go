package regionsim

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/clienttest"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// writeLimit is the limit of the tables of this file, in WCU/s.
const writeLimit = 100

var withWriteLimit = reserving(schema.OptionMaxWCUs, writeLimit)

// offer asks the limiters of nodes for ten times writeLimit together, and returns the admitted
// WCU/s. The model's own writes are not limited, because its checks expect them to succeed.
func offer(d time.Duration, region uint64, nodes ...*datanode) float64 {
	const step, writesPerStep = 20 * time.Millisecond, 20
	admitted := 0
	for range d / step {
		for i := range writesPerStep {
			n := nodes[i%len(nodes)]
			n.c.mu.Lock()
			if n.process.limiter.AdmitWrite(metasrv.RegionID(region), 1) == nil {
				admitted++
			}
			n.c.mu.Unlock()
		}
		time.Sleep(step)
	}
	return float64(admitted) / d.Seconds()
}

// wantRate checks the admitted rate, from now on.
func (c *scenario) wantRate(when string, want float64, region uint64, nodes ...*datanode) {
	c.t.Helper()
	if got := offer(4*time.Second, region, nodes...); math.Abs(got/want-1) > 0.1 {
		c.t.Errorf("%s, the table gets %.0f WCU/s, want %.0f", when, got, want)
	}
}

// wantSettledRate is wantRate after the shares have had time to follow the demand.
func (c *scenario) wantSettledRate(when string, want float64, region uint64, nodes ...*datanode) {
	c.t.Helper()
	offer(5*time.Second, region, nodes...)
	c.wantRate(when, want, region, nodes...)
}

// limitMismatches lists the replicas whose node disagrees with metasrv on whether their table has a
// write limit. It leaves the limiters in debt.
func (c *cluster) limitMismatches() (found []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	view := c.quorum.View()
	for _, t := range readPlan(view).tables {
		limit := catalog.LimitsIn(catalog.TableValue(view, metasrv.TableID(t.Table.Id))).WCUs
		for _, region := range t.Route.GetRegions() {
			for _, planned := range region.Replicas {
				n, id := c.node(planned.NodeId), metasrv.RegionID(region.RegionId)
				if !planned.InSync || !n.reachesMetasrv() || n.process.limiter == nil {
					continue
				}
				n.process.limiter.ChargeWrite(id, 1<<20)
				if err := n.process.limiter.AdmitWrite(id, 1); (err != nil) != (limit > 0) {
					found = append(found, fmt.Sprintf("region %d has the limit %d, but a write to node %d gets %v", id, limit, n.id, err))
				}
			}
		}
	}
	return found
}

func TestLimitFollowsTheDemand(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region, neighbour := c.table("t", 3, 3, withWriteLimit)[0], c.table("other", 1, 3)[0]
		c.wantSettledRate("with even load", writeLimit, region, c.nodes...)
		c.changeLeader()
		offer(time.Second, region, c.nodes...) // uses what the pause has saved up
		c.wantRate("under a new metasrv leader", writeLimit, region, c.nodes...)
		c.wantSettledRate("with one hot node", writeLimit, region, c.node(1))
		c.wantSettledRate("after the load has moved", writeLimit, region, c.node(2))

		stats := must(c.api().GetTableStats(c.ctx, &metasrvpb.GetTableStatsRequest{TableIds: []uint64{tableOf(region)}}))(c).Tables[0]
		if w := stats.WriteLimit; stats.ReadLimit != nil || math.Abs(w.GetServed()/writeLimit-1) > 0.1 || math.Abs(w.GetRefused()/writeLimit-9) > 0.5 {
			t.Errorf("the stats are %v", stats)
		}
		c.awaitPage("tables", "state throttled")
		c.awaitPage("tables/t", "Limits", "state throttled", "Writes, in")
		c.metricsHave(fmt.Sprintf(`metasrv_table_limit_units_per_second{kind="write",table="greptime.public.t",table_id="%d"} 100`, tableOf(region)))

		offer(3*time.Second, region, c.node(2))
		resume := c.stopMetasrv()
		offer(15*time.Second, region, c.node(2))
		c.wantRate("while metasrv is down", writeLimit, region, c.node(2))
		resume()
		c.wantRate("without a limit", 10*writeLimit, neighbour, c.node(2))
	})
}

func TestLimitFollowsTheReplicas(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2, withWriteLimit)[0]
		leader, followers, free := c.roles(region)
		offer(3*time.Second, region, leader)
		leader.kill()
		c.wantSettledRate("after a failover", writeLimit, region, followers[0])
		leader.start()
		c.eventually("the restarted node serves", func() bool { return leader.process.manager.Ready() == nil })
		if got := offer(time.Second, region, leader); got > 2*writeLimit {
			t.Errorf("a restarted node admits %.0f WCU/s", got)
		}
		c.run(migrate(region, followers[0].id, free[0].id))
		c.wantSettledRate("after a move", writeLimit, region, free[0])
	})
}

// The regions have one replica, so clients keep writing to the node whose disk hangs.
func TestLimitIsNotSpentOnAHangingDisk(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region, hanging := c.table("t", 3, 1, withWriteLimit)[0], c.node(1)
		var clients sync.WaitGroup
		defer clients.Wait()
		clients.Go(func() { offer(30*time.Second, region, hanging) })
		hanging.suffer(diskHangs, 0)
		time.Sleep(7 * time.Second)
		c.wantSettledRate("beside a hanging disk", writeLimit, region, c.node(2))
		hanging.suffer("", 0)
		time.Sleep(5 * time.Second)
		c.wantSettledRate("beside the recovered disk", writeLimit/2, region, c.node(2))
	})
}

func TestLimitFollowsTheTable(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		region, backup := c.table("t", 1, 1)[0], c.backUp()
		check := func(when string, want float64) { c.wantSettledRate(when, want, region, c.node(1)) }
		c.alter("t", schema.SetOption(schema.OptionMaxWCUs, "300"), schema.RenameTable("u"))
		check("with a new limit and name", 300)
		c.restoreFrom(backup)
		check("after a restore of an older backup", 300)
		c.confirm(false)
		c.retain("u", time.Hour)
		check("after a drop", 10*writeLimit)
		c.wantUndropped(region)
		check("after an undrop", 300)
		c.run(truncate("u"))
		check("after a truncation", 300)
		c.alter("u", schema.UnsetOption(schema.OptionMaxWCUs))
		check("without the limit", 10*writeLimit)
	})
}

func TestLimitOnAGroup(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		writer, _ := c.group()
		region := c.table("t", 1, 0, func(r *metasrvpb.CreateRequest) { r.Group = groupName })[0]
		c.alter("t", schema.SetOption(schema.OptionMaxWCUs, "200"))
		c.wantSettledRate("on a group", 200, region, writer)
	})
}

func TestLimitOnAnOldDatanodeIsReported(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		c.join(asOldRelease)
		c.table("t", 1, 1)
		reported := func() bool {
			return slices.ContainsFunc(c.healthStatus().Notices, func(text string) bool { return contains(text, "node 1 enforces no", "public.t") })
		}
		c.wantAlterRefused("t", schema.SetOption("other", "1"), metasrv.ErrNodeLacksAbility)
		c.alter("t", schema.SetOption(schema.OptionMaxRCUs, "5"))
		c.eventually("the status names the node", reported)
		c.awaitPage("tables/t", "enforce no limits")
		c.alter("t", schema.UnsetOption(schema.OptionMaxRCUs))
		c.eventually("the notice ends", func() bool { return !reported() })
	})
}

func TestLimitMustBeValid(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		c.table("t", 1, 1, withWriteLimit)
		for _, value := range []string{"", "0", "-1", "1.5", "1k", "4294967296"} {
			c.wantAlterRefused("t", schema.SetOption(schema.OptionMaxRCUs, value), metasrv.ErrInvalidArgument, "whole number")
		}
		c.wantAlterRefused("t", schema.SetOption(catalog.OptionWCUs, "101"), metasrv.ErrInvalidArgument, "reserves")
		c.alter("t", schema.SetOption(catalog.OptionWCUs, "100"))
		c.wantAlterRefused("t", schema.SetOption(schema.OptionMaxWCUs, "99"), metasrv.ErrInvalidArgument, "reserves")
		request := clienttest.HashTable("u", 1, 1)
		reserving(schema.OptionMaxWCUs, 0)(request)
		if _, err := c.createTable(request); refusalOf(err) != invalid("schema.options[max_wcu_per_second]") {
			t.Errorf("a new table with the limit 0: %v", err)
		}
	})
}

// A released member could become the metasrv leader, and would never update the shares.
func TestLimitNeedsUpgradedMembers(t *testing.T) {
	s := &schedule{latency: time.Millisecond, timeouts: noRepairs, version: catalog.LimitsMinVersion - 1}
	problems := problemsOf(t, s, 1, func(_ *testing.T, c *scenario) {
		c.table("t", 1, 1)
		old := &storagepb.PublishMember{Member: &storagepb.MemberRecord{Id: "old", CommandVersion: s.version}}
		must(c.quorum.node().Propose(c.ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_PUBLISH_MEMBER, Payload: old}))(c)
		c.wantAlterRefused("t", schema.SetOption(schema.OptionMaxWCUs, "5"), metasrv.ErrClusterVersion, "upgrade all members")
	})
	if len(problems) > 0 {
		t.Error(problems)
	}
}
