package replicated

import (
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/startup"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// zoneReader is a frontend in a zone that counts its reads by datanode.
type zoneReader struct {
	*Client
	c *cluster

	mu     sync.Mutex
	served map[metasrv.NodeID]int
	// stale has the datanodes that refuse reads like a follower that is not in sync.
	stale []metasrv.NodeID
}

const readerHost = "10.0.0.201"

func (c *cluster) newZoneReader(zone string) *zoneReader {
	r := &zoneReader{c: c}
	var cfg Config
	cfg.Metasrv = c.clientConfig(c.net.Host(readerHost))
	cfg.DialOptions = append(slices.Clip(cfg.Metasrv.DialOptions), grpc.WithChainUnaryInterceptor(r.intercept))
	cfg.Startup.Labels.Add("zone", zone)
	var err error
	r.Client, err = cfg.NewClient()
	c.must(err)
	time.Sleep(time.Second) // until it knows the zones
	return r
}

func (r *zoneReader) intercept(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	read, ok := request.(*datanodepb.ReadRequest)
	if !ok {
		return call(ctx, method, request, reply, conn, options...)
	}
	node := metasrv.NodeID(read.GetRoute().GetNodeId())
	if slices.Contains(r.stale, node) {
		return datanode.ToGRPC(&datanode.InvalidRouteError{Message: "the replica on this datanode may lack writes"})
	}
	err := call(ctx, method, request, reply, conn, options...)
	if err == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.served[node]++
	}
	return err
}

// wantServedBy makes 40 reads in 10 s, which exactly the given nodes must serve. It returns the
// time for which the reads have waited.
func (r *zoneReader) wantServedBy(nodes ...*node) (waited time.Duration) {
	t := r.c.t
	t.Helper()
	r.served = map[metasrv.NodeID]int{}
	for range 40 {
		began := time.Now()
		if got, err := r.ReadFromFollower(t.Context(), "t", "k", nil); string(got) != "1" {
			t.Fatalf("got %q (%v)", got, err)
		}
		waited += time.Since(began)
		time.Sleep(250 * time.Millisecond)
	}
	var want []metasrv.NodeID
	for _, n := range nodes {
		want = append(want, n.id)
	}
	slices.Sort(want)
	if !slices.Equal(slices.Sorted(maps.Keys(r.served)), want) {
		t.Errorf("the reads by node are %v, want the nodes %v", r.served, want)
	}
	return waited
}

func zoneOf(n *node) string { return []string{"a", "b", "c"}[n.id-1] }

func TestReadFromFollowerPrefersTheZone(t *testing.T) {
	simulateWith(t, inZones("a", "b", "c"), 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		leader, followers := c.rolesOfFirstRegion()
		near, far := followers[0], followers[1]
		for _, zone := range []string{"", "elsewhere", zoneOf(leader)} {
			r := c.newZoneReader(zone)
			r.wantServedBy(near, far)
			c.must(r.Close())
		}
		r := c.newZoneReader(zoneOf(near))
		defer r.Close()
		r.wantServedBy(near)

		r.stale = []metasrv.NodeID{near.id}
		r.wantServedBy(far)
		r.stale = []metasrv.NodeID{near.id, far.id}
		r.wantServedBy(leader)
		r.stale = nil

		// Only the first read waits for a silent follower, and then asks the leader.
		c.net.Hold(near.ip, readerHost)
		waited := r.wantServedBy(leader, far) + r.wantServedBy(far)
		if waited != followerTimeout {
			t.Errorf("the reads have waited %s for a silent follower", waited)
		}
		c.net.Release(near.ip, readerHost)
		time.Sleep(time.Second)
		r.wantServedBy(near)

		c.net.Cut(memberHost)
		r.wantServedBy(near)
		c.kill(near)
		c.kill(leader)
		r.wantServedBy(far)
	})
}

func TestReadFromFollowerSpreadsOverTheZone(t *testing.T) {
	simulateWith(t, inZones("a", "a", "a"), 1, func(_ *testing.T, c *cluster) {
		c.count(1, nil)
		_, followers := c.rolesOfFirstRegion()
		r := c.newZoneReader("a")
		defer r.Close()
		r.wantServedBy(followers...)
		r.stale = []metasrv.NodeID{followers[0].id}
		r.wantServedBy(followers[1])
	})
}

func TestZoneOfAClient(t *testing.T) {
	var cfg Config
	want := func(zone string) {
		t.Helper()
		if got := cfg.zone(); got != zone {
			t.Errorf("the zone is %q, want %q", got, zone)
		}
	}
	t.Setenv(startup.EnvLabels, "no pair")
	want("")
	t.Setenv(startup.EnvLabels, "rack=7,zone=a")
	want("a")
	cfg.Labels = map[string]string{"zone": "b"}
	want("b")
	cfg.Startup.Labels.Add("zone", "c")
	want("c")
}
