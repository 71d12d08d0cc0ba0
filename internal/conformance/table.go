package conformance

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/frontend"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// attemptTimeout limits one request. It is longer than a datanode usually waits for a follower.
const attemptTimeout = 6 * time.Second

// shortTimeout limits a request that is likely to wait for a paused node.
const shortTimeout = time.Second

// table is a table with one region. Its methods write each key once.
type table struct {
	c    *cluster
	name *metasrvpb.TableName
	// created is the request that created one of the replicas.
	created *datanodepb.CreateReplicaRequest
	// keys counts the attempted writes, and acknowledged has the numbers of the successful ones.
	keys         int
	acknowledged []int
}

// target is a replica, with the route that was current when it was looked up.
type target struct {
	*node
	route *datanodepb.Route
}

// wrongRoutes returns copies of t whose routes have one wrong field, by the name of that field.
func (t target) wrongRoutes() map[string]target {
	cluster, node, replica := proto.CloneOf(t.route), proto.CloneOf(t.route), proto.CloneOf(t.route)
	cluster.ClusterId ^= 1
	node.NodeId += 10
	replica.ReplicaId += 10
	return map[string]target{"cluster_id": {t.node, cluster}, "node_id": {t.node, node}, "replica_id": {t.node, replica}}
}

// read makes one attempt to read key.
func (t target) read(ctx context.Context, key []byte, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := t.Read(ctx, &datanodepb.ReadRequest{Route: t.route, Key: key})
	return resp.GetValue(), err
}

// createTable creates a table, and writes some keys.
func (c *cluster) createTable(request *metasrvpb.CreateRequest) *table {
	t := &table{c: c, name: request.GetTableName()}
	var once sync.Once
	c.await(API, "CreateReplica succeeds", func() error {
		once = sync.Once{}
		return c.frontend.CreateTable(c.ctx, request, func(ctx context.Context, to *metasrvpb.Peer, r *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error) {
			once.Do(func() { t.created = r })
			resp, err := c.nodes[to.GetId()-1].CreateReplica(ctx, r)
			if status.Code(err) == codes.Unimplemented {
				c.fail(API.broken("the program doesn't serve metasrv.datanode.v1.Datanode at {addr}: %v", err))
			}
			return resp, err
		})
	})
	t.writeSome(API)
	return t
}

// tryCreateAgain repeats the CreateReplica of the table.
func (t *table) tryCreateAgain() error {
	ctx, cancel := context.WithTimeout(t.c.ctx, attemptTimeout)
	defer cancel()
	_, err := t.c.nodes[t.created.GetRoute().GetNodeId()-1].CreateReplica(ctx, t.created)
	return err
}

func (c *cluster) createDefaultTable(name string) *table {
	return c.createTable(frontend.KeyValueTable(name, 1, 3))
}

// createUncleanTable creates a table with unclean_failover, whose leader always needs a lease.
func (c *cluster) createUncleanTable() *table {
	request := frontend.KeyValueTable("unclean", 1, 3)
	request.UncleanFailover = true
	return c.createTable(request)
}

// replicas returns the leader, followed by the other in-sync replicas.
func (t *table) replicas() ([]target, error) {
	resp, err := t.c.admin.Cluster().ListRegions(t.c.ctx, &metasrvpb.ListRegionsRequest{TableName: t.name})
	if err != nil || len(resp.GetRegions()) == 0 {
		return nil, cmp.Or(err, error(metasrv.ErrTableNotFound))
	}
	region, found := resp.GetRegions()[0], make([]target, 1)
	for _, r := range region.GetReplicas() {
		to := target{t.c.nodes[r.GetPeer().GetId()-1], &datanodepb.Route{
			ClusterId: t.c.admin.ClusterID(), NodeId: r.GetPeer().GetId(), RegionId: region.GetRegionId(), ReplicaId: r.GetReplicaId(), LeaderEpoch: region.GetLeaderEpoch(),
		}}
		if r.GetRole() == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
			found[0] = to
		} else if r.GetInSync() {
			found = append(found, to)
		}
	}
	if found[0].node == nil {
		return nil, fmt.Errorf("the region has no leader: %s", region.GetProblem())
	}
	return found, nil
}

// await waits until check accepts the result of replicas, and returns it.
func (t *table) await(rule Rule, what string, check func([]target) error) (all []target) {
	t.c.await(rule, what, func() (err error) {
		if all, err = t.replicas(); err != nil {
			return err
		}
		return check(all)
	})
	return all
}

// inSync waits until n replicas are in sync. The leader comes first.
func (t *table) inSync(n int) []target {
	return t.await(CatchUp, fmt.Sprintf("%d replicas are in sync", n), func(all []target) error {
		if len(all) != n {
			return fmt.Errorf("%d are in sync", len(all))
		}
		return nil
	})
}

