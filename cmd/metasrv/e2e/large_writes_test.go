package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Clients send large values, more than the slow disks of three members can store. The metasrv
// leader stays, and stores them at the rate that its disk allows. It refuses the others before they
// time out. Small writes and heartbeats go on, and the memory of the members is bounded.
//
// OVERLOAD is a factor for the number of clients, and DURATION how long they send.
func TestLargeWritesOnSlowDisks(t *testing.T) {
	suite.SlowE2E(t)
	clients, lasts := 100*overloadFactor(t), 15*time.Second
	if d, err := time.ParseDuration(os.Getenv("DURATION")); err == nil {
		lasts = d
	}
	// With these timeouts, the members can also wait for a processor. raftfsm has the same test
	// with the usual ones, in simulated time.
	c := prepareCluster(t, t.TempDir(), stableLeaderFlag, "--disk-timeout", "30s")
	c.addSlowDisks(rand.New(rand.NewPCG(seed.ForSingleRun(t), 1)))
	c.startAll()
	for _, m := range c.members {
		if m.disk.unavailable.Load() {
			t.Skip("no disk can be slow here")
		}
	}
	nodes := c.datanodes(c.client(), 1)
	first := nodes[1].Incarnation()
	leader := c.leader()
	term := func() uint64 {
		s, err := metasrvpb.NewClusterClient(leader.conn).Status(t.Context(), &metasrvpb.StatusRequest{})
		if err != nil || !s.GetLeaderReady() {
			t.Errorf("%s does not lead: %v, %v", leader.ID, s, err)
		}
		return s.GetTerm()
	}
	before := term()
	conns := overload{connections: 10}.connect(t, leader.GRPC)
	for _, m := range c.members {
		m.disk.slow.Store(true)
	}

	ctx, cancel := context.WithTimeout(t.Context(), lasts)
	defer cancel()
	var refused, longest atomic.Int64
	// send puts a value again and again, and returns how many puts were stored.
	send := func(i int, key string, value []byte) (stored int64) {
		for ctx.Err() == nil {
			call, end := context.WithTimeout(t.Context(), waitLimit)
			began := time.Now()
			_, err := metasrvpb.NewStoreClient(conns[i%len(conns)]).Put(call, &metasrvpb.PutRequest{Key: []byte(key), Value: value})
			end()
			for took := int64(time.Since(began)); took > longest.Load(); {
				longest.CompareAndSwap(longest.Load(), took)
			}
			switch {
			case err == nil:
				stored++
			case status.Code(err) == codes.ResourceExhausted && len(value) > 1:
				refused.Add(1)
				time.Sleep(time.Second / 2) // as the response asks for
			default:
				t.Errorf("put of %d bytes after %s: %v", len(value), time.Since(began), err)
				return stored
			}
		}
		return stored
	}
	var stored, small atomic.Int64
	var senders sync.WaitGroup
	senders.Go(func() { small.Add(send(0, "small", []byte("v"))) })
	large := make([]byte, 1e6)
	for i := range clients {
		senders.Go(func() { stored.Add(send(i, fmt.Sprint("large", i%10), large)) })
	}
	senders.Wait()

	syncs := leader.disk.delayed.Load()
	t.Logf("%d clients: %d large and %d small writes were stored with %d syncs, and %d large ones refused; the longest call took %s",
		clients, stored.Load(), small.Load(), syncs, refused.Load(), time.Duration(longest.Load()).Round(time.Millisecond))
	if stored.Load() < syncs/2 || small.Load() == 0 || refused.Load() == 0 {
		t.Errorf("%d large and %d small writes were stored with %d syncs, and %d refused", stored.Load(), small.Load(), syncs, refused.Load())
	}
	if after := term(); after != before {
		t.Errorf("the metasrv leader of term %d leads in term %d", before, after)
	}
	if now := nodes[1].Incarnation(); now != first {
		t.Errorf("datanode 1 was registered again: incarnation %d became %d", first, now)
	}
	for _, m := range c.members {
		const maxBytes = 600 << 20
		peak := peakMemory(t, m.PID())
		t.Logf("%s needed %d MB", m.ID, peak>>20)
		if peak > maxBytes {
			t.Errorf("%s needed %d MB, want at most %d", m.ID, peak>>20, maxBytes>>20)
		}
	}
}
