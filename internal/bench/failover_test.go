package bench

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server"
)

// BenchmarkFailover kills one of four datanodes of the heartbeat measurement. led is the number of
// regions that it leads. All times are measured from the end of its lease:
//
//   - elected: the last region has another leader.
//   - served: the last region has a lease.
//   - written: the dead node has left the in-sync set of each region that it led.
func BenchmarkFailover(b *testing.B) {
	for _, size := range []struct{ led, perTable uint32 }{{500, 500}, {10_000, 4}, {10_000, 500}, {10_000, 4000}} {
		b.Run(fmt.Sprintf("%d/tables-of-%d", size.led, size.perTable), func(b *testing.B) {
			for range b.N {
				benchmarkFailover(b, size.led, size.perTable)
			}
		})
	}
}

func benchmarkFailover(b *testing.B, led, regionsPerTable uint32) {
	s, cluster := startCluster(b)
	defer s.Close()
	h := &HeartbeatBenchmark{Nodes: 4, ReplicasPerNode: 3 * led, Replicas: 3, RegionsPerTable: regionsPerTable}
	p, err := NewRunner("failover", h, Options{Clients: 1, Conns: 1, Duration: time.Second, Timeout: time.Minute, Keep: true})
	if err != nil {
		b.Fatal(err)
	}
	clean := p.workload.clean
	p.workload.clean = func(ctx context.Context, c *client.Client) ([]string, error) {
		if len(h.nodes) > 0 {
			killFirstNode(b, h, s, server.Default().RegionLease)
		}
		return clean(ctx, c)
	}
	if _, err := p.Run(b.Context(), cluster); err != nil {
		b.Fatal(err)
	}
}

// killFirstNode ends the heartbeats of a node, and reports the times of the failover.
func killFirstNode(b *testing.B, h *HeartbeatBenchmark, s *server.Server, lease time.Duration) {
	dead, all := h.nodes[0], h.leaseStats().Led
	dead.client.Close()
	dead.mu.Lock()
	leaseEnd := dead.lastResponse.Add(heartbeat.LeaseWithMargin(lease))
	var tables []metasrv.TableID
	for _, r := range dead.replicas {
		tables = append(tables, metasrv.RegionID(r.RegionId).Table())
	}
	dead.mu.Unlock()
	slices.Sort(tables)
	tables = slices.Compact(tables)
	await := func(waits func() bool) {
		for ; waits(); time.Sleep(20 * time.Millisecond) {
			if time.Since(leaseEnd) > 5*time.Minute {
				b.Fatal("the failover has not ended after 5 minutes")
			}
		}
	}
	awaitRegions := func(waits func(*storagepb.RegionRecord) bool) {
		for _, table := range tables {
			await(func() bool {
				route, err := router.Route(s.Node().View(), table)
				return err != nil || slices.ContainsFunc(route.GetRegions(), waits)
			})
		}
	}
	report := func(unit string) { b.ReportMetric(float64(time.Since(leaseEnd).Milliseconds()), unit) }

	awaitRegions(func(r *storagepb.RegionRecord) bool { return uint64(observed.LeaderNode(r)) == dead.id })
	report("ms/elected")
	await(func() bool { return h.leaseStats().Covered-dead.keeper.Stats().Covered < all })
	report("ms/served")
	// The first leader of a region asks for a smaller in-sync set itself.
	awaitRegions(func(r *storagepb.RegionRecord) bool {
		return r.GetLeaderEpoch() > 1 && observed.ReplicaOn(r, dead.id).GetInSync()
	})
	report("ms/written")
}
