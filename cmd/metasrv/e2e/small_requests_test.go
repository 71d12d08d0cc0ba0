package e2e

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Each probe sends probeRate requests a second. Latency counts from the time a request was due.
const probeRate, probeClients = 50, 8

// probe is one kind of small request.
type probe struct {
	name string
	send func(ctx context.Context, client int) error
}

// probeSet measures small requests. Its first probe sends nothing, so it shows the delay that the
// machine and the test add to each request.
type probeSet []probe

func newProbes(t *testing.T, cl *client.Client, conn *grpc.ClientConn) probeSet {
	t.Helper()
	var beats []func() error
	for i := range uint64(probeClients) {
		beats = append(beats, registerProbeNode(t, conn, i+1))
	}
	return probeSet{
		{"the test's own delay", func(context.Context, int) error { return nil }},
		{"put", func(ctx context.Context, _ int) error {
			_, err := cl.Store().Put(ctx, &metasrvpb.PutRequest{Key: []byte("probe"), Value: []byte("1")})
			return err
		}},
		{"range", func(ctx context.Context, _ int) error {
			_, err := cl.Store().Range(ctx, &metasrvpb.RangeRequest{Key: []byte("probe")})
			return err
		}},
		{"list of 10 tables", func(ctx context.Context, _ int) error {
			_, err := cl.Catalog().ListTables(ctx, &metasrvpb.ListTablesRequest{Limit: 10})
			return err
		}},
		{"heartbeat", func(_ context.Context, client int) error { return beats[client]() }},
	}
}

// registerProbeNode registers a datanode. beat sends a heartbeat, and waits for its response.
func registerProbeNode(t *testing.T, conn *grpc.ClientConn, id uint64) (beat func() error) {
	t.Helper()
	stream, err := metasrvpb.NewHeartbeatClient(conn).Heartbeat(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	peer := &metasrvpb.Peer{Id: id, Addr: freeAddrs(t, 1)[0]}
	node := &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, StorageUuid: fmt.Sprint(id), RegistrationNonce: id, KeepsLeases: true}
	var sequence uint64
	beat = func() error {
		sequence++
		err := stream.Send(&metasrvpb.HeartbeatRequest{Peer: peer, Node: node, Sequence: sequence, FullReport: true})
		var resp *metasrvpb.HeartbeatResponse
		for err == nil && resp.GetSequence() != sequence {
			resp, err = stream.Recv()
		}
		return err
	}
	if err := beat(); err != nil {
		t.Fatal(err)
	}
	return beat
}

// measure returns the latencies of each probe while during runs. A failed request fails the test.
func (s probeSet) measure(t *testing.T, during func()) []loadgen.Histogram {
	t.Helper()
	defer debug.SetGCPercent(debug.SetGCPercent(100)) // concurrent runs don't restore the setting
	ctx, cancel := context.WithCancel(t.Context())
	latencies := make([]loadgen.Histogram, len(s))
	var probing sync.WaitGroup
	for i, p := range s {
		probing.Go(func() {
			r, err := loadgen.Run(ctx, loadgen.Config{Clients: probeClients, Rate: probeRate, Duration: time.Hour}, func(client int) loadgen.Op {
				return func(context.Context, uint64) error { return p.send(t.Context(), client) }
			})
			if err != nil {
				t.Error(err)
				return
			}
			if latencies[i] = r.Latency; len(r.Errors) > 0 {
				t.Errorf("%s: requests have failed: %v", p.name, r.Errors)
			}
		})
	}
	during()
	cancel()
	probing.Wait()
	return latencies
}

// report logs the latencies of each probe, and of all requests together.
func (s probeSet) report(t *testing.T, idle, loaded []loadgen.Histogram) {
	t.Helper()
	log := func(name string, idle, loaded *loadgen.Histogram) {
		ms := func(d time.Duration) float64 { return d.Seconds() * 1000 }
		before, after := ms(idle.Quantile(0.99)), ms(loaded.Quantile(0.99))
		t.Logf("%s: p99 %.1f ms, idle %.1f ms, ratio=%.1f; median %.1f ms, slowest %.0f ms",
			name, after, before, after/before, ms(loaded.Quantile(0.5)), ms(loaded.Max()))
	}
	var allIdle, allLoaded loadgen.Histogram
	for i, p := range s {
		log(p.name, &idle[i], &loaded[i])
		if i > 0 {
			allIdle.Merge(&idle[i])
			allLoaded.Merge(&loaded[i])
		}
	}
	log("all small requests", &allIdle, &allLoaded)
}
