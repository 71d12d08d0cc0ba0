package regionsim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// handOverLimit is how long a metasrv leader may lead while datanodes reach only the other member.
const handOverLimit = 20 * time.Second

// transferLeaderships makes the other member lead whenever the metasrv leader asks for that.
func (c *cluster) transferLeaderships() {
	for {
		select {
		case asking := <-c.quorum.transfers:
			c.leading <- struct{}{}
			if old, next := c.leader(); old == asking && old.leads() {
				c.note("%s hands over to %s", old.record.GetId(), next.record.GetId())
				c.quorum.resign()
				old.depose()
				c.lead(next)
			}
			<-c.leading
		case <-c.ctx.Done():
			return
		}
	}
}

// cutOffMember drops the packets between all datanodes and a client address. "" ends that.
func (c *cluster) cutOffMember(addr string) {
	c.mu.Lock()
	c.cutOff = addr
	c.event("datanodes don't reach the member at %q", addr)
	nodes := c.nodes
	c.mu.Unlock()
	for _, n := range nodes {
		n.setPartitioned()
	}
}

// halfAliveLeader cuts the metasrv leader off from the datanodes. It must hand over, and the health
// status must name it.
func (f *fault) halfAliveLeader() {
	f.pause(simultaneousWindow) // processes that have just started register
	cut, _ := f.leader()
	witness := f.randomNode(func(n *datanode) bool { return running(n) && !n.partitioned && !n.collectFails })
	f.cutOffMember(cut.record.GetGrpcAddr())
	defer f.cutOffMember("")
	if !f.pause(handOverLimit) || witness == nil {
		return
	}
	healthStatus, _, ok := f.health()
	named := slices.ContainsFunc(healthStatus.Problems, func(p string) bool { return strings.Contains(p, "but not member "+cut.record.GetId()) })
	leads := cut.leads()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !witness.removed && (leads || ok && !named) {
		f.problem("%s after datanodes lost %s, it leads: %t, and the problems are %q", handOverLimit, cut.record.GetId(), leads, healthStatus.Problems)
	}
}

func TestLeaderThatNodesDoNotReachHandsOver(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		regions := c.table("t", 3, 3)
		cut, next := c.leader()
		c.cutOffMember(cut.record.GetGrpcAddr())
		c.within(handOverLimit, "the other member leads", next.leads)
		c.awaitWrites(regions...)
		c.metricsHave(`metasrv_cluster_problem{kind="unreachable_member",member="m1"} 1`, `metasrv_cluster_health{state="degraded"} 1`)
		led := c.quorum.heardFrom()
		if time.Sleep(time.Minute); c.quorum.heardFrom() != led || c.healthStatus().State != health.Degraded {
			t.Errorf("a minute later, the metasrv leader has changed, or the health status is %+v", c.healthStatus())
		}
		c.cutOffMember("")
		c.eventually("the cluster is healthy", func() bool { return c.healthStatus().State == health.Healthy })
	})
}

// An operator who reaches only the follower can move the leadership.
func TestTransferThroughAReachableFollower(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		cut, next := c.leader()
		c.net.Hold(operatorHost, cut.record.GetGrpcAddr())
		defer c.net.Release(operatorHost, cut.record.GetGrpcAddr())
		resp, err := c.operator.Maintenance().TransferLeadership(c.ctx, &metasrvpb.TransferLeadershipRequest{})
		if err != nil || resp.GetId() != next.record.GetId() || !next.leads() {
			t.Errorf("%v, %v", resp, err)
		}
	})
}

func put(ctx context.Context, store metasrvpb.StoreClient) error {
	_, err := store.Put(ctx, &metasrvpb.PutRequest{Key: []byte("k")})
	return err
}

func putInTxn(ctx context.Context, store metasrvpb.StoreClient) error {
	op := &metasrvpb.TxnOp{Op: &metasrvpb.TxnOp_Put{Put: &metasrvpb.PutRequest{Key: []byte("k")}}}
	_, err := store.Txn(ctx, &metasrvpb.TxnRequest{Success: []*metasrvpb.TxnOp{op}})
	return err
}

