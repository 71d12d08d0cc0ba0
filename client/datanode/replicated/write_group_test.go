package replicated

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/client/datanode"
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
