package sim

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// openHolder returns a holder that renews itself until its client is closed.
func openHolder(t *testing.T, cl *client.Client, ttl time.Duration) *client.Holder {
	t.Helper()
	h, err := cl.OpenHolder(t.Context(), client.HolderConfig{TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// The disks of all members are full for longer than a holder lives without renewals. It keeps its
// lock.
func TestFullDiskCostsNoLiveHolderItsLock(t *testing.T) {
	inCluster(t, withoutFaults(3, 3), func(t *testing.T, c *cluster) {
		const ttl = 5 * time.Second
		put(t, c.library, "k")
		h := openHolder(t, c.library, ttl)
		l, err := h.Lock(t.Context(), "x")
		if err != nil {
			t.Fatal(err)
		}
		var disk syscall.Statfs_t
		if err := syscall.Statfs(c.dir, &disk); err != nil {
			t.Fatal(err)
		}
		free := disk.Bavail * uint64(disk.Bsize)
		// fill sets the free space that members need, and how many writes their logs refuse.
		fill := func(minFree uint64, refusals int) {
			for _, m := range c.members {
				m.config.MinFreeDisk = minFree
				if err := m.server.Reload(&m.config); err != nil {
					t.Fatal(err)
				}
				for call := logstore.WriteConfiguration; call < logstore.ReadEntry; call++ {
					m.disk.refuse(refusals, call)
				}
			}
		}
		renew := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), ttl/3)
			defer cancel()
			_, err := c.library.Locks().KeepHolder(ctx, &metasrvpb.KeepHolderRequest{Holder: h.ID()})
			return err
		}
		for _, phase := range []struct {
			name     string
			minFree  uint64
			refusals int
		}{
			{"only duties have space", 3 * free, 0}, // an eighth of the minimum is reserved for duties
			{"nothing has space", 100 * free, 1 << 30},
		} {
			fill(phase.minFree, phase.refusals)
			time.Sleep(3 * ttl)
			// The holder's own clock isn't simulated, so only metasrv knows whether it has expired.
			if err := renew(); err != nil {
				t.Fatalf("while %s, a renewal ends with %v", phase.name, err)
			}
			_, err := metasrvpb.NewStoreClient(c.members[c.leader(0)].conn).Put(t.Context(), &metasrvpb.PutRequest{Key: []byte("k")})
			if client.Reason(err) != metasrv.ErrDiskFull.Reason {
				t.Errorf("while %s, a put ends with %v", phase.name, err)
			}
			if err := l.Valid(); err != nil {
				t.Fatalf("the lock was lost while %s: %v", phase.name, err)
			}
		}
		fill(0, 0)
		time.Sleep(3 * ttl)
		put(t, c.library, "k")
		if err := errors.Join(renew(), l.Valid(), h.Close(t.Context())); err != nil {
			t.Error(err)
		}
		if err := l.Valid(); !errors.Is(err, metasrv.ErrHolderNotFound) {
			t.Errorf("the lock of a closed holder: %v", err)
		}
	})
}

// If a holder disappears, the next candidate is elected soon after the holder's time to live.
// Observers on every member see it. A change of the metasrv leader doesn't end a won election whose
// holder renews itself.
func TestElectedOneIsReplaced(t *testing.T) {
	inCluster(t, withoutFaults(3, 3), func(t *testing.T, c *cluster) {
		const ttl = 5 * time.Second // longer than the election of a metasrv leader, which is not in the seed
		put(t, c.library, "k")
		gone := c.newLibrary()
		defer func() { _ = gone.Close() }()
		first, err := openHolder(t, gone, ttl).Campaign(t.Context(), "writer", []byte("first"))
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		var observers sync.WaitGroup
		defer observers.Wait()
		defer stop()
		var seen []chan string
		for _, m := range c.members {
			cl, values := c.newLibraryOf(m.grpc()), make(chan string, 100)
			seen = append(seen, values)
			observers.Go(func() {
				defer func() { _ = cl.Close() }()
				_ = cl.ObserveElection(ctx, "writer", func(e *metasrvpb.ElectedCandidate) error {
					values <- string(e.GetValue())
					return nil
				})
			})
		}
		// A member that is slightly behind the election first reports that nobody is elected.
		expect(t, seen, "first", "")
		if err := gone.Close(); err != nil { // the holder isn't closed
			t.Fatal(err)
		}
		soon, cancel := context.WithTimeout(ctx, 2*ttl)
		defer cancel()
		second, err := openHolder(t, c.library, ttl).Campaign(soon, "writer", []byte("second"))
		if err != nil {
			t.Fatal(err)
		}
		if second.FencingToken() <= first.FencingToken() {
			t.Errorf("token %d after %d", second.FencingToken(), first.FencingToken())
		}
		expect(t, seen, "second", "")
		leader := c.members[c.leader(0)]
		leader.busy.Lock()
		c.crash(leader)
		leader.busy.Unlock()
		time.Sleep(3 * ttl)
		if err := errors.Join(second.Proclaim(ctx, []byte("third")), second.Valid()); err != nil {
			t.Error(err)
		}
	})
}

// expect waits until every observer has seen a value. Before it, observers may see only the values
// in mayBe.
func expect(t *testing.T, seen []chan string, value string, mayBe ...string) {
	t.Helper()
	for i, values := range seen {
		for was := ""; was != value; {
			select {
			case was = <-values:
			case <-time.After(time.Minute):
				t.Fatalf("observer %d is not told of %q", i, value)
			}
			if was != value && !slices.Contains(mayBe, was) {
				t.Errorf("observer %d is told of %q before %q", i, was, value)
			}
		}
	}
}