// writeFrom writes from a host five times a second, until stop is called. written counts the
// successes.
func (c *scenario) writeFrom(host string, write func(context.Context, metasrvpb.StoreClient) error) (written *atomic.Int64, stop func()) {
	library := must(client.New(c.clientConfig(c.net.Host(host))))(c)
	ctx, cancel := context.WithCancel(c.ctx)
	var putting sync.WaitGroup
	written = &atomic.Int64{}
	putting.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			if write(ctx, library.Store()) == nil {
				written.Add(1)
			}
		}
	})
	return written, sync.OnceFunc(func() {
		cancel()
		putting.Wait()
		_ = library.Close()
	})
}

// A cluster may have only clients of keys and locks.
func TestLeaderThatNoClientReachesHandsOver(t *testing.T) {
	const host = "10.0.2.2"
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		cut, next := c.leader()
		written, stop := c.writeFrom(host, put)
		defer stop()
		c.eventually("the client writes", func() bool { return written.Load() > 0 })
		c.net.Hold(host, cut.record.GetGrpcAddr())
		defer c.net.Release(host, cut.record.GetGrpcAddr())
		c.within(45*time.Second, "the other member leads", next.leads)
		before := written.Load()
		c.eventually("the client writes again", func() bool { return written.Load() > before })
		c.metricsHave(`metasrv_cluster_problem{kind="unreachable_member",member="m1"} 1`)

		// A monitor that reaches the member must not end the problem.
		config := c.clientConfig(c.net.Host(operatorHost))
		config.Endpoints = []string{cut.record.GetGrpcAddr()}
		library := must(client.New(config))(c)
		defer library.Close()
		must(library.Cluster().Status(c.ctx, &metasrvpb.StatusRequest{}))(c)
		if time.Sleep(time.Minute); !next.leads() || !contains(fmt.Sprint(c.healthStatus().Problems), "clients could reach other members, but not member m1") {
			t.Errorf("a minute later, the metasrv leader has changed, or the health status is %+v", c.healthStatus())
		}
		c.net.Release(host, cut.record.GetGrpcAddr())
		must(c.operator.Maintenance().TransferLeadership(c.ctx, &metasrvpb.TransferLeadershipRequest{}))(c)
		c.eventually("the cluster is healthy", func() bool { return c.healthStatus().State == health.Healthy })
	})
}

// A client that has a path only to a follower must not move the leadership away from others.
func TestOneStrandedClientChangesNothing(t *testing.T) {
	suite.Simulation(t)
	const host = "10.0.2.2"
	for name, test := range map[string]struct {
		nodes       int
		otherClient func(context.Context, metasrvpb.StoreClient) error
		lasts       time.Duration
	}{
		"a node reaches the leader":   {nodes: 1, lasts: time.Minute},
		"a client reaches the leader": {otherClient: put, lasts: time.Minute},
		"a transaction reaches it":    {otherClient: putInTxn, lasts: time.Minute},
		"it gives up soon":            {lasts: 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, test.nodes, noRepairs, func(t *testing.T, c *scenario) {
				leader, _ := c.leader()
				if test.otherClient != nil {
					_, stop := c.writeFrom("10.0.2.3", test.otherClient)
					defer stop()
				}
				c.net.Hold(host, leader.record.GetGrpcAddr())
				defer c.net.Release(host, leader.record.GetGrpcAddr())
				_, stop := c.writeFrom(host, put)
				defer stop()
				for began := time.Now(); time.Since(began) < time.Minute; {
					if time.Since(began) >= test.lasts {
						stop()
					}
					if time.Sleep(time.Second); !leader.leads() || c.healthStatus().State != health.Healthy {
						t.Fatalf("the metasrv leader has changed, or the health status is %+v", c.healthStatus())
					}
				}
			})
		})
	}
}

// Fewer nodes reach the other member, so the leader stays and the problem is only reported.
func TestLeaderThatMostNodesReachStays(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		leader, _ := c.leader()
		c.net.Hold(c.node(3).ip, endpoints[0])
		c.metricsHave(`metasrv_cluster_problem{kind="unreachable_member",member="m1"} 1`)
		if time.Sleep(time.Minute); !leader.leads() {
			t.Error("the metasrv leader has handed over")
		}
		c.net.Release(c.node(3).ip, endpoints[0])
		c.eventually("the cluster is healthy", func() bool { return c.healthStatus().State == health.Healthy })
	})
}
