package conformance

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func checkReadRoute(c *cluster) {
	t := c.createDefaultTable("t")
	all := t.inSync(3)
	for _, follower := range all[1:] {
		t.mustRefuseRead(Route, follower, "it is a follower")
	}
	for field, wrong := range all[0].wrongRoutes() {
		t.mustRefuseRead(Route, wrong, "its route has another "+field)
	}
	t.verifyOn(CatchUp, all[1].node)
	t.mustRefuseRead(Route, all[0], "it has handed the region over")
	t.mustRefuseRead(Route, all[1], "its route has an old leader_epoch")
}

// freeze cuts all nodes off from metasrv, so that the leader and the in-sync set stay as they are.
// The lease of the leader lasts. freeze returns all three replicas, with the leader first.
func (t *table) freeze() (all []target) {
	c := t.c
	c.await(CatchUp, "the region keeps its leader and its in-sync set", func() (err error) {
		c.setCut(false, c.nodes...)
		leader := t.inSync(3)[0]
		c.slowClock(leader.node)
		c.setCut(true, c.nodes...)
		c.relay.with(leader.id, func(l *link) { l.slowClock = false })
		if all, err = t.replicas(); err == nil && (len(all) != 3 || !proto.Equal(all[0].route, leader.route)) {
			return errors.New("they change without a fault")
		}
		return err
	})
	return all
}

func checkDirtyRead(c *cluster) {
	t := c.createDefaultTable("t")
	r := t.newRegister()
	all := t.freeze()
	leader, follower, w := all[0], all[1], r.nextWrite()
	c.pause(follower.node)
	for range 2 {
		if w.attempt(c.ctx, leader, shortTimeout) == nil {
			c.must(InSync.broken("node %d acknowledged a write, although the in-sync follower on node %d was paused", leader.id, follower.id))
		}
		if got, err := leader.read(c.ctx, r.key, shortTimeout); err == nil && !bytes.Equal(got, r.value) {
			c.must(InSync.broken("node %d returned %.40q for %s, although the paused in-sync follower on node %d has %q",
				leader.id, got, r.key, follower.id, r.value))
		}
	}
}

func checkJoin(c *cluster) {
	t := c.createDefaultTable("t")
	follower := t.inSync(3)[1]
	c.pause(follower.node)
	t.writeSome(CatchUp)
	c.slowClock(t.inSync(2)[0].node)

	// The leader never learns the outcome of its request, so metasrv may have added the follower.
	var leader atomic.Pointer[target]
	c.relay.intercept(func(request *metasrvpb.HeartbeatRequest) error {
		for _, change := range request.GetInSyncChanges() {
			if slices.Contains(change.GetInSyncReplicaIds(), follower.route.GetReplicaId()) {
				route := proto.CloneOf(follower.route)
				route.NodeId, route.ReplicaId, route.LeaderEpoch = request.GetPeer().GetId(), change.GetReplicaId(), change.GetLeaderEpoch()
				leader.Store(&target{c.nodes[route.GetNodeId()-1], route})
				c.relay.cutAll()
			}
		}
		return nil
	})
	follower.signal(syscall.SIGCONT)
	c.await(CatchUp, fmt.Sprintf("the leader asks to add node %d to the in-sync set", follower.id), func() error {
		if leader.Load() == nil {
			return errors.New("no heartbeat has such a change")
		}
		return nil
	})
	c.pause(follower.node)
	t.mustRefuse(CatchUp, *leader.Load(), fmt.Sprintf("it has asked to add the paused follower on node %d to the in-sync set", follower.id))
}

func checkSnapshot(c *cluster) {
	t := c.createDefaultTable("t")
	small, large := t.newRegister(), t.newRegister()
	all := t.inSync(3)
	lagging, emptied := all[1].node, all[2].node
	lagging.kill()
	t.writeSome(CatchUp)
	earlier := small.overwrite()
	small.overwrite()
	large.growLog()
	t.writeSome(CatchUp)
	verifyOn := func(rule Rule, n *node, when string) {
		t.inSync(3)
		t.verifyOn(rule, n)
		small.verify(rule, when)
		large.verify(rule, when)
	}

	c.startNodes(lagging)
	verifyOn(CatchUp, lagging, "after a catch-up")
	small.verifyRetry(earlier, "after a catch-up")

	// The new replica is copied from a leader that has itself installed a snapshot.
	emptied.kill()
	emptied.dir += "-empty"
	c.startNodes(emptied)
	t.writeSome(CatchUp)
	verifyOn(CatchUp, emptied, "after a rebuild")

	c.restartAll()
	verifyOn(Durability, emptied, "after a rebuild and a restart")
}
