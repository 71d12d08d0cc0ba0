package groups_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/groups"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// lease is much longer than the silence that makes a node suspect. So a silent writer still has its
// lease when it is suspected.
const lease = 8 * time.Second

// cluster is a metasrv leader with nodes 1 to 3 of group g. A table has a replica on each node.
type cluster struct {
	*clustertest.Cluster
	*testing.T
	term  *control.Term
	end   func()
	nodes map[metasrv.NodeID]*clustertest.Datanode
	// leased has the end of the latest lease of each node.
	leased map[metasrv.NodeID]time.Time
	table  metasrv.TableID
	// failure, if set, is returned to operators who change the writer.
	failure error
}

// start runs a test in simulated time.
func start(t *testing.T, test func(c *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{
			Cluster: clustertest.New(t), T: t, nodes: map[metasrv.NodeID]*clustertest.Datanode{}, leased: map[metasrv.NodeID]time.Time{},
		}
		c.lead(1)
		defer func() { c.end() }()
		for id := range metasrv.NodeID(3) {
			c.nodes[id+1] = c.ConnectInGroup("g", id+1, c.term.Tracker, c.term.Dispatcher)
		}
		c.table = c.CreateTable("t", 2, 1, 2, 3)
		test(c)
	})
}

// lead begins a term with the loops for groups.
func (c *cluster) lead(number uint64) {
	c.Helper()
	if c.end != nil {
		c.end()
	}
	c.SetTerm(number)
	term := termtest.Begin(c, c, number, func(cfg *control.Config) { cfg.Flags.Beats.Lease = lease })
	c.term, c.end = term, termtest.Run(term,
		func(ctx context.Context) { groups.Elect(ctx, term) },
		func(ctx context.Context) { groups.SyncRegionLeaders(ctx, term) })
}

// beat makes some nodes send a heartbeat each second, for the time d. Only one node at a time may
// have the lease of the writer. A node that is told to stop gives its lease up.
func (c *cluster) beat(d time.Duration, nodes ...metasrv.NodeID) {
	c.Helper()
	for range d / time.Second {
		for _, id := range nodes {
			ms := c.nodes[id].SendHeartbeat().GetGroup().GetLeaseMs()
			if !c.nodes[id].IsWriter() {
				delete(c.leased, id)
			}
			if ms == 0 {
				continue
			}
			for other, until := range c.leased {
				if left := time.Until(until); other != id && left > 0 {
					c.Errorf("node %d gets a lease, and node %d has one for another %s", id, other, left)
				}
			}
			c.leased[id] = time.Now().Add(time.Duration(ms) * time.Millisecond)
		}
		time.Sleep(time.Second)
	}
}

// writer returns the writer of the group. If a region of the table has another leader, it fails the
// test.
func (c *cluster) writer() metasrv.NodeID {
	c.Helper()
	synctest.Wait()
	g, err := heartbeat.Group(c.View(), "g")
	if err != nil {
		c.Fatal(err)
	}
	route, err := router.Get(c.View(), c.table)
	if err != nil {
		c.Fatal(err)
	}
	for _, region := range route.Route.GetRegions() {
		if leader := observed.LeaderNode(region); g.WriterNodeId != 0 && uint64(leader) != g.WriterNodeId {
			c.Errorf("node %d leads region %d, and node %d is the writer", leader, region.GetRegionId(), g.WriterNodeId)
		}
	}
	return metasrv.NodeID(g.WriterNodeId)
}

// change asks for another writer, as an operator does.
func (c *cluster) change(node metasrv.NodeID, loseWrites bool) error {
	req := &metasrvpb.ElectGroupWriterRequest{Group: "g", NodeId: uint64(node), LoseWrites: loseWrites}
	_, err := groups.ChangeWriter(c.Context(), c.term, c.View(), req,
		func(ctx context.Context, change *storagepb.ChangeGroup) (*storagepb.GroupRecord, error) {
			if c.failure != nil {
				return nil, c.failure
			}
			_, err := c.Propose(ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_CHANGE_GROUP, Payload: change})
			return nil, err
		})
	return err
}

