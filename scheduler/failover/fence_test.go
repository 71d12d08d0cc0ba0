package failover

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// cluster is a metasrv leader with datanodes. The test calls its failover step by step.
type cluster struct {
	*clustertest.Cluster
	*testing.T
	f     *Loop
	nodes map[metasrv.NodeID]*clustertest.Datanode
}

// start starts a cluster in simulated time. Each datanode sends one heartbeat, and more when the
// test calls beat.
func start(t *testing.T, nodes int, test func(t *testing.T, c *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{Cluster: clustertest.New(t), T: t, nodes: map[metasrv.NodeID]*clustertest.Datanode{}}
		c.f = New(termtest.Begin(t, c, 1), NewMetrics())
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		go func() {
			for control.Pause(ctx, heartbeat.TickInterval) {
				c.f.Tracker.Tick()
			}
		}()
		for id := range metasrv.NodeID(nodes) {
			c.nodes[id+1] = c.Connect(id+1, c.f.Tracker, c.f.Dispatcher)
		}
		test(t, c)
	})
}

// beat makes some nodes send a heartbeat each second, for the time d.
func (c *cluster) beat(d time.Duration, nodes ...metasrv.NodeID) {
	c.Helper()
	for range d / time.Second {
		for _, id := range nodes {
			c.nodes[id].SendHeartbeat()
		}
		time.Sleep(time.Second)
	}
}

// region returns the first region of a table.
func (c *cluster) region(id metasrv.TableID) *storagepb.RegionRecord {
	c.Helper()
	r, err := router.Get(c.View(), id)
	if err != nil {
		c.Fatal(err)
	}
	return r.Route.GetRegions()[0]
}

// takeover returns the election of another leader, as if the current leader had failed.
func (c *cluster) takeover(id metasrv.TableID) plannedElection {
	c.Helper()
	region := c.region(id)
	elect := &storagepb.ElectReplica{FailedReplicaIds: []uint64{region.GetLeaderReplicaId()}}
	for _, replica := range region.GetReplicas() {
		if replica.GetReplicaId() != region.GetLeaderReplicaId() {
			elect.ReplicaId = replica.GetReplicaId()
		}
	}
	return plannedElection{node: observed.LeaderNode(region), change: &storagepb.RegionChange{
		RegionId: region.GetRegionId(), LeaderEpoch: region.GetLeaderEpoch(), ConfVersion: region.GetConfVersion(),
		Change: &storagepb.RegionChange_Elect{Elect: elect},
	}}
}

func (c *cluster) elect(t plannedElection) int {
	c.Helper()
	n, err := c.f.elect(c.Context(), []plannedElection{t})
	if err != nil {
		c.Fatal(err)
	}
	return n
}

// A node gets a lease after failover has decided to replace it. It must keep its region, so elect
// must check the end of its leases after it has withheld the region.
func TestElectChecksTheLeaseBehindTheMark(t *testing.T) {
	start(t, 2, func(t *testing.T, c *cluster) {
		id := c.CreateTable("t", 1, 1, 2)
		c.beat(3*time.Second, 1, 2)
		if n := c.elect(c.takeover(id)); n != 0 {
			t.Errorf("%d regions were taken from a node that has a lease for them", n)
		}
		if n := c.f.Tracker.WithheldRegionCount(); n != 0 {
			t.Errorf("%d regions are still withheld", n)
		}
		time.Sleep(heartbeat.LeaseWithMargin(c.f.Settings().Lease))
		if n := c.elect(c.takeover(id)); n != 1 {
			t.Errorf("%d regions were taken from a node whose leases have ended", n)
		}
	})
}

