package regionsim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func reserveStop(holder string, nodes ...uint64) *metasrvpb.ReserveStopRequest {
	return &metasrvpb.ReserveStopRequest{NodeIds: nodes, Holder: holder, DurationMs: 20_000}
}

// plannedStops lets three automations ask at once, and stops each node that gets a yes. The regions
// that were written must stay writable.
func (f *fault) plannedStops() {
	served, stopped := f.writtenLately(), make([]*datanode, 3)
	var automations sync.WaitGroup
	for i := range stopped {
		n := f.randomNode(running)
		if n == nil {
			break
		}
		automations.Go(func() {
			f.ask(fmt.Sprintf("may node %d stop", n.id), func(ctx context.Context, c metasrvpb.ClusterClient) error {
				resp, err := c.ReserveStop(ctx, reserveStop(fmt.Sprint("automation ", i), n.id))
				if !resp.GetVerdict().GetOk() {
					return cmp.Or(err, errors.New(resp.String()))
				}
				stopped[i] = n
				n.change(func() { n.hasFailed = true })
				return n.stop()
			})
		})
	}
	automations.Wait()
	for _, n := range stopped {
		if n != nil {
			defer n.start()
		}
	}
	f.mu.Lock()
	// metasrv doesn't know all broken links. An operator who limits failover accepts the wait.
	lease, excused := f.longestLease(), slices.Contains(slices.Collect(maps.Values(f.severed)), true)
	f.mu.Unlock()
	if cmp.Or(stopped...) == nil || excused || lease > time.Minute {
		return
	}
	f.pause(lease + slack)
	again := f.writtenLately()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, g := range served {
		wasStopped := func(n *datanode) bool { return n != nil && n.disk.replicas[g.id] != nil }
		if !slices.Contains(again, g) && !g.lossAccepted && slices.ContainsFunc(stopped, wasStopped) && f.ctx.Err() == nil {
			f.problem("region %d is not written after stops that metasrv has allowed: %v; metasrv has %s", g.id, g.lastErr, f.describe(g))
		}
	}
}

// wantVerdict checks the answer to request: yes if reason is "", and otherwise no with that reason.
func (c *scenario) wantVerdict(request *metasrvpb.ReserveStopRequest, reason string) {
	c.t.Helper()
	if v := must(c.api().ReserveStop(c.ctx, request))(c).Verdict; v.Ok != (reason == "") || !contains(fmt.Sprint(v.Reasons), reason) {
		c.t.Errorf("%v: the verdict is %v, want the reason %q", request, v, reason)
	}
}

func (c *scenario) checkStop(nodes ...uint64) *metasrvpb.StopVerdict {
	c.t.Helper()
	return must(c.api().CheckStop(c.ctx, &metasrvpb.CheckStopRequest{NodeIds: nodes}))(c).Verdict
}

func TestReservedStopCountsAsDone(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		regions := c.table("t", 3, 3, twoInSync)
		const belowMinimum = "3 regions would be below the minimum"
		if v := c.checkStop(1, 2); v.Ok || !slices.Equal(v.RegionIds, regions) {
			t.Errorf("two of three nodes: %v", v)
		}
		c.wantVerdict(reserveStop("a", 1), "")
		c.wantVerdict(reserveStop("a", 1), "")
		c.wantVerdict(reserveStop("b", 1), `"a" has reserved`)
		if c.ledBy(c.table("single", 4, 1))[1] > 0 {
			t.Error("a new table depends on the reserved node")
		}
		c.dropTable("single")
		c.wantRefused(remove(regions[0], 2), precondition("LAST_REPLICA"))
		c.changeLeader()
		c.eventually("the new leader knows the nodes", func() bool { return c.checkStop(1).Ok })
		c.wantVerdict(reserveStop("b", 2), belowMinimum)

		_ = c.node(1).stop()
		open := c.node(1).restartClosed()
		c.awaitRegistered(c.node(1))
		c.wantVerdict(reserveStop("b", 2), belowMinimum)
		open()
		c.within(5*time.Second, "the restart has ended the reservation", func() bool { return c.checkStop(2).Ok })

		c.wantVerdict(reserveStop("b", 2), "")
		for want, holder := range []string{"a", "b"} {
			if got := must(c.api().ReleaseStop(c.ctx, &metasrvpb.ReleaseStopRequest{NodeIds: []uint64{2}, Holder: holder}))(c).Released; int(got) != want {
				t.Errorf("%s has released %d stops", holder, got)
			}
		}
		c.wantVerdict(reserveStop("a", 3), "")
		time.Sleep(20 * time.Second)
		if _, body := c.get("/v1/ok-to-stop?node_ids=1"); !regexp.MustCompile(`"ok":\s*true`).Match(body) {
			t.Errorf("after the reservation has expired: %s", body)
		}
	})
}

