package e2e

import (
	"context"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// When the metasrv leader stops in an orderly way, it hands the leadership over before it ends
// waiting calls. The responses to these calls name the successor. The client library repeats its
// calls there. Callers that wait for a lock keep their places.
func TestLeaderThatStopsHandsOverBeforeCallsEnd(t *testing.T) {
	t.Parallel()
	c := newCluster(t, stableLeaderFlag)
	cl := c.client()
	queue := startQueue(t, c)
	old := c.leader()
	waiting := startWaiting(t, cl, old)
	w, gaps := startWriter(t, cl), startGaps(t, cl)

	_ = old.Signal(syscall.SIGTERM)
	waiting.end(t, old)
	<-old.Done()
	if state := old.State(); state.ExitCode() != 0 {
		t.Errorf("the member ended with %s", state)
	}
	if next := c.leader(); next == old {
		t.Errorf("%s leads after its stop", old.ID)
	}
	queue.release(t)
	gaps.end(t)
	w.end(t, cl)
}

// A member without a possible successor can stop, too, and ends the calls that wait on it.
func TestLastMemberStopsWhileCallsWait(t *testing.T) {
	t.Parallel()
	c := newCluster(t, stableLeaderFlag)
	old := c.leader()
	waiting := startWaiting(t, c.client(), old)
	for _, m := range c.members {
		if m != old {
			_ = m.Signal(syscall.SIGSTOP) // the operating system still accepts connections
		}
	}
	_ = old.Signal(syscall.SIGTERM)
	select {
	case <-old.Done():
	case <-time.After(waitLimit):
		t.Fatal("the member does not end")
	}
	waiting.end(t, nil)
}

// queue is a lock with one holder, and other holders that wait in a known order.
type queue struct {
	first   *client.Lock
	office  *client.Leadership
	work    sync.WaitGroup
	mu      sync.Mutex
	order   []string
	waiting []string
}

func startQueue(t *testing.T, c *cluster) *queue {
	t.Helper()
	cl, q := c.client(), &queue{}
	h := openHolder(t, cl, "first")
	var err error
	if q.first, err = h.Lock(within(t), "queue"); err != nil {
		t.Fatal(err)
	}
	if q.office, err = h.Campaign(within(t), "office", nil); err != nil {
		t.Fatal(err)
	}
	standby := openHolder(t, cl, "standby")
	q.work.Go(func() {
		if _, err := standby.Campaign(within(t), "office", nil); err != nil {
			t.Errorf("the candidate that stands by: %v", err)
		}
	})
	second, fourth := openHolder(t, cl, "second"), openHolder(t, cl, "fourth")
	q.join(t, cl, "second", func(ctx context.Context) (func(context.Context) error, error) {
		l, err := second.Lock(ctx, "queue")
		return l.Unlock, err
	})
	// This request has no holder, as in the first version of the public protocol.
	q.join(t, cl, "third", func(ctx context.Context) (func(context.Context) error, error) {
		r, err := cl.Locks().Lock(ctx, &metasrvpb.LockRequest{Name: []byte("queue"), ExpireSecs: 60, HolderName: "third"})
		return func(ctx context.Context) error {
			_, err := cl.Locks().Unlock(ctx, &metasrvpb.UnlockRequest{Key: r.GetKey()})
			return err
		}, err
	})
	q.join(t, cl, "fourth", func(ctx context.Context) (func(context.Context) error, error) {
		l, err := fourth.Lock(ctx, "queue")
		return l.Unlock, err
	})
	return q
}

func openHolder(t *testing.T, cl *client.Client, name string) *client.Holder {
	t.Helper()
	h, err := cl.OpenHolder(within(t), client.HolderConfig{TTL: waitLimit, Name: name})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// join adds a caller that waits for the lock. It returns when the caller's claim is in the queue.
func (q *queue) join(t *testing.T, cl *client.Client, name string, lock func(context.Context) (func(context.Context) error, error)) {
	t.Helper()
	q.waiting = append(q.waiting, name)
	q.work.Go(func() {
		unlock, err := lock(within(t))
		if err != nil {
			t.Errorf("%s waits for the lock: %v", name, err)
			return
		}
		q.mu.Lock()
		q.order = append(q.order, name)
		q.mu.Unlock()
		if err := unlock(within(t)); err != nil {
			t.Errorf("%s gives the lock back: %v", name, err)
		}
	})
	eventually(t, name+" waits", func() bool { return slices.Equal(q.places(t, cl), q.waiting) })
}

// places returns the holders that wait for the lock, in order.
func (q *queue) places(t *testing.T, cl *client.Client) []string {
	t.Helper()
	r, err := cl.Locks().ListLocks(within(t), &metasrvpb.ListLocksRequest{Prefix: []byte("queue")})
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, claim := range r.GetNames()[0].GetClaims()[1:] {
		names = append(names, claim.GetHolderName())
	}
	return names
}

// release releases the lock, and checks that the other holders get it in order.
func (q *queue) release(t *testing.T) {
	t.Helper()
	if err := q.first.Unlock(within(t)); err != nil {
		t.Error(err)
	}
	if err := q.office.Resign(within(t)); err != nil {
		t.Error(err)
	}
	q.work.Wait()
	if !slices.Equal(q.order, q.waiting) {
		t.Errorf("the lock went to %v, want %v", q.order, q.waiting)
	}
}

// waitingCalls has calls that wait on one member, without the client library.
type waitingCalls struct {
	lock  chan error
	ended map[string]func() error
	http  net.Conn
}

func startWaiting(t *testing.T, cl *client.Client, on *member) *waitingCalls {
	t.Helper()
	has, wants := openHolder(t, cl, "has"), openHolder(t, cl, "wants")
	if _, err := has.Lock(within(t), "taken"); err != nil {
		t.Fatal(err)
	}
	w := &waitingCalls{lock: make(chan error, 1), ended: map[string]func() error{}}
	go func() {
		_, err := metasrvpb.NewLockClient(on.conn).Lock(within(t), &metasrvpb.LockRequest{Name: []byte("taken"), Holder: wants.ID()})
		w.lock <- err
	}()
	eventually(t, "a claim waits", func() bool {
		r, err := cl.Locks().ListLocks(within(t), &metasrvpb.ListLocksRequest{Prefix: []byte("taken")})
		return err == nil && len(r.GetNames()[0].GetClaims()) == 2
	})
	reflection, err := reflectionpb.NewServerReflectionClient(on.conn).ServerReflectionInfo(within(t))
	if err != nil {
		t.Fatal(err)
	}
	request := &reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}}
	if err := reflection.Send(request); err != nil {
		t.Fatal(err)
	}
	w.stream(t, "reflection", func() error { _, err := reflection.Recv(); return err })
	health, err := healthpb.NewHealthClient(on.conn).Watch(within(t), &healthpb.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	w.stream(t, "health", func() error { _, err := health.Recv(); return err })
	watch, err := metasrvpb.NewCatalogClient(on.conn).Watch(within(t), &metasrvpb.WatchCatalogRequest{})
	if err != nil {
		t.Fatal(err)
	}
	w.stream(t, "watch", func() error { _, err := watch.Recv(); return err })
	if w.http, err = net.Dial("tcp", on.HTTP); err != nil {
		t.Fatal(err)
	}
	if _, err := w.http.Write([]byte("GET /metrics HTTP/1.1\r\n")); err != nil {
		t.Fatal(err)
	}
	return w
}

// stream adds a stream that has received its first message.
func (w *waitingCalls) stream(t *testing.T, name string, receive func() error) {
	t.Helper()
	if err := receive(); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	w.ended[name] = func() error {
		for {
			if err := receive(); err != nil {
				return err
			}
		}
	}
}

// end waits until the calls have ended, and checks their responses. If the member hands over, the
// response to the call that waits for a lock must name the successor. That shows that another
// member led before the call ended.
func (w *waitingCalls) end(t *testing.T, handsOver *member) {
	t.Helper()
	defer func() { _ = w.http.Close() }()
	for name, receive := range w.ended {
		if err := receive(); status.Code(err) != codes.Unavailable {
			t.Errorf("the stream %s ended with %v, want UNAVAILABLE", name, err)
		}
	}
	err := <-w.lock
	if handsOver == nil {
		if code := status.Code(err); code != codes.Unavailable && client.Reason(err) != metasrv.ErrNotLeader.Reason {
			t.Errorf("the call that waits for a lock ended with %v", err)
		}
		return
	}
	successor := ""
	for _, detail := range status.Convert(err).Details() {
		if d, ok := detail.(*metasrvpb.NotLeader); ok {
			successor = d.GetLeader().GetGrpcAddr()
		}
	}
	if successor == "" || successor == handsOver.GRPC {
		t.Errorf("the call that waits for a lock ended with %v, which names no successor", err)
	}
}

// gaps measures the longest time without an acknowledged write.
type gaps struct {
	stop    context.CancelFunc
	wg      sync.WaitGroup
	longest time.Duration
}

func startGaps(t *testing.T, cl *client.Client) *gaps {
	ctx, cancel := context.WithCancel(t.Context())
	g := &gaps{stop: cancel}
	g.wg.Go(func() {
		for last := time.Now(); ctx.Err() == nil; last = time.Now() {
			if _, err := cl.Store().Put(ctx, &metasrvpb.PutRequest{Key: []byte("gap")}); err != nil && ctx.Err() == nil {
				t.Errorf("put: %v", err)
			}
			g.longest = max(g.longest, time.Since(last))
		}
	})
	return g
}

func (g *gaps) end(t *testing.T) {
	t.Helper()
	g.stop()
	g.wg.Wait()
	t.Logf("the longest time without an acknowledged write: %s", g.longest.Round(time.Millisecond))
}
