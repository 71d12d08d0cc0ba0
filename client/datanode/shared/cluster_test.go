package shared_test

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/server"
)

// cluster is a real member with default settings, three Nodes and a frontend. The time and the
// network are simulated. All Nodes share one engine.
type cluster struct {
	*engine
	t        *testing.T
	cfg      shared.Config
	network  memnet.Net
	client   *client.Client
	frontend *frontend.Frontend
	nodes    sync.Map
	member   *server.Server
}

func runCluster(t *testing.T, cfg shared.Config, test func(t *testing.T, c *cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, engine: &engine{}, cfg: cfg}
		c.member = membertest.Start(t, c.memberConfig())
		for id := range metasrv.NodeID(3) {
			c.start(id + 1)
		}
		var err error
		c.client, err = client.New(clientConfig(c.network.Host("10.0.0.200")))
		must(t, err)
		defer c.client.Close()
		c.frontend = frontend.New(c.client)
		defer c.frontend.Close()
		time.Sleep(3 * time.Second) // until the new cluster has settled
		test(t, c)
	})
}

// memberConfig returns the settings of a member with an empty folder.
func (c *cluster) memberConfig() server.Config {
	own := membertest.Config(c.t, c.network.Host(memberHost), memberHost)
	own.Logger = testLogger(c.t)
	return own
}

func (c *cluster) start(id metasrv.NodeID) {
	var e shared.Engine[*region] = c.engine
	if c.cfg.Store != nil {
		e = creator{c.engine}
	}
	c.nodes.Store(id, startNode(c.t, &c.network, id, c.cfg, e))
}

func (c *cluster) node(id uint64) *node {
	n, _ := c.nodes.Load(metasrv.NodeID(id))
	return n.(*node)
}

func (c *cluster) kill(id uint64) {
	c.network.Crash(c.node(id).host)
	_ = c.node(id).stop()
}

func (c *cluster) createTable(regions uint32) {
	must(c.t, shared.CreateTable(c.t.Context(), c.frontend, frontend.KeyValueTable("t", regions, 0),
		func(ctx context.Context, to *metasrvpb.Peer, request *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error) {
			return c.node(to.GetId()).CreateReplica(ctx, request)
		}))
}

// write returns the node and the opening that have acknowledged a write to key.
func (c *cluster) write(table, key string) (owner uint64, r *region) {
	c.t.Helper()
	must(c.t, c.frontend.Do(c.t.Context(), frontend.TableName(table), frontend.Key(key), func(ctx context.Context, to *metasrvpb.Peer, route *datanode.Route) error {
		owner = to.GetId()
		return datanode.ToGRPC(c.node(owner).Write(ctx, route, func(_ context.Context, open *region) (int, error) {
			r = open
			return 1, nil
		}))
	}))
	return owner, r
}

func (c *cluster) await(what string, done func() bool) {
	c.t.Helper()
	testwait.Poller{Timeout: 30 * time.Minute, Interval: 100 * time.Millisecond}.Until(c.t, what, done)
}

// expectEpochsOpenOnce fails if the engine has opened a region twice in an epoch.
func (c *cluster) expectEpochsOpenOnce() {
	c.t.Helper()
	calls := slices.DeleteFunc(c.takeCalls(), func(call string) bool { return !strings.HasPrefix(call, "open") })
	if slices.Sort(calls); len(slices.Compact(slices.Clone(calls))) != len(calls) {
		c.t.Errorf("the engine got %q", calls)
	}
}

