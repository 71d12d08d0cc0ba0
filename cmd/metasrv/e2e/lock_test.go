package e2e

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fencedResource is a resource that a lock protects. It refuses a fencing token that isn't higher
// than all earlier ones.
type fencedResource struct {
	mu     sync.Mutex
	token  uint64
	inside int
	writes int
}

// The holder of the lock calls enter, and calls leave before it releases the lock.
func (g *fencedResource) enter(t *testing.T, token uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if token <= g.token {
		t.Errorf("token %d after %d", token, g.token)
	}
	if g.inside++; g.inside != 1 {
		t.Errorf("%d have the lock at the same time", g.inside)
	}
	g.token = token
	g.writes++
}

func (g *fencedResource) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inside--
}

// While metasrv leaders are killed, only one holder at a time has the lock, and the fencing tokens
// rise.
func TestLockIsHeldByOneAcrossKilledLeaders(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	const workers, turns = 4, 10
	var g fencedResource
	var work sync.WaitGroup
	for i := range workers {
		cl := c.client()
		work.Go(func() {
			for range turns {
				// The time to live is longer than an election, so nobody loses the lock in this
				// test.
				h, err := cl.OpenHolder(within(t), client.HolderConfig{TTL: 30 * time.Second, Name: "worker " + strconv.Itoa(i)})
				if err != nil {
					t.Error(err)
					return
				}
				l, err := h.Lock(within(t), "the lock")
				if err != nil {
					t.Error(err)
					return
				}
				g.enter(t, l.FencingToken())
				time.Sleep(10 * time.Millisecond)
				g.leave()
				if err := errors.Join(l.Valid(), h.Close(within(t))); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 2 {
		before := g.count()
		eventually(t, "the lock goes round", func() bool { return g.count() >= min(before+workers, workers*turns) })
		m := c.leader()
		c.kill(m)
		c.start(m)
	}
	work.Wait()
	if g.writes != workers*turns {
		t.Errorf("the lock was had %d times, not %d", g.writes, workers*turns)
	}
}

func (g *fencedResource) count() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.writes
}

// If a holder can't reach metasrv, it considers its lock lost no later than metasrv does.
func TestHolderThatIsNotHeardKnowsItsEnd(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl, other := c.client(), c.client()
	h, err := cl.OpenHolder(within(t), client.HolderConfig{TTL: 30 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	l, err := h.Lock(within(t), "x")
	if err != nil {
		t.Fatal(err)
	}
	// The holder still renews itself, but a person takes the lock away. The holder must behave as
	// after a pause longer than its time to live.
	if _, err := other.Locks().Lock(within(t), &metasrvpb.LockRequest{Name: []byte("x"), ExpireSecs: 9, NoWait: true}); !errors.Is(err, metasrv.ErrNotHeld) {
		t.Errorf("another one takes it: %v", err)
	}
	for _, line := range []struct{ command, want string }{
		{"list", `"x"`}, {"break y", "nobody holds"}, {"break x", "has lost the lock"},
	} {
		if out, _ := c.runMetactl(strings.Fields("lock " + line.command)...); !strings.Contains(out, line.want) {
			t.Errorf("metactl lock %s: %s", line.command, out)
		}
	}
	select {
	case <-l.Lost():
	case <-time.After(waitLimit):
		t.Fatal("it doesn't notice")
	}
	if err := l.Valid(); !errors.Is(err, metasrv.ErrHolderNotFound) {
		t.Errorf("valid: %v", err)
	}
	if _, err := h.Lock(within(t), "y"); !errors.Is(err, metasrv.ErrHolderNotFound) {
		t.Errorf("it takes another lock: %v", err)
	}
}

func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	t.Cleanup(cancel)
	return ctx
}

// If a call ends without the lock or the election, the other calls of the same holder are not
// affected.
func TestEndedCallTakesNothingFromOthers(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := c.client()
	a, b := openHolder(t, cl, "a"), openHolder(t, cl, "b")
	ended, cancel := context.WithCancel(t.Context())
	cancel()

	lock, err := a.Lock(t.Context(), "x")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.Lock(ended, "x"); !errors.Is(err, context.Canceled) {
		t.Errorf("a call for the lock whose context has ended is answered with %v", err)
	}
	if _, err := b.TryLock(t.Context(), "x"); !errors.Is(err, metasrv.ErrNotHeld) {
		t.Errorf("another holder is answered with %v", err)
	}
	again, err := a.Lock(t.Context(), "x")
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := b.TryLock(t.Context(), "x"); err != nil {
		t.Errorf("after the unlock another holder is answered with %v", err)
	}
	if err := again.Valid(); !errors.Is(err, metasrv.ErrNotHeld) {
		t.Errorf("a lock that its holder has given back is still valid: %v", err)
	}

	if _, err := a.Campaign(t.Context(), "e", []byte("a")); err != nil {
		t.Fatal(err)
	}
	if _, err := a.Campaign(ended, "e", []byte("a")); !errors.Is(err, context.Canceled) {
		t.Errorf("a campaign whose context has ended is answered with %v", err)
	}
	soon, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := b.Campaign(soon, "e", []byte("b")); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("another candidate is answered with %v", err)
	}
}

// A caller without a holder may wait for a lock longer than one attempt of its call takes.
func TestLockWithoutHolderIsWaitedFor(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := c.client()
	taken, err := openHolder(t, cl, "first").Lock(within(t), "x")
	if err != nil {
		t.Fatal(err)
	}
	resp := make(chan error, 1)
	go func() {
		_, err := cl.Locks().Lock(within(t), &metasrvpb.LockRequest{Name: []byte("x"), ExpireSecs: 60})
		resp <- err
	}()
	select {
	case err := <-resp:
		t.Fatalf("the call doesn't wait: %v", err)
	case <-time.After(client.DefaultAttemptTimeout + time.Second):
	}
	if err := taken.Unlock(within(t)); err != nil {
		t.Fatal(err)
	}
	if err := <-resp; err != nil {
		t.Error(err)
	}
}

// If a lock is granted at the moment when the call's context ends, the lock is released again.
func TestTryLockLeavesNoLockBehind(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := c.client()
	a, b := openHolder(t, cl, "a"), openHolder(t, cl, "b")
	for i := range 100 {
		name := fmt.Sprint("n", i)
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+i%12)*time.Millisecond)
		_, err := a.TryLock(ctx, name)
		cancel()
		if err == nil {
			continue
		}
		if _, other := b.TryLock(t.Context(), name); other != nil {
			t.Fatalf("TryLock of %s failed with %v, and another holder is answered with %v", name, err, other)
		}
	}
}
