package regionsim

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ask sends a request of an operator, with a timeout of 5 s.
func (f *fault) ask(what string, request func(context.Context, metasrvpb.ClusterClient) error) bool {
	ctx, cancel := context.WithTimeout(f.ctx, 5*time.Second)
	defer cancel()
	err := request(ctx, f.operator.Cluster())
	if err != nil {
		what += ": " + err.Error()
	}
	f.note("operator: %s", what)
	return err == nil
}

// run starts a procedure.
func (f *fault) run(what string, request *metasrvpb.StartProcedureRequest) bool {
	return f.ask(what, func(ctx context.Context, c metasrvpb.ClusterClient) error {
		_, err := c.StartProcedure(ctx, request)
		return err
	})
}

func (f *fault) configure(what string, request *metasrvpb.ConfigureRequest) bool {
	return f.ask(what, func(ctx context.Context, c metasrvpb.ClusterClient) error {
		_, err := c.Configure(ctx, request)
		return err
	})
}

// drain drains a datanode, and may cancel the drain later.
func (f *fault) drain() {
	n := f.randomNode(func(*datanode) bool { return true })
	if n == nil {
		return
	}
	f.run(fmt.Sprintf("drain node %d", n.id), drain(n.id))
	if f.awaitEnd() {
		f.undrain(n)
	}
}

func (f *fault) undrain(n *datanode) bool {
	return f.ask(fmt.Sprintf("undrain node %d", n.id), func(ctx context.Context, c metasrvpb.ClusterClient) error {
		_, err := c.UndrainNode(ctx, &metasrvpb.UndrainNodeRequest{NodeId: n.id})
		return err
	})
}

// remove removes a datanode. The removal is forced in half of the cases.
func (f *fault) remove() {
	force := f.random.IntN(2) == 0
	n := f.randomNode(func(n *datanode) bool { return n.process == nil || !force })
	if n == nil || f.countDatanodes() <= 4 {
		return
	}
	f.run(fmt.Sprintf("remove node %d, by force: %t", n.id, force), removeNode(n.id, force, false))
}

// countDatanodes returns the number of datanodes that are neither removed nor in the group.
func (f *fault) countDatanodes() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	count := 0
	for _, n := range f.nodes {
		if !n.removed && n.group == "" {
			count++
		}
	}
	return count
}

func (f *fault) newNode() {
	if f.countDatanodes() >= 9 {
		return
	}
	n := f.addNode(1)
	n.change(func() { f.setZoneAndCapacity(n) })
	f.note("node %d is new", n.id)
	n.start()
}

func (f *fault) migrate() {
	g, to := f.region(), f.randomNode(running)
	if to == nil {
		return
	}
	f.run(fmt.Sprintf("migrate region %d to node %d", g.id, to.id), migrate(g.id, 0, to.id))
}

func (f *fault) transfer() {
	g := f.region()
	if to := f.randomNode(func(n *datanode) bool { return n.group != "" }); g.id == groupLog && to != nil {
		f.ask(fmt.Sprintf("hand the group over to node %d", to.id), func(ctx context.Context, c metasrvpb.ClusterClient) error {
			_, err := c.ElectGroupWriter(ctx, &metasrvpb.ElectGroupWriterRequest{Group: groupName, NodeId: to.id})
			return err
		})
		return
	}
	f.run(fmt.Sprintf("transfer region %d", g.id), transfer(g.id, 0))
}

func (f *fault) setReplicas() {
	f.mu.Lock()
	name, replicas := f.tables[f.random.IntN(len(f.tables))], uint32(1+f.random.IntN(4))
	f.mu.Unlock()
	f.run(fmt.Sprintf("set table %s to %d replicas", name, replicas), setReplicas(name, replicas))
}

// newTable creates a table, unless the cluster has enough.
func (f *fault) newTable() {
	f.mu.Lock()
	enough := len(f.tables) >= 6
	f.mu.Unlock()
	if !enough {
		f.create(fmt.Sprintf("t%x", f.random.Uint32()))
	}
}

func (f *fault) create(name string) {
	_, err := f.createTable(clienttest.HashTable(name, 1+f.random.Uint32N(2), f.random.Uint32N(4))) // 0 replicas: the default
	f.note("table %s is created: %v", name, err)
}

// dropTable drops a table, and may create another one with its name.
func (f *fault) dropTable() {
	f.leading <- struct{}{} // a restore may give the name to another table
	defer func() { <-f.leading }()
	f.mu.Lock()
	name := f.tables[f.random.IntN(len(f.tables))]
	f.mu.Unlock()
	f.ask("drop table "+name, func(ctx context.Context, _ metasrvpb.ClusterClient) error {
		routes, err := f.operator.Router().Route(ctx, &metasrvpb.RouteRequest{TableNames: []*metasrvpb.TableName{clienttest.TableName(name)}})
		if len(routes.GetTableRoutes()) == 0 {
			return err
		}
		f.mu.Lock()
		for _, g := range f.regions {
			g.lossAccepted = g.lossAccepted || g.table == routes.GetTableRoutes()[0].GetTable().GetId()
		}
		f.mu.Unlock()
		_, err = f.operator.Router().Delete(ctx, &metasrvpb.DeleteRequest{TableName: clienttest.TableName(name), Purge: true})
		return err
	})
	if f.random.IntN(4) > 0 {
		f.create(name)
	}
}