// A node comes back while another leader is being elected for its region. It must get no lease for
// the region until the outcome is applied.
func TestElectWithholds(t *testing.T) {
	start(t, 2, func(t *testing.T, c *cluster) {
		id := c.CreateTable("t", 1, 1, 2)
		c.beat(3*time.Second, 1, 2)
		time.Sleep(heartbeat.LeaseWithMargin(c.f.Settings().Lease))
		leader := c.region(id).GetLeaderReplicaId()
		c.OnPropose = func(p state.Proposal) error {
			if p.Kind != storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS {
				return nil
			}
			resp := c.nodes[1].SendHeartbeat()
			if len(resp.GetUngranted()) != 1 || resp.GetUngranted()[0].GetReplicaId() != leader {
				t.Errorf("the node is granted a region that is being taken from it: %v", resp)
			}
			return nil
		}
		if n := c.elect(c.takeover(id)); n != 1 {
			t.Errorf("%d regions got another leader", n)
		}
	})
}

// When the term ends, the result of an election is unknown. So the region must stay withheld.
func TestElectKeepsTheMarkAtTheEndOfTheTerm(t *testing.T) {
	start(t, 2, func(t *testing.T, c *cluster) {
		id := c.CreateTable("t", 1, 1, 2)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c.OnPropose = func(state.Proposal) error {
			cancel()
			return nil
		}
		time.Sleep(heartbeat.LeaseWithMargin(c.f.Settings().Lease))
		if _, err := c.f.elect(ctx, []plannedElection{c.takeover(id)}); err != nil && !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		if n := c.f.Tracker.WithheldRegionCount(); n != 1 {
			t.Errorf("%d regions are withheld, want the one whose outcome nobody waited for", n)
		}
	})
}

// A replica must not be elected before its node has reported it. Otherwise the failed leader would
// leave the in-sync set for a replica that may have no rows.
func TestElectOnlyWhatIsReported(t *testing.T) {
	start(t, 2, func(t *testing.T, c *cluster) {
		id := c.CreateTable("t", 1, 1, 2)
		follower := metasrv.ReplicaID(observed.ReplicaOn(c.region(id), 2).GetReplicaId())
		successor := func() (*storagepb.RegionChange, string) {
			p, err := c.f.newPlanner(t.Context(), c.View(), time.Now())
			if err != nil {
				t.Fatal(err)
			}
			r, err := router.Get(c.View(), id)
			if err != nil {
				t.Fatal(err)
			}
			next, why, _ := p.planElection(r.Route, r.Route.GetRegions()[0])
			return next.change, why
		}
		for _, lacks := range []bool{false, true, false} {
			c.nodes[2].OmittedReplicas[follower] = lacks
			c.beat(2*time.Second, 1, 2)
			change, why := successor()
			if lacks && (change != nil || why != router.StandstillSilent) {
				t.Errorf("next leads %v, want nobody before it is known who has the rows: %s", change, why)
			}
			if !lacks && change.GetElect().GetReplicaId() != uint64(follower) {
				t.Errorf("next leads %v, want replica %d: %s", change, follower, why)
			}
		}
	})
}

// An election must be refused if the configuration of its region has changed since it was planned.
func TestElectComparesAndSets(t *testing.T) {
	start(t, 3, func(t *testing.T, c *cluster) {
		id := c.CreateTable("t", 1, 1, 2, 3)
		stale, region := c.takeover(id), c.region(id)
		c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, &storagepb.ChangeRegions{Changes: []*storagepb.RegionChange{
			newInSyncChange(region, []uint64{region.GetLeaderReplicaId(), observed.ReplicaOn(region, 2).GetReplicaId()}),
		}})
		time.Sleep(heartbeat.LeaseWithMargin(c.f.Settings().Lease))
		if n := c.elect(stale); n != 0 {
			t.Errorf("%d regions got another leader, as planned on an earlier configuration", n)
		}
		fresh := c.takeover(id)
		fresh.change.GetElect().ReplicaId = observed.ReplicaOn(region, 2).GetReplicaId()
		if n := c.elect(fresh); n != 1 {
			t.Errorf("%d regions got another leader", n)
		}
	})
}
