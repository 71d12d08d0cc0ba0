package heartbeat

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/heartbeat/digest"
	"github.com/metasrv/metasrv/heartbeat/internal/reconcile"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// beatWithLease returns a heartbeat that names the request for which the node holds its lease.
func beatWithLease(sequence, leased uint64) *metasrvpb.HeartbeatRequest {
	return &metasrvpb.HeartbeatRequest{Sequence: sequence, LeaseSequence: leased, Digest: new(digest.Of(leaderStats()))}
}

// wantEnd checks how long it takes until the last lease of node 1 ends.
func (c *cluster) wantEnd(t *testing.T, when string, left time.Duration) {
	t.Helper()
	if got := time.Until(c.tracker.LeaseEnd(1)).Round(time.Second); got != left {
		t.Errorf("%s the last lease ends in %s, want %s", when, got, left)
	}
}

const (
	hours   = 63 * time.Minute // how long a lease of one hour may be held
	seconds = 3 * time.Second  // how long a lease of 3 s may be held, rounded
)

// clusterWithLongLease is like leased, but the node has a lease of one hour. New leases last 3 s.
func clusterWithLongLease(t *testing.T) (*cluster, *Session) {
	c, s := clusterWithLease(t)
	c.tracker.SetLease(time.Hour, 0)
	time.Sleep(time.Minute)
	mustBeat(t, s, leaseBeat(1, leaderStats()...))
	c.tracker.SetLease(3*time.Second, time.Hour)
	return c, s
}

// When a node reports that it has replaced a lease of one hour, metasrv waits only for the current
// lease.
func TestLeaseIsReplacedByAShorterOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLongLease(t)
		wantLease(t, mustBeat(t, s, beatWithLease(2, 1)))
		c.wantEnd(t, "while the response is under way", hours)
		wantLease(t, mustBeat(t, s, beatWithLease(3, 1)))
		c.wantEnd(t, "while the node hasn't taken the response", hours)
		wantLease(t, mustBeat(t, s, beatWithLease(4, 2)))
		c.wantEnd(t, "when the node has taken the response", seconds)
		if now := time.Now(); c.tracker.HasFailed(1, now.Add(held-time.Millisecond)) || !c.tracker.HasFailed(1, now.Add(held)) {
			t.Error("a node that falls silent has not failed after its lease")
		}
		// Leases become longer again. Leases for later requests than the one that the node names
		// still count.
		c.tracker.SetLease(time.Hour, 0)
		mustBeat(t, s, beatWithLease(5, 4))
		c.tracker.SetLease(3*time.Second, time.Hour)
		mustBeat(t, s, beatWithLease(6, 4))
		c.wantEnd(t, "with a long one under way", hours)
	})
}

// Nodes of released versions don't say which lease they hold. They keep the longest one, so metasrv
// waits for it.
func TestNodeThatKeepsTheLongestLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLongLease(t)
		for sequence := range uint64(10) {
			time.Sleep(time.Second)
			wantLease(t, mustBeat(t, s, beatWithLease(sequence+2, 0)))
		}
		c.wantEnd(t, "of a node that names no lease", hours-10*time.Second)
	})
}

// A process may report on any stream which lease it holds. Its successor on the same storage may do
// so too, because only one process can use a storage. A process on other storage doesn't know the
// leases of its predecessor, which may still run.
func TestLeasesOfAnotherProcess(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*metasrvpb.NodeInfo)
		left   time.Duration
	}{
		"another stream":                        {func(*metasrvpb.NodeInfo) {}, seconds},
		"another process with the same storage": {func(i *metasrvpb.NodeInfo) { i.RegistrationNonce++ }, seconds},
		"another process with other storage": {func(i *metasrvpb.NodeInfo) { i.RegistrationNonce++; i.StorageUuid += "+" },
			hours - 20*time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, _ := clusterWithLongLease(t)
				time.Sleep(20 * time.Second)
				s, first := c.session(t), leaseBeat(1, leaderStats()...)
				tt.change(first.Node)
				wantLease(t, mustBeat(t, s, first))
				c.wantEnd(t, "before it has taken a lease", hours-20*time.Second)
				wantLease(t, mustBeat(t, s, beatWithLease(2, 1)))
				c.wantEnd(t, "then", tt.left)
				// A later metasrv leader doesn't know when the storage was replaced.
				cfg := DefaultConfig()
				cfg.Longest = time.Hour
				c.leadWith(t, cfg, 2)
				s = c.session(t)
				wantLease(t, mustBeat(t, s, first))
				c.wantEnd(t, "after a takeover", hours)
				wantLease(t, mustBeat(t, s, beatWithLease(2, 1)))
				if tt.left != seconds {
					tt.left = hours
				}
				c.wantEnd(t, "after a takeover, then", tt.left)
			})
		})
	}
}