// Nodes fall silent and come back, operators ask for another writer, and the metasrv leader
// changes. At most one node may have the lease of the writer. In the end the group must have a
// writer again, which leads the regions.
func TestGroupHasOneWriterAtATime(t *testing.T) {
	writers := map[metasrv.NodeID]bool{}
	first := seed.ForSingleRun(t)
	for schedule := range uint64(5) {
		start(t, func(c *cluster) {
			random := rand.New(rand.NewPCG(first, schedule))
			for term := uint64(2); term < 12; term++ {
				if random.IntN(3) == 0 {
					c.lead(term)
					for id := range metasrv.NodeID(3) {
						if err := c.nodes[id+1].ConnectTo(c.term.Tracker, c.term.Dispatcher); err != nil {
							c.Fatal(err)
						}
					}
				}
				if random.IntN(2) == 0 {
					_ = c.change(metasrv.NodeID(random.Uint64N(3)+1), random.IntN(2) == 0) // it may be refused
				}
				var live []metasrv.NodeID
				for id := range metasrv.NodeID(3) {
					if random.IntN(3) > 0 {
						live = append(live, id+1)
					}
				}
				c.beat(time.Duration(1+random.IntN(12))*time.Second, live...)
				writers[c.writer()] = true
			}
			c.beat(20*time.Second, 1, 2, 3)
			if w := c.writer(); time.Until(c.leased[w]) <= 0 {
				c.Errorf("schedule %d: node %d is the writer and has no lease", schedule, w)
			}
		})
	}
	if len(writers) < 3 {
		t.Errorf("only nodes %v were writers", writers)
	}
}

// In quarantine no writer may be elected. While failover is halted for another reason, a silent
// writer must keep its group and its regions.
func TestHaltedTermElectsNobody(t *testing.T) {
	start(t, func(c *cluster) {
		c.Quarantined.Store(true)
		c.beat(10*time.Second, 1, 2, 3)
		if w := c.writer(); w != 0 {
			c.Errorf("in quarantine, node %d is elected", w)
		}
		c.Quarantined.Store(false)
		c.beat(10*time.Second, 1, 2, 3)
		first := c.writer()
		others := []metasrv.NodeID{first%3 + 1, (first+1)%3 + 1}
		c.Quarantined.Store(true)
		c.beat(20*time.Second, others...)
		if w := c.writer(); w != first {
			c.Errorf("in quarantine, node %d replaces node %d", w, first)
		}
		c.Quarantined.Store(false)
		c.term.RecordMassFailureHalt(control.Halt{Kind: control.HaltStorm, Reason: "a test"})
		c.beat(20*time.Second, others...)
		if w := c.writer(); w != first {
			c.Errorf("while too many nodes are silent, node %d replaces node %d", w, first)
		}
		c.term.RecordMassFailureHalt(control.Halt{})
		c.beat(20*time.Second, others...)
		if w := c.writer(); w == first {
			c.Errorf("after the halts, silent node %d is still the writer", w)
		}
	})
}

// An operator asks for another writer. metasrv must hand over if the operator doesn't accept the
// loss of writes. Otherwise it must wait for the lease of the current writer.
func TestOperatorChangesTheWriter(t *testing.T) {
	start(t, func(c *cluster) {
		c.beat(10*time.Second, 1, 2, 3)
		first := c.writer()
		second, third := first%3+1, (first+1)%3+1
		if err := c.change(second, true); !errors.Is(err, metasrv.ErrNotGroupWriter) {
			c.Errorf("node %d is elected while node %d has the lease: %v", second, first, err)
		}
		if err := c.change(second, false); err != nil {
			c.Error(err)
		}
		c.beat(10*time.Second, 1, 2, 3)
		if w := c.writer(); w != second {
			c.Errorf("node %d is the writer, want node %d", w, second)
		}

		c.beat(10*time.Second, first, second)
		if err := c.change(third, true); !errors.Is(err, metasrv.ErrNodeNotLive) {
			c.Errorf("silent node %d is elected: %v", third, err)
		}

		// The next metasrv leader may still execute an election with an unknown outcome.
		c.term.RecordMassFailureHalt(control.Halt{Kind: control.HaltStorm, Reason: "a test"}) // no election by itself
		c.beat(10*time.Second, first, third)
		c.failure = metasrv.ErrOutcomeUnknown
		if err := c.change(third, true); !errors.Is(err, metasrv.ErrOutcomeUnknown) {
			c.Error(err)
		}
		if c.nodes[second].SendHeartbeat().GetGroup().GetLeaseMs() > 0 {
			c.Errorf("node %d gets a lease, although node %d may have been elected", second, third)
		}
	})
}
