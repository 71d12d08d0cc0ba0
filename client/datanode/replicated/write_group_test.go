package replicated

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// Further groups arrive while the engine hangs in an earlier one.
func TestPipelinedLeaderWithAHangingEngineIsReplaced(t *testing.T) {
	simulateDistance(t, onDisk, 1, func(t *testing.T, c *cluster) {
		leader, _ := c.rolesOfFirstRegion()
		hanging, release := context.WithCancel(t.Context())
		defer release()
		leader.faults.set("Batch", func() error {
			<-hanging.Done()
			return nil
		})
		c.medianRoundTrips(4, 100*time.Millisecond, c.writeKey)
		if successor, _ := c.rolesOfFirstRegion(); successor == leader {
			t.Errorf("node %d still leads", leader.id)
		}
	})
}

// No group ends, so only the upkeep can free the memory of the writes.
func TestQueueBehindAHangingGroupEndsCanceledWrites(t *testing.T) {
	n := newLocalNode(t, countersProgram(1<<20))
	r := n.replica(1)
	gone, cancel := context.WithCancel(t.Context())
	var results []error
	for _, ctx := range []context.Context{gone, t.Context()} {
		r.queue.add(&queuedWrite{ctx: ctx, done: func(_ []byte, err error) { results = append(results, err) }})
	}
	cancel()
	r.runUpkeep(&sync.WaitGroup{})
	if len(results) != 1 || !errors.Is(results[0], context.Canceled) {
		t.Errorf("the writes have ended with %v, want one cancellation", results)
	}
	if got := len(r.queue.waiting); got != 1 {
		t.Errorf("%d writes are waiting, want 1", got)
	}
}

// The followers are silent, so the first group of the region doesn't end.
func TestMemoryOfWaitingWritesIsLimited(t *testing.T) {
	suite.Simulation(t)
	simulateWith(t, withLogLimit(inMemory, 1<<30), 1, func(t *testing.T, c *cluster) {
		const valueBytes, writes = 1 << 20, 150
		c.count(1, nil)
		leader, followers := c.rolesOfFirstRegion()
		for _, f := range followers {
			c.net.Hold(leader.ip, f.ip)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		value := make([]byte, valueBytes)
		var refused atomic.Int64
		var clients sync.WaitGroup
		for i := range writes {
			time.Sleep(time.Millisecond)
			clients.Go(func() {
				if _, err := c.Write(ctx, "t", fmt.Sprint(i), value); strings.Contains(fmt.Sprint(err), "too many unfinished writes") {
					refused.Add(1)
				}
			})
		}
		clients.Wait()
		if got, want := writes-refused.Load(), int64(maxNodeWriteBytes/(2*valueBytes)); got != want {
			t.Errorf("the leader has queued %d writes, want %d", got, want)
		}
		for _, f := range followers {
			c.net.Release(leader.ip, f.ip)
		}
		c.medianRoundTrips(4, 0, c.writeKey)
	})
}

// repeatWrites is an interceptor that sends each write again while its first attempt is in flight.
func repeatWrites(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
	if _, ok := request.(*datanodepb.WriteRequest); !ok {
		return call(ctx, method, request, reply, conn, o...)
	}
	retried := make(chan error)
	time.AfterFunc(zoneRoundTrip/2, func() { retried <- call(ctx, method, request, &datanodepb.WriteResponse{}, conn) })
	err := call(ctx, method, request, reply, conn)
	return errors.Join(err, <-retried)
}

func TestRetryOfAWriteInFlightIsNotLogged(t *testing.T) {
	simulateDistance(t, inMemory, 1, func(t *testing.T, c *cluster) {
		cfg := c.clientConfig(c.net.Host(readerHost))
		db, err := NewClient(cfg, append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(repeatWrites))...)
		c.must(err)
		defer db.Close()
		leader, _ := c.rolesOfFirstRegion()
		before := c.metric(leader, "applied_entries_total")
		_, err = db.Write(t.Context(), "t", "k", nil)
		c.must(err)
		if logged := c.metric(leader, "applied_entries_total") - before; logged != 1 {
			t.Errorf("the leader has logged %d entries, want 1", logged)
		}
	})
}

// The memory of a failed group is no longer counted, although its entries may still be in flight.
func TestNoGroupOverlapsAFailedOne(t *testing.T) {
	n := newLocalNode(t, countersProgram(1<<20))
	r := n.replica(1)
	end := datanode.Position{Epoch: 1, Seq: 1}
	for _, err := range []error{nil, context.DeadlineExceeded} {
		r.window.add(datanode.Position{}, end, []*datanodepb.Entry{{WriteId: []byte("id")}})
		g := &writeGroup{r: r, nextTurn: time.NewTimer(time.Hour)}
		g.leaveWindow(err)
		if mayOverlap := r.window.start(end) <= r.applied().Seq; mayOverlap != (err == nil) {
			t.Errorf("after the result %v, the next group may overlap: %v", err, mayOverlap)
		}
	}
}