// rule sets a placement rule for some time, which the balancer then follows.
func (f *fault) rule() {
	rule := &metasrvpb.PlacementRule{Name: "r", Leaders: f.random.IntN(2) == 0, Require: map[string]string{"side": fmt.Sprint(f.random.IntN(2))}}
	f.putRule(rule)
	if f.awaitEnd() {
		f.removeRule(rule.GetName())
	}
}

// upgrade replaces the last member of an earlier release, so the cluster version rises.
func (f *fault) upgrade() {
	f.leading <- struct{}{}
	defer func() { <-f.leading }()
	f.raiseVersion(machine.EntryVersion)
}

// raiseVersion raises the cluster version, if it is below to. The caller holds f.leading.
func (f *fault) raiseVersion(to uint32) {
	from := f.quorum.View().ClusterVersion()
	if from >= to {
		return
	}
	f.note("the cluster goes from version %d to %d", from, to)
	leader, _ := f.leader()
	for _, p := range []state.Proposal{
		{Kind: storagepb.CommandKind_COMMAND_KIND_REMOVE_MEMBER, Payload: &storagepb.RemoveMember{Id: "memory"}},
		{Kind: storagepb.CommandKind_COMMAND_KIND_SET_CLUSTER_VERSION, Payload: &storagepb.SetClusterVersion{From: from, Version: to}},
	} {
		if _, err := leader.Propose(f.ctx, p); err != nil {
			panic(err)
		}
	}
}

// setLease changes the length of leases.
func (f *fault) setLease() {
	f.lease(leaseSetting{length: time.Duration(2+f.random.IntN(10)) * time.Second})
}

// mistypeLease sets a lease that is far too long, and soon corrects it.
func (f *fault) mistypeLease() {
	f.lease(leaseSetting{length: 30 * time.Minute, mistyped: true})
	f.pause(f.duration % (10 * time.Second))
	f.lease(leaseSetting{length: heartbeat.DefaultConfig().Lease})
}

func (f *fault) lease(s leaseSetting) {
	if f.configure(fmt.Sprintf("set the lease to %s", s.length), setLease(s.length)) {
		f.mu.Lock()
		defer f.mu.Unlock()
		s.since = time.Now()
		f.leases = append(f.leases, s)
	}
}

func (f *fault) setRepairAfter() {
	f.repairAfter([]time.Duration{0, 10 * time.Second, repairAfter}[f.random.IntN(3)])
}

func (f *fault) repairAfter(after time.Duration) {
	f.configure(fmt.Sprintf("rebuild replicas after %s", after), &metasrvpb.ConfigureRequest{
		Change: &metasrvpb.ConfigureRequest_RepairAfterMs{RepairAfterMs: uint64(after.Milliseconds())},
	})
}

func (f *fault) setMaxFailed() {
	f.setPercent(uint32(20 + f.random.IntN(81)))
}

func (f *fault) setPercent(percent uint32) {
	f.configure(fmt.Sprintf("let %d %% of the datanodes fail", percent), setMaxFailed(percent))
}

func (f *fault) maintenance() {
	f.configure("begin maintenance", beginMaintenance("a test"))
	if f.awaitEnd() {
		f.endMaintenance()
	}
}

func (f *fault) endMaintenance() bool {
	return f.configure("end maintenance", endMaintenance())
}

// otherLeader makes the other member the metasrv leader. The current one either resigns, or is
// deposed and notices it later.
func (f *fault) otherLeader() {
	f.leading <- struct{}{}
	defer func() { <-f.leading }()
	old, next := f.leader()
	gap := time.Duration(f.random.IntN(3000)) * time.Millisecond
	if f.random.IntN(2) == 0 {
		f.note("metasrv has no leader for %s, then %s leads", gap, next.record.GetId())
		f.quorum.resign()
		old.depose()
		f.pause(gap)
		f.lead(next)
		return
	}
	f.note("%s leads metasrv, which %s notices after %s", next.record.GetId(), old.record.GetId(), gap/3)
	f.lead(next)
	f.pause(gap / 3)
	old.depose()
}

func (c *cluster) lead(m *member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forgetSetBacks(true)
	if err := c.quorum.lead(m); err != nil {
		panic(err)
	}
}

// outage leaves the cluster without a metasrv leader for some time.
func (f *fault) outage() {
	f.leading <- struct{}{}
	defer func() { <-f.leading }()
	lasts := f.duration % (30 * time.Second)
	f.note("metasrv has no leader for %s", lasts)
	defer f.stopMetasrv()()
	f.pause(lasts)
}
