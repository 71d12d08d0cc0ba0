package replicated

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// setLimit sets an option of the table "t", and waits for the heartbeats.
func (c *cluster) setLimit(option string, units int) {
	c.must(c.ChangeTable(c.t.Context(), "t", schema.SetOption(option, fmt.Sprint(units))))
	time.Sleep(2 * time.Second)
}

// wantAdmitted sends 20 requests a second, checks the admitted rate, and returns the totals.
func (c *cluster) wantAdmitted(perSecond int, request func() error) (admitted, refused int) {
	c.t.Helper()
	const rate, warmUp, seconds = 20, 5, 10
	measured := 0
	for i := range rate * (warmUp + seconds) {
		time.Sleep(time.Second / rate)
		err := request()
		if errors.Is(err, client.ErrThrottled) {
			refused++
			continue
		}
		c.must(err)
		if admitted++; i >= rate*warmUp {
			measured++
		}
	}
	if want := perSecond * seconds; measured < want*9/10 || measured > want*11/10 {
		c.t.Errorf("%d requests were admitted, want %d", measured, want)
	}
	return admitted, refused
}

func TestLimitCountsEachWriteOnce(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.setLimit(schema.OptionMaxWCUs, 6)
		admitted, refused := c.wantAdmitted(2, func() error {
			_, err := c.Write(t.Context(), "t", "k", make([]byte, 2500))
			return err
		})
		if got, err := c.Read(t.Context(), "t", "k", nil); string(got) != fmt.Sprint(admitted) {
			t.Errorf("%s writes were applied, want %d: %v", got, admitted, err)
		}
		counted := 0
		for _, n := range c.nodes {
			counted += c.metric(n, "request_duration_seconds", "write", "throttled")
		}
		if counted == 0 || counted > refused {
			t.Errorf("the datanodes have refused %d attempts for %d refusals", counted, refused)
		}
	})
}

func TestThrottledClientSparesTheDatanode(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		const limit, rate, seconds = 2, 100, 8
		c.setLimit(schema.OptionMaxWCUs, limit)
		c.setLimit(schema.OptionMaxRCUs, limit)
		var clients sync.WaitGroup
		for _, request := range []func(context.Context, string, string, []byte) ([]byte, error){c.Write, c.Read} {
			clients.Go(func() {
				for range rate * seconds {
					time.Sleep(time.Second / rate)
					_, err := request(t.Context(), "t", "k", nil)
					if e, ok := client.AsThrottled(err); err != nil && (!ok || e.Limit != limit || e.RetryAfter <= 0) {
						t.Errorf("a request fails with %v", err)
					}
				}
			})
		}
		clients.Wait()

		table := uint64(c.firstRegion("t").Table())
		stats, err := c.Metasrv().Cluster().GetTableStats(t.Context(), &metasrvpb.GetTableStatsRequest{TableIds: []uint64{table}})
		c.must(err)
		leader, _ := c.rolesOfFirstRegion()
		for kind, usage := range map[string]*metasrvpb.LimitStats{"write": stats.Tables[0].WriteLimit, "read": stats.Tables[0].ReadLimit} {
			if n := c.metric(leader, "request_duration_seconds", kind, "throttled"); n == 0 || n > rate*seconds/5 {
				t.Errorf("the datanode has refused %d of %d %ss", n, rate*seconds, kind)
			}
			if demand := usage.GetServed() + usage.GetRefused(); demand < 0.85*rate || demand > 1.15*rate {
				t.Errorf("metasrv counts %.0f %ss a second, want %d", demand, kind, rate)
			}
		}
	})
}

func TestBackoffCoversOneTableOnOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		routeTo := func(table metasrv.TableID, region uint32, node uint64) *datanode.Route {
			return &datanode.Route{RegionId: uint64(metasrv.NewRegionID(table, region)), NodeId: node}
		}
		var writes throttle
		writes.backOff(routeTo(1, 0, 1), &client.ThrottledError{RetryAfter: time.Minute}, false)
		if err := errors.Join(writes.admit(routeTo(2, 0, 1), false), writes.admit(routeTo(1, 0, 2), false)); err != nil {
			t.Errorf("another table or node: %v", err)
		}
		route := routeTo(1, 1, 1)
		if err := writes.admit(route, false); !errors.Is(err, client.ErrThrottled) {
			t.Errorf("another region of the table: %v", err)
		}
		time.Sleep(maxBackoff)
		if err := writes.admit(route, false); err != nil || route.UnsentRequests != 1 {
			t.Errorf("after the backoff: %v, with %d unsent requests", err, route.UnsentRequests)
		}
	})
}