func TestRegionSurvivesEachEndOfItsOwner(t *testing.T) {
	runCluster(t, shared.Config{Store: &storetest.Memory{}}, func(t *testing.T, c *cluster) {
		c.createTable(6)
		for _, end := range []func(owner uint64, r *region){
			func(_ uint64, r *region) { r.Resign(errors.New("fenced")) },
			func(owner uint64, r *region) {
				c.on(fmt.Sprintf("open %d@%d", r.Region.Number(), r.Epoch+1), func(context.Context) error { return errors.New("damaged") })
				must(t, c.node(owner).stop())
				c.start(metasrv.NodeID(owner))
			},
			func(owner uint64, _ *region) {
				c.kill(owner)
				c.start(metasrv.NodeID(owner))
			},
			func(owner uint64, _ *region) { c.kill(owner) },
		} {
			owner, before := c.write("t", "key")
			end(owner, before)
			if _, after := c.write("t", "key"); after.Epoch <= before.Epoch || before.CheckLease() == nil {
				t.Fatalf("epoch %d follows epoch %d, whose lease is %v", after.Epoch, before.Epoch, before.CheckLease())
			}
		}
		c.expectEpochsOpenOnce()
	})
}

func TestPartitionedOwnerLosesItsLeaseFirst(t *testing.T) {
	runCluster(t, shared.Config{Service: "s", Shards: 6}, func(t *testing.T, c *cluster) {
		owner, old := c.write("s", "key")
		opened := make(chan error, 1)
		c.on(fmt.Sprintf("open %d@%d", old.Region.Number(), old.Epoch+1), func(context.Context) error {
			opened <- old.CheckLease()
			return nil
		})
		c.network.Crash(c.node(owner).host)
		if err := <-opened; !errors.Is(err, metasrv.ErrNoLease) {
			t.Errorf("the successor opens while the lease of the old owner is %v", err)
		}
		c.expectEpochsOpenOnce()
	})
}

// The time is simulated, so the limit counts waits for timers and heartbeats only.
func TestStopHandsOverWithoutWaitingForHeartbeats(t *testing.T) {
	runCluster(t, shared.Config{Store: &storetest.Memory{}}, func(t *testing.T, c *cluster) {
		c.createTable(300)
		owner, _ := c.write("t", "key")
		var stopping sync.WaitGroup
		defer stopping.Wait()
		stopping.Go(func() { _ = c.node(owner).stop() })
		for i, began := 0, time.Now(); time.Since(began) < 5*time.Second; i++ {
			time.Sleep(5 * time.Millisecond)
			sent := time.Now()
			if c.write("t", fmt.Sprint(i)); time.Since(sent) >= time.Second {
				t.Fatalf("a write has waited for %s", time.Since(sent))
			}
		}
		c.expectEpochsOpenOnce()
	})
}

func TestDroppedTableIsPurged(t *testing.T) {
	store := &storetest.Memory{}
	runCluster(t, shared.Config{Store: store}, func(t *testing.T, c *cluster) {
		c.createTable(3)
		_, r := c.write("t", "key")
		must(t, store.Create(t.Context(), r.Prefix+"data", nil))
		_, err := c.client.Router().Delete(t.Context(), &metasrvpb.DeleteRequest{TableName: r.Table.GetTableName(), Purge: true})
		must(t, err)
		c.await("only a tombstone is left", func() bool {
			keys := store.Keys(fmt.Sprint(r.Cluster))
			return len(keys) == 1 && strings.HasSuffix(keys[0], "/tombstone")
		})
	})
}

// A restore must not bring a dropped table back as a live one.
func TestRetainedDropReachesTheStore(t *testing.T) {
	store := &storetest.Memory{}
	runCluster(t, shared.Config{Store: store}, func(t *testing.T, c *cluster) {
		c.createTable(3)
		_, r := c.write("t", "key")
		_, err := c.client.Cluster().Configure(t.Context(), &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_DropRetentionMs{DropRetentionMs: 3_600_000}})
		must(t, err)
		_, err = c.client.Router().Delete(t.Context(), &metasrvpb.DeleteRequest{TableName: r.Table.GetTableName()})
		must(t, err)
		c.await("the newest definition is retained", func() bool {
			keys, table := store.Keys(fmt.Sprint(r.Cluster, "/catalog/")), &metasrvpb.Table{}
			data, err := store.Get(t.Context(), keys[len(keys)-1])
			must(t, err)
			must(t, proto.Unmarshal(data[:len(data)-crc32.Size], table))
			return table.GetState() == metasrvpb.TableState_TABLE_STATE_RETAINED
		})
	})
}