func TestOnlyOneOfConcurrentStopsIsAllowed(t *testing.T) {
	runScenario(t, 4, noRepairs, func(t *testing.T, c *scenario) {
		c.table("t", 1, 4, func(r *metasrvpb.CreateRequest) { r.MinInSyncReplicas = 3 })
		var allowed atomic.Int32
		var automations sync.WaitGroup
		for i := range uint64(8) {
			automations.Go(func() {
				if resp, err := c.operator.Cluster().ReserveStop(c.ctx, reserveStop(fmt.Sprint(i), 1+i%4)); err != nil {
					t.Error(err)
				} else if resp.Verdict.Ok {
					allowed.Add(1)
				}
			})
		}
		if automations.Wait(); allowed.Load() != 1 {
			t.Errorf("%d stops were allowed", allowed.Load())
		}
	})
}

func TestStopIsRefusedWhileThePartnerIsUnfit(t *testing.T) {
	for name, harm := range map[string]func(*scenario, *datanode, uint64){
		"just killed":  func(_ *scenario, n *datanode, _ uint64) { n.kill() },
		"out of sync":  func(c *scenario, n *datanode, region uint64) { c.fallBehind(region, n) },
		"full disk":    func(_ *scenario, n *datanode, _ uint64) { n.change(func() { n.onReserve = true }) },
		"lost replica": func(_ *scenario, n *datanode, region uint64) { n.lose(region) },
	} {
		runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
			region := c.table("t", 1, 2)[0]
			leader, followers, _ := c.roles(region)
			harm(c, followers[0], region)
			time.Sleep(interval + writePause)
			if v := c.checkStop(leader.id); v.Ok || v.Regions != 1 {
				t.Errorf("%s: the leader may stop: %v", name, v)
			}
			if v := c.checkStop(followers[0].id); !v.Ok {
				t.Errorf("%s: the follower may not stop: %v", name, v)
			}
		})
	}
}

func TestStopKeepsAWriterOfEachGroup(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		writer, follower := c.group()
		c.wantVerdict(reserveStop("a", writer.id), "")
		c.wantVerdict(reserveStop("b", follower.id), "would have no in-sync node")
	})
}

func TestStopOfANodeThatServesWithoutMetasrvIsRefused(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 1)[0]
		time.Sleep(lease)
		c.node(1).cutOff(true)
		time.Sleep(2 * defaults.downAfter)
		c.awaitAnyWrites(region)
		c.wantVerdict(reserveStop("a", 1), "1 region would have no working in-sync replica")
	})
}

func TestMoveWaitsForTheReservedStopOfItsTarget(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 1)[0]
		source, _, free := c.roles(region)
		target := free[0]
		c.wantVerdict(&metasrvpb.ReserveStopRequest{NodeIds: []uint64{target.id}, Holder: "a", DurationMs: 3_600_000}, "")
		if r := c.status(target).GetStopReservation(); r.GetHolder() != "a" || c.status(source).StopReservation != nil {
			t.Errorf("the reservation of the target is %v", r)
		}
		id := c.start(drain(source.id))
		time.Sleep(10 * time.Minute)
		if parts := c.parts(id); len(parts) != 1 || !contains(parts[0].GetWaitingFor(), "the end of the reserved stop") {
			t.Fatalf("the moves of the drain are %v", parts)
		}
		_ = target.stop()
		c.awaitWrites(region)
		target.start()
		c.wantEndState(id, done)
		c.wantLayout(region, target)
	})
}

func TestRemovalThatLeavesEnoughReplicasIgnoresAReservedStop(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		_, followers, _ := c.roles(region)
		c.wantVerdict(reserveStop("a", followers[0].id), "")
		c.run(remove(region, followers[1].id))
		c.wantRefused(remove(region, c.leaderOf(region).id), precondition("LAST_REPLICA"))
	})
}

func TestDrainLeavesASharedStoreANodeBesideAReservedStop(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		nodes := c.joinShared(3)
		c.sharedTable("t", 3)
		c.awaitSharedWrites()
		c.wantVerdict(&metasrvpb.ReserveStopRequest{NodeIds: []uint64{nodes[0].id}, Holder: "a", DurationMs: 3_600_000}, "")
		c.run(drain(nodes[1].id))
		c.wantRefused(drain(nodes[2].id), precondition("LAST_REPLICA"))
	})
}

func TestReservationSeesARemovalThatOvertakesIt(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3, twoInSync)[0]
		_, followers, _ := c.roles(region)
		overtake := func(_ context.Context, p state.Proposal) {
			if _, is := p.Payload.(*storagepb.StopReservations); is {
				c.quorum.executed.Store(nil)
				remove := &storagepb.RemoveReplica{ReplicaId: followers[1].replicaID(region)}
				c.propose(region, &storagepb.RegionChange{Change: &storagepb.RegionChange_RemoveReplica{RemoveReplica: remove}})
			}
		}
		c.quorum.executed.Store(&overtake)
		c.wantVerdict(reserveStop("a", followers[0].id), "below the minimum")
		if r := c.status(followers[0]).GetStopReservation(); r != nil {
			t.Errorf("the refused stop is reserved: %v", r)
		}
	})
}
