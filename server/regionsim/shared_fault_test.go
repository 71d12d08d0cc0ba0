package regionsim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/storetest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// firstShared is the number of the first event that concerns shared storage.
const firstShared = 400

// sharedKinds are the faults of datanodes with a shared store. Each of them ends.
var sharedKinds = []faultKind{
	onSharedNode("shared-crash", (*fault).crashShared),
	onSharedNode("shared-stop", (*fault).stopShared),
	onSharedNode("shared-replace", (*fault).replaceShared),
	onSharedNode("shared-switch", (*fault).switchShared),
	onSharedNode("shared-pause", (*fault).pauseShared),
	onSharedNode("shared-deaf", (*fault).cutOffShared),
	onSharedNode("shared-no-store", (*fault).loseStore),
	onSharedNode("shared-slow-open", (*fault).openSharedSlowly),
	onSharedNode("shared-drain", (*fault).drainShared),
	onSharedNode("shared-migrate", (*fault).migrateShared),
	onSharedNode("shared-late-put", func(f *fault, n *sharedNode) { f.arriveLate(n, storetest.Create) }),
	onSharedNode("shared-late-delete", func(f *fault, n *sharedNode) { f.arriveLate(n, storetest.Delete) }),
	{name: "shared-store-outage", make: (*fault).storeOutage, extra: true},
	{name: "shared-table", make: (*fault).changeSharedTables, extra: true},
}

func isSharedKind(k faultKind) bool { return strings.HasPrefix(k.name, "shared-") }

// addShared gives half of the schedules datanodes with a shared store, and their faults. It has its
// own random stream.
func (s *schedule) addShared(chosen []faultKind) {
	r := rand.New(rand.NewPCG(s.seed, firstShared))
	own := slices.DeleteFunc(slices.Clone(chosen), func(k faultKind) bool { return !isSharedKind(k) })
	if len(own) == 0 || r.IntN(2) == 0 && len(own) < len(chosen) {
		return
	}
	s.sharedNodes = 2 + r.IntN(2)
	for i := range 6 + r.IntN(10) {
		s.events = slices.Insert(s.events, r.IntN(len(s.events)), event{number: firstShared + i, kind: own[r.IntN(len(own))], seed: r.Uint64()})
	}
}

// startShared starts the datanodes of the shared store. Their first table is created as soon as the
// cluster version allows it.
func (c *cluster) startShared(nodes int) {
	for i := range nodes {
		n := &sharedNode{c: c, store: &c.shared.store, preloads: i > 0}
		if i%2 == 0 {
			n.batchInterval = 50 * time.Millisecond
		}
		c.startSharedNode(n)
	}
	c.work.Go(c.watchSharedHealth)
	c.work.Go(func() {
		for i := 0; c.pause(2 * time.Second); i++ {
			if _, err := c.createSharedTable(sharedTable(fmt.Sprint("first", i), 3)); err == nil {
				return
			}
		}
	})
}

// onSharedNode returns a kind of fault that has a running datanode to itself.
func onSharedNode(name string, cause func(*fault, *sharedNode)) faultKind {
	return faultKind{name: name, extra: true, make: func(f *fault) {
		var n *sharedNode
		f.locked(func() {
			if free := slices.DeleteFunc(slices.Clone(f.shared.nodes), func(n *sharedNode) bool { return n.busy }); len(free) > 0 {
				n = free[f.random.IntN(len(free))]
				n.busy = true
			}
		})
		if n == nil {
			return
		}
		f.note("node %d: %s", n.id, name)
		cause(f, n)
		f.note("node %d: %s is over", n.id, name)
		f.locked(func() { n.busy = n.process == nil }) // a replaced node stays dead
	}}
}

func (f *fault) crashShared(n *sharedNode) {
	n.kill()
	f.pause(f.duration)
	n.start()
}

func (f *fault) stopShared(n *sharedNode) {
	n.terminate()
	f.pause(f.duration)
	n.start()
}

// switchShared restarts a datanode with or without batching and preloads.
func (f *fault) switchShared(n *sharedNode) {
	f.locked(func() {
		n.batchInterval = time.Duration(f.random.IntN(3)) * 50 * time.Millisecond
		n.preloads = f.random.IntN(4) > 0
	})
	if f.random.IntN(2) == 0 {
		f.crashShared(n)
	} else {
		f.stopShared(n)
	}
}