func TestShardsReturnAfterARebuildButNotAfterADrop(t *testing.T) {
	runCluster(t, shared.Config{Service: "s", Shards: 2}, func(t *testing.T, c *cluster) {
		exists := func() bool {
			_, err := c.frontend.Routes().Fresh(t.Context(), frontend.TableName("s"))
			return err == nil
		}
		_, r := c.write("s", "key")
		time.Sleep(15 * time.Second) // until each node has seen the table
		_, err := c.client.Router().Delete(t.Context(), &metasrvpb.DeleteRequest{TableName: r.Table.GetTableName(), Purge: true})
		must(t, err)
		if time.Sleep(30 * time.Second); exists() {
			t.Fatal("the dropped table is back")
		}

		must(t, c.member.Close())
		rebuilt := c.memberConfig()
		_, err = server.Rebuild(&rebuilt, r.Cluster)
		must(t, err)
		c.member = membertest.Start(t, rebuilt)
		c.await("the table exists", exists)
	})
}

func TestDeniedCreationOfShardsEndsRun(t *testing.T) {
	runCluster(t, shared.Config{Service: "other"}, func(t *testing.T, c *cluster) {
		cfg := shared.Config{Service: "s", Shards: 2}
		cfg.ID, cfg.Addr, cfg.Metasrv, cfg.Logger = 4, "10.0.0.4:1", clientConfig(c.network.Host("10.0.0.4")), testLogger(t)
		cfg.Metasrv.DialOptions = append(cfg.Metasrv.DialOptions, grpc.WithChainUnaryInterceptor(
			func(ctx context.Context, method string, request, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
				if method == metasrvpb.Router_Create_FullMethodName {
					return metasrv.ErrPermissionDenied.With("a datanode may not create tables")
				}
				return invoke(ctx, method, request, reply, cc, opts...)
			}))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := shared.Run(ctx, cfg, c.engine)
		if !errors.Is(err, metasrv.ErrPermissionDenied) || !strings.Contains(err.Error(), "an admin or a frontend") {
			t.Errorf("Run returned %v", err)
		}
	})
}

func TestNodesRegisterTheLocationOfTheirStore(t *testing.T) {
	folder, err := shared.OpenFolder(t.TempDir())
	must(t, err)
	for want, cfg := range map[string]shared.Config{
		"service s": {Service: "s"}, folder.(shared.Locator).Location(): {Store: folder}, "": {Store: &storetest.Memory{}},
	} {
		t.Run("", func(t *testing.T) {
			runCluster(t, cfg, func(t *testing.T, c *cluster) {
				resp, err := c.client.Cluster().GetNode(t.Context(), &metasrvpb.GetNodeRequest{NodeId: 1})
				must(t, err)
				if got := resp.GetNode().GetInfo().GetSharedStoreLocation(); got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		})
	}
}

// Ten writes a second keep three nodes busy.
func TestLoadMovesShardsToANewNode(t *testing.T) {
	suite.Simulation(t)
	cfg := shared.Config{Service: "s", Shards: 16}
	cfg.Capacity = &metasrvpb.Capacity{RcusPerSecond: 100, WcusPerSecond: 4}
	cfg.FillNodeStat = func(_ context.Context, stat *metasrvpb.NodeStat) { stat.CpuUsage = 0 }
	runCluster(t, cfg, func(t *testing.T, c *cluster) {
		c.start(4)
		key := 0
		c.await("node 4 owns a shard", func() bool {
			key++
			owner, _ := c.write("s", fmt.Sprint(key))
			return owner == 4
		})
		c.expectEpochsOpenOnce()
	})
}