// awaitSuccessor waits until another node than old reports that it leads.
func (t *table) awaitSuccessor(old target) target {
	return t.await(Instruction, "a new leader has executed PromoteRegion", func(all []target) (err error) {
		t.c.relay.with(all[0].id, func(l *link) {
			if r := l.replicas[all[0].route.GetReplicaId()]; all[0].node == old.node || r == nil || r.GetLeaderEpoch() != all[0].route.GetLeaderEpoch() {
				err = fmt.Errorf("node %d reports no new epoch", all[0].id)
			}
		})
		return err
	})[0]
}

func keyOf(number int) []byte   { return fmt.Append(nil, "key-", number) }
func valueOf(number int) []byte { return fmt.Append(nil, 1000+number) }

// tryWrite makes one attempt to write a new key.
func (t *table) tryWrite(to target, timeout time.Duration) error {
	t.keys++
	err := write{key: keyOf(t.keys), id: keyOf(t.keys), value: valueOf(t.keys)}.attempt(t.c.ctx, to, timeout)
	if err == nil {
		t.acknowledged = append(t.acknowledged, t.keys)
	} else if client.Reason(err) == "REFUSED" {
		t.c.fail(API.broken("Apply has refused the value %s for %s: %s", valueOf(t.keys), keyOf(t.keys), status.Convert(err).Message()))
	}
	return err
}

// mustRefuse breaks rule if to acknowledges a write.
func (t *table) mustRefuse(rule Rule, to target, although string) {
	if t.tryWrite(to, attemptTimeout) == nil {
		t.c.must(rule.broken("node %d acknowledged a write, although %s", to.id, although))
	}
}

// mustRefuseRead breaks rule if from serves a read.
func (t *table) mustRefuseRead(rule Rule, from target, although string) {
	if _, err := from.read(t.c.ctx, keyOf(t.acknowledged[0]), attemptTimeout); err == nil {
		t.c.must(rule.broken("node %d served a read, although %s", from.id, although))
	}
}

// writeSome breaks rule unless the current leader acknowledges some writes.
func (t *table) writeSome(rule Rule) {
	for range 5 {
		t.await(rule, "the leader acknowledges a write", func(all []target) error { return t.tryWrite(all[0], attemptTimeout) })
	}
}

// tryRead makes one attempt to read an acknowledged key. A wrong value breaks rule.
func (t *table) tryRead(rule Rule, from target, number int) error {
	value, err := from.read(t.c.ctx, keyOf(number), attemptTimeout)
	if err == nil && !bytes.Equal(value, valueOf(number)) {
		t.c.must(rule.broken("node %d returned %.40q for %s in epoch %d, but %q was acknowledged",
			from.id, value, keyOf(number), from.route.GetLeaderEpoch(), valueOf(number)))
	}
	return err
}

// verify breaks rule unless the current leader has all acknowledged keys.
func (t *table) verify(rule Rule) {
	for _, number := range t.acknowledged {
		t.await(rule, "the leader serves reads", func(all []target) error { return t.tryRead(rule, all[0], number) })
	}
}

// verifyOn makes n the leader, and verifies its keys.
func (t *table) verifyOn(rule Rule, n *node) {
	if all, err := t.replicas(); err != nil || all[0].node != n {
		t.c.runProcedure(fmt.Sprintf("the region is handed over to node %d", n.id), &metasrvpb.StartProcedureRequest{
			Procedure: &metasrvpb.StartProcedureRequest_TransferRegionLeader{
				TransferRegionLeader: &metasrvpb.TransferRegionLeader{RegionId: t.created.GetConfig().GetRegionId(), ToNodeId: n.id},
			},
		})
	}
	t.verify(rule)
}

// whileWriting writes to the current leader while do runs. do must not write or verify.
func (t *table) whileWriting(do func()) {
	var writer sync.WaitGroup
	var done atomic.Bool
	defer writer.Wait()
	defer done.Store(true)
	writer.Go(func() {
		for ; !done.Load(); time.Sleep(pollInterval) {
			if all, err := t.replicas(); err == nil {
				_ = t.tryWrite(all[0], attemptTimeout) // only acknowledged writes count
			}
		}
	})
	do()
}

// awaitDropped waits until nodes report no replica.
func (c *cluster) awaitDropped(nodes ...*node) {
	for _, n := range nodes {
		c.await(Instruction, fmt.Sprintf("node %d has executed DropRegion", n.id), func() (err error) {
			c.relay.with(n.id, func(l *link) {
				for id, r := range l.replicas {
					if r.missingSince.IsZero() {
						err = fmt.Errorf("it still reports replica %d", id)
					}
				}
			})
			return err
		})
	}
}