// replaceShared replaces a datanode by one with another id, and removes it.
func (f *fault) replaceShared(n *sharedNode) {
	n.kill()
	f.addSharedNode(n.store)
	f.pause(f.timeouts.downAfter + f.duration)
	f.run(fmt.Sprintf("remove node %d", n.id), removeNode(n.id, true, false))
}

func (f *fault) pauseShared(n *sharedNode) {
	defer n.sleep()()
	f.pause(f.duration)
}

func (f *fault) cutOffShared(n *sharedNode) {
	n.cutOff(true)
	f.pause(f.duration)
	n.cutOff(false)
}

func (f *fault) loseStore(n *sharedNode) {
	f.locked(func() { n.storeDown = true })
	f.pause(f.duration)
	f.locked(func() { n.storeDown = false })
}

func (f *fault) storeOutage() {
	f.note("the shared store is down for %s", f.duration)
	f.setStoreDown(true)
	f.pause(f.duration)
	f.setStoreDown(false)
}

func (c *cluster) setStoreDown(down bool) {
	c.locked(func() {
		for _, n := range c.shared.nodes {
			n.storeDown = down
		}
	})
}

func (f *fault) openSharedSlowly(n *sharedNode) {
	f.locked(func() { n.openDelay = f.upTo(20 * time.Second) })
	f.crashShared(n)
	f.pause(f.duration)
	f.locked(func() { n.openDelay = 0 })
}

func (f *fault) drainShared(n *sharedNode) {
	f.run(fmt.Sprintf("drain node %d", n.id), drain(n.id))
	f.pause(f.duration)
	f.undrainShared(n)
}

func (f *fault) undrainShared(n *sharedNode) {
	f.ask(fmt.Sprintf("undrain node %d", n.id), func(ctx context.Context, c metasrvpb.ClusterClient) error {
		_, err := c.UndrainNode(ctx, &metasrvpb.UndrainNodeRequest{NodeId: n.id})
		return err
	})
}

func (f *fault) migrateShared(n *sharedNode) {
	if g := f.randomSharedRegion(); g != nil {
		f.run(fmt.Sprintf("migrate region %s to node %d", g.id, n.id), migrate(uint64(g.id), 0, n.id))
	}
}

func (f *fault) randomSharedRegion() (g *sharedRegion) {
	f.locked(func() {
		if all := f.shared.regions; len(all) > 0 {
			g = all[f.random.IntN(len(all))]
		}
	})
	return g
}

// changeSharedTables creates or drops a shared table.
func (f *fault) changeSharedTables() {
	if g := f.randomSharedRegion(); g != nil && f.random.IntN(2) == 0 {
		f.note("table %d is dropped: %v", g.id.Table(), f.purgeShared(g.id.Table()))
		return
	}
	name := fmt.Sprint("s", f.random.IntN(3)) // a restore may find two tables with one name
	_, err := f.createSharedTable(sharedTable(name, 2))
	f.note("the shared table %s is created: %v", name, err)
}

// arriveLate holds the node's next calls of one kind on their way to the store, and cuts the node
// off from metasrv. The calls arrive when other owners have collected their garbage, or after two
// minutes. It reports whether they were that late.
func (c *cluster) arriveLate(n *sharedNode, op storetest.Op) bool {
	n.gate.Hold(func(call storetest.Call) bool { return call.Op == op && !strings.HasPrefix(call.Key, "probes/") })
	defer n.gate.Release()
	await := func(limit time.Duration, holds func() bool) bool {
		for began := time.Now(); !holds(); {
			if time.Since(began) > limit || !c.pause(writePause) {
				return false
			}
		}
		return true
	}
	if !await(10*time.Second, func() bool { return n.gate.Held() > 0 }) {
		return false
	}
	epochs := map[*sharedRegion]uint64{}
	c.locked(func() {
		for _, g := range c.shared.regions {
			if g.routes[n].GetLeaderEpoch() == g.epoch && !c.shared.dropped[g.id.Table()] {
				epochs[g] = g.epoch
			}
		}
	})
	n.cutOff(true)
	defer func() {
		n.gate.Release()
		c.pause(writePause) // the node gets its responses before it hears of the failover
		n.cutOff(false)
	}()
	return await(2*time.Minute, func() (collected bool) {
		c.locked(func() {
			collected = len(epochs) > 0
			for g, epoch := range epochs {
				collected = collected && g.collectedIn > epoch
			}
		})
		return collected
	})
}