// If a lease replaces an earlier one, it doesn't cover withheld regions. Their earlier lease ends
// with the new one at the latest.
func TestWithheldRegionEndsWithTheShorterLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLongLease(t)
		want := func(when string, left time.Duration) {
			t.Helper()
			if got := time.Until(c.tracker.WithheldLeaseExpiry(1, regionB)).Round(time.Second); got != left {
				t.Errorf("%s the region's last lease ends in %s, want %s", when, got, left)
			}
		}
		c.tracker.WithholdLease(1, regionB)
		wantLease(t, mustBeat(t, s, beatWithLease(2, 1)), 2)
		want("before the response was taken", hours)
		time.Sleep(time.Second)
		wantLease(t, mustBeat(t, s, beatWithLease(3, 2)), 2)
		want("then", seconds-time.Second)
		time.Sleep(time.Second)
		wantLease(t, mustBeat(t, s, beatWithLease(4, 3)), 2)
		want("though the node has a newer lease for other regions,", seconds-2*time.Second)
	})
}

// A group's writer has one lease, too.
func TestLeaseOfWriterIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := clusterWithWriter(t)
		c.tracker.SetLease(time.Hour, 0)
		nodes[0].beat(1, 4, true)
		c.tracker.SetLease(3*time.Second, time.Hour)
		wantGrant(t, nodes[0].beat(1, 4, true), true)
		c.wantEnd(t, "before the response was taken", hours)
		reported := nodes[0].request(1, 4, true)
		reported.LeaseSequence = reported.Sequence - 1
		mustBeat(t, nodes[0].s, reported)
		c.wantEnd(t, "then", seconds)
	})
}

// Rule 5: AllLeasesFitCurrentDuration is true only if no node can hold a longer lease, including
// nodes that weren't heard.
func TestOnlyCurrentLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLongLease(t)
		want := func(when string, only bool) {
			t.Helper()
			if got := c.tracker.AllLeasesFitCurrentDuration(); got != only {
				t.Errorf("%s: only current leases %t, want %t", when, got, only)
			}
		}
		wantLease(t, mustBeat(t, s, beatWithLease(2, 1)))
		want("a long lease runs", false)
		// This heartbeat is in progress. Its lease length was read before leases became shorter.
		b := s.lastBeat
		b.Sequence = 3
		wantLease(t, mustBeat(t, s, beatWithLease(3, 2)))
		want("the node has replaced it", true)
		d, err := c.tracker.reconciler.Decide(s.stream, c.rules, c, c.Node.View(), b, reconcile.Result{Lease: time.Hour})
		if err != nil || d.Lease != 3*time.Second {
			t.Errorf("a lease of %s is granted, %v", d.Lease, err)
		}
		want("a request of before the change was served", true)

		cfg := DefaultConfig()
		cfg.Longest = time.Hour
		c.leadWith(t, cfg, 2)
		s = c.session(t)
		wantLease(t, mustBeat(t, s, leaseBeat(1, leaderStats()...)))
		wantLease(t, mustBeat(t, s, beatWithLease(2, 1)))
		want("others may not have been heard", false)
		time.Sleep(hours)
		want("leases of before the takeover have ended", true)
	})
}

// A node that comes back with earlier storage gets that storage's generation again. The process on
// the storage in between may still run, so its leases count until they end.
func TestLeasesWhenStorageIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.rules.agree = agreeByState
		c.set(t, elect(regionA, 1, 1, 1), elect(regionB, 2, 1, 1))
		start := func(nonce uint64, storage string) {
			t.Helper()
			s, first := c.session(t), leaseBeat(1, leaderStats()...)
			first.Node.RegistrationNonce, first.Node.StorageUuid = nonce, storage
			if resp := mustBeat(t, s, first); resp.GetLeaseMs() == 0 {
				t.Fatalf("no lease on %s: %v", storage, resp)
			}
			mustBeat(t, s, beatWithLease(2, 1))
		}
		start(1, "disk")
		time.Sleep(20 * time.Second)
		c.tracker.SetLease(time.Hour, 0)
		start(2, "empty")
		c.tracker.SetLease(3*time.Second, time.Hour)
		time.Sleep(20 * time.Second)
		start(3, "disk")
		if r, _ := Registration(c.View(), 1); r.StorageGeneration != 0 {
			t.Fatalf("the storage has number %d, not the one that it had", r.StorageGeneration)
		}
		c.wantEnd(t, "back on the first storage,", hours-20*time.Second)

		cfg := DefaultConfig()
		cfg.Longest = time.Hour
		c.leadWith(t, cfg, 2)
		start(3, "disk")
		c.wantEnd(t, "after a takeover", hours)
	})
}