func TestLimitHoldsThroughASplitAndAMerge(t *testing.T) {
	suite.Simulation(t)
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.setLimit(schema.OptionMaxWCUs, 4)
		var procedures sync.WaitGroup
		procedures.Go(func() {
			time.Sleep(6 * time.Second)
			c.await(c.Metasrv().SplitRegion(t.Context(), c.firstRegion("t")))
			c.awaitInSync()
			c.await(c.Metasrv().MergeRegions(t.Context(), c.firstRegion("t"), 0))
		})
		admitted, _ := c.wantAdmitted(4, func() error {
			_, err := c.Write(t.Context(), "t", "k", nil)
			return err
		})
		procedures.Wait()
		if got, err := c.Read(t.Context(), "t", "k", nil); string(got) != fmt.Sprint(admitted) {
			t.Errorf("%s writes were applied, want %d: %v", got, admitted, err)
		}
	})
}

func TestLimitAdmitsAWriteAboveTheBurst(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.setLimit(schema.OptionMaxWCUs, 10)
		c.count(1, make([]byte, 200<<10))
		_, err := c.Write(t.Context(), "t", "k", nil)
		throttled, ok := client.AsThrottled(err)
		if !ok || throttled.Limit != 10 || throttled.RetryAfter < 18*time.Second || throttled.RetryAfter > 21*time.Second {
			t.Fatalf("the next write: %v", err)
		}
		throttled.Wait(t.Context())
		if got := c.count(1, nil); got != "2" {
			t.Errorf("%s writes were applied, want 2", got)
		}
	})
}

func TestLimitCoversAllReads(t *testing.T) {
	suite.Simulation(t)
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		const keys = 20
		for i := range keys {
			_, err := c.Write(t.Context(), "t", fmt.Sprintf("%4000d", i), nil)
			c.must(err)
		}
		c.setLimit(schema.OptionMaxRCUs, 4)
		for _, read := range []func(context.Context, string, string, []byte) ([]byte, error){c.ReadFromFollower, c.Read} {
			c.wantAdmitted(4, func() error {
				_, err := read(t.Context(), "t", "k", nil)
				return err
			})
		}
		began, rows := time.Now(), 0
		for _, err := range c.Scan(t.Context(), "t", "", "") {
			c.must(err)
			rows++
		}
		if took := time.Since(began); rows != keys || took < 2*time.Second {
			t.Errorf("a scan returns %d rows in %s", rows, took)
		}
	})
}

func TestLimitDoesNotHideAnUnknownOutcome(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		attempts := 0
		err := c.frontend.Do(t.Context(), frontend.TableName("t"), frontend.Key("k"), func(context.Context, *metasrvpb.Peer, *datanode.Route) error {
			if attempts++; attempts == 1 {
				return context.DeadlineExceeded
			}
			return datanode.ToGRPC(&client.ThrottledError{RetryAfter: 3 * time.Second})
		})
		if !errors.Is(err, metasrv.ErrOutcomeUnknown) || errors.Is(err, client.ErrThrottled) || attempts > 12 {
			t.Errorf("after %d attempts: %v", attempts, err)
		}
	})
}

// emptyLog is the replica of an engine with its own log. It has no followers.
type emptyLog struct{ datanode.Replica }

func (emptyLog) LogEnd() datanode.Position { return datanode.Position{} }

func TestLimitAppliesToEnginesWithTheirOwnLog(t *testing.T) {
	opened := make(chan *datanode.Node[emptyLog], 3)
	run := func(ctx context.Context, cfg Config) error {
		n, err := datanode.Open(cfg.Config, func(datanode.ReplicaInfo) (emptyLog, error) { return emptyLog{}, nil })
		if err != nil {
			return err
		}
		defer n.Close()
		opened <- n
		return n.Run(ctx)
	}
	simulateNewCluster(t, func(*cluster) func(context.Context, Config) error { return run }, func(t *testing.T, c *cluster) {
		time.Sleep(2 * time.Second)
		nodes, f := map[uint64]*datanode.Node[emptyLog]{}, frontend.New(c.Metasrv())
		defer f.Close()
		for range len(opened) {
			n := <-opened
			nodes[uint64(n.Self().Node)] = n
		}
		c.must(f.CreateTable(t.Context(), frontend.KeyValueTable("t", 1, 1),
			func(ctx context.Context, to *metasrvpb.Peer, r *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error) {
				return nodes[to.Id].CreateReplica(ctx, r)
			}))
		write := func(ctx context.Context) error {
			return f.Do(ctx, frontend.TableName("t"), frontend.Key("k"), func(ctx context.Context, to *metasrvpb.Peer, route *datanode.Route) error {
				return nodes[to.Id].Write(ctx, route, func(emptyLog, uint64) (int, error) { return 2 << 10, nil })
			})
		}
		c.setLimit(schema.OptionMaxWCUs, 4)
		c.wantAdmitted(2, func() error {
			c.must(write(datanode.Unthrottled(t.Context())))
			return write(t.Context())
		})
	})
}
