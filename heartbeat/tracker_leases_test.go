package heartbeat

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/digest"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// held is how long metasrv counts a lease of 3 s as valid.
const held = 3150 * time.Millisecond

// leaseBeat returns a full report of a node that keeps leases.
func leaseBeat(sequence uint64, stats ...*metasrvpb.RegionStat) *metasrvpb.HeartbeatRequest {
	req := firstBeat(1, 1)
	req.Node.KeepsLeases, req.Node.StorageUuid = true, "disk"
	req.Sequence, req.RegionStats = sequence, stats
	req.Digest = new(digest.Of(stats))
	return req
}

var regionA, regionB = regionAt(1024, 0), regionAt(1024, 1)

// leaderStats returns reports about two regions. Replicas 1 and 2 lead them in epoch 1.
func leaderStats() []*metasrvpb.RegionStat { return regionStats(2) }

// clusterWithLease returns a cluster in which node 1 leads the regions of led.
func clusterWithLease(t testing.TB) (*cluster, *Session) {
	c := newCluster(t)
	c.rules.agree = agreeByState
	c.set(t, elect(regionA, 1, 1, 1), elect(regionB, 2, 1, 1))
	return c, c.session(t)
}

func wantLease(t testing.TB, resp *metasrvpb.HeartbeatResponse, ungranted ...uint64) {
	t.Helper()
	if resp.GetLeaseMs() != 3000 || len(resp.GetUngranted()) != len(ungranted) {
		t.Fatalf("a lease of %d ms without %v, want 3000 without replicas %v", resp.GetLeaseMs(), resp.GetUngranted(), ungranted)
	}
	for i, u := range resp.GetUngranted() {
		if u.GetReplicaId() != ungranted[i] {
			t.Fatalf("ungranted are %v, want replicas %v", resp.GetUngranted(), ungranted)
		}
	}
}

func TestGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		time.Sleep(time.Second)
		resp := mustBeat(t, s, leaseBeat(1, leaderStats()...))
		wantLease(t, resp)
		if resp.GetSequence() != 1 || resp.GetDigest() != digest.Of(leaderStats()) || resp.GetFullReportWanted() {
			t.Errorf("got %v", resp)
		}
		if got := c.tracker.LeaseEnd(1); !got.Equal(time.Now().Add(held)) {
			t.Errorf("the lease ends in %s", time.Until(got))
		}
		// Later heartbeats contain only changes.
		time.Sleep(time.Second)
		wantLease(t, mustBeat(t, s, &metasrvpb.HeartbeatRequest{Sequence: 2, Digest: new(digest.Of(leaderStats()))}))
		if got := c.tracker.LeaseEnd(1); !got.Equal(time.Now().Add(held)) {
			t.Errorf("the lease ends in %s", time.Until(got))
		}
	})
}

func TestNoGrant(t *testing.T) {
	for name, change := range map[string]func(*metasrvpb.HeartbeatRequest){
		"keeps no leases":     func(req *metasrvpb.HeartbeatRequest) { req.Node.KeepsLeases = false },
		"storage has no name": func(req *metasrvpb.HeartbeatRequest) { req.Node.StorageUuid = "" },
		"frontend":            func(req *metasrvpb.HeartbeatRequest) { req.Node.Role = metasrvpb.NodeRole_NODE_ROLE_FRONTEND },
		"no digest":           func(req *metasrvpb.HeartbeatRequest) { req.Digest, req.FullReport = nil, false },
		"another digest":      func(req *metasrvpb.HeartbeatRequest) { *req.Digest++ },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, s := clusterWithLease(t)
				before := c.tracker.LeaseEnd(1)
				req := leaseBeat(1, leaderStats()...)
				change(req)
				resp := mustBeat(t, s, req)
				if resp.GetLeaseMs() != 0 || !c.tracker.LeaseEnd(1).Equal(before) {
					t.Errorf("granted %d ms", resp.GetLeaseMs())
				}
				if wanted := name == "another digest"; resp.GetFullReportWanted() != wanted {
					t.Errorf("full report wanted: %t", resp.GetFullReportWanted())
				}
			})
		})
	}
}

// TestDigestMismatch checks that a node gets no lease if metasrv has missed some of its changes.
// The node must first send a full report.
func TestDigestMismatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := clusterWithLease(t)
		wantLease(t, mustBeat(t, s, leaseBeat(1, leaderStats()...)))
		changed := leaderStats()
		changed[1].LeaderEpoch = 2
		// The report of the change was lost.
		partial := &metasrvpb.HeartbeatRequest{Sequence: 2, Digest: new(digest.Of(changed))}
		if resp := mustBeat(t, s, partial); resp.GetLeaseMs() != 0 || !resp.GetFullReportWanted() || resp.GetDigest() != digest.Of(leaderStats()) {
			t.Errorf("got %v", resp)
		}
		wantLease(t, mustBeat(t, s, leaseBeat(3, changed...)), 2)
	})
}

// Rule 17: a deposed metasrv leader that doesn't know of its successor grants no leases, because
// its barriers fail.
func TestDeposedLeaderGrantsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		wantLease(t, mustBeat(t, s, leaseBeat(1, leaderStats()...)))
		end := c.tracker.LeaseEnd(1)
		c.barrier = func(context.Context) (state.View, error) { return nil, metasrv.ErrNotReady }
		if resp := mustBeat(t, s, leaseBeat(2, leaderStats()...)); resp.GetLeaseMs() != 0 {
			t.Errorf("granted %d ms without a barrier", resp.GetLeaseMs())
		}
		c.barrier = func(context.Context) (state.View, error) { return nil, metasrv.ErrNotLeader }
		if _, err := s.HandleBeat(t.Context(), leaseBeat(3, leaderStats()...)); !errors.Is(err, metasrv.ErrNotLeader) {
			t.Errorf("the stream goes on: %v", err)
		}
		if !c.tracker.LeaseEnd(1).Equal(end) {
			t.Error("a lease was recorded without a barrier")
		}
	})
}

// Rule 17: the barrier begins after the request has arrived, and the lease is based on the state
// behind it.
func TestGrantRestsOnBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		wantLease(t, mustBeat(t, s, leaseBeat(1, leaderStats()...)))
		c.barrier = func(ctx context.Context) (state.View, error) {
			c.set(t, elect(regionB, 99, 2, 2))
			return c.Node.Barrier(ctx)
		}
		wantLease(t, mustBeat(t, s, leaseBeat(2, leaderStats()...)), 2)
	})
}

// Status must not call the cluster healthy in the last seconds of a long wait.
func TestLongWaitForALeaseIsListedUntilItEnds(t *testing.T) {
	for wait, want := range map[time.Duration]int{DefaultConfig().DownAfter: 0, 30 * time.Minute: 1} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := clusterWithLease(t)
			end := time.Now().Add(wait)
			ns := c.tracker.nodes.GetOrAdd(1)
			ns.Lock()
			ns.Leases.Withhold(regionA, time.Now(), end, false, 0)
			ns.Unlock()
			if got := c.tracker.BlockingLeases(end.Add(-time.Second)); len(got) != want {
				t.Errorf("a second before the end of a wait of %s, the list is %v", wait, got)
			}
			if got := c.tracker.BlockingLeases(end); len(got) != 0 {
				t.Errorf("after a wait of %s, the list is %v", wait, got)
			}
		})
	}
}

// Rule 17: from WithholdLease until ResumeRegionLease, a region gets no lease.
func TestWithhold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		time.Sleep(time.Second)
		wantLease(t, mustBeat(t, s, leaseBeat(1, leaderStats()...)))
		granted := time.Now()
		time.Sleep(time.Second)
		var end time.Time
		c.barrier = func(ctx context.Context) (state.View, error) {
			end = c.tracker.WithholdLease(1, regionB)
			return c.Node.Barrier(ctx)
		}
		wantLease(t, mustBeat(t, s, leaseBeat(2, leaderStats()...)), 2)
		if !end.Equal(granted.Add(held)) {
			t.Errorf("the last grant ends in %s", time.Until(end))
		}
		c.barrier = nil
		// Each WithholdLease needs its own ResumeRegionLease.
		c.tracker.WithholdLease(1, regionB)
		c.tracker.ResumeRegionLease(1, regionB)
		wantLease(t, mustBeat(t, s, leaseBeat(3, leaderStats()...)), 2)
		c.tracker.ResumeRegionLease(1, regionB)
		wantLease(t, mustBeat(t, s, leaseBeat(4, leaderStats()...)))
	})
}

// agreeWithAbsence compares as agreeByState does, and finds regionB absent if it is not in the
// report.
func agreeWithAbsence(v state.View, reporter Reporter, id metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
	a, err := agreeByState(v, reporter, id, report)
	if len(report) == 1 {
		a.Absent = []Absence{{Region: regionB, Replica: 2}}
	}
	return a, err
}

// A region that a restarted node has not opened waits only for the leases of the earlier process.
func TestAbsentRegionWaitsForEarlierLeasesOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		c.rules.agree = agreeWithAbsence
		wantLease(t, mustBeat(t, s, leaseBeat(1, leaderStats()...)))
		last := time.Now().Add(held)
		s.Close()
		s = c.session(t)
		beat := func(sequence uint64, stats ...*metasrvpb.RegionStat) {
			t.Helper()
			time.Sleep(time.Second)
			req := leaseBeat(sequence, stats...)
			req.Node.RegistrationNonce = 2
			wantLease(t, mustBeat(t, s, req))
		}
		withheld := func(region metasrv.RegionID) time.Time {
			defer c.tracker.ResumeRegionLease(1, region)
			return c.tracker.WithholdLease(1, region)
		}
		for i := range uint64(3) {
			beat(i+1, leaderStats()[0])
			if end := withheld(regionB); !end.Equal(last) {
				t.Errorf("after %d heartbeats without the region, it waits %s after the last lease for it", i+1, end.Sub(last))
			}
			if end, want := withheld(regionA), time.Now().Add(held); !end.Equal(want) {
				t.Errorf("the region that the node leads is withheld until %s, want %s", end, want)
			}
		}
		beat(4, leaderStats()...)
		if end, want := withheld(regionB), time.Now().Add(held); !end.Equal(want) {
			t.Errorf("the region is led again, and withheld until %s, want %s", end, want)
		}
	})
}

// Rule 17: if a lease is granted during a WithholdLease, there are two possible results. Either
// the lease leaves the region out, or WithholdLease returns the end of the lease.
func TestGrantAndWithholdAreOrdered(t *testing.T) {
	c, s := clusterWithLease(t)
	mustBeat(t, s, leaseBeat(1, leaderStats()...))
	for i := range uint64(200) {
		told := make(chan time.Time, 1)
		c.rules.agree = func(v state.View, reporter Reporter, id metasrv.TableID, r []RegionReport) (ComparisonResult, error) {
			go func() { told <- c.tracker.WithholdLease(1, regionB) }()
			time.Sleep(50 * time.Microsecond) // until WithholdLease waits for the mutex
			return agreeByState(v, reporter, id, r)
		}
		c.set(t, elect(regionA, 1, 1, 1)) // marks the table
		sent := time.Now()
		resp := mustBeat(t, s, leaseBeat(i+2, leaderStats()...))
		end := <-told
		if covered := len(resp.GetUngranted()) == 0; covered && end.Before(sent.Add(held)) {
			t.Fatal("a grant covers a region whose taker was told of an earlier end")
		}
		c.rules.agree = agreeByState
		c.tracker.ResumeRegionLease(1, regionB)
		mustBeat(t, s, &metasrvpb.HeartbeatRequest{Digest: new(digest.Of(leaderStats()))})
	}
}

// Rule 17: after ResumeRegionLease, the outcome also counts for heartbeats whose barrier began
// before it was committed.
func TestReleaseHasTheOutcomeCompared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		wantLease(t, mustBeat(t, s, leaseBeat(1, leaderStats()...)))
		c.barrier = func(ctx context.Context) (state.View, error) {
			before, err := c.Node.Barrier(ctx)
			c.tracker.WithholdLease(1, regionB)
			c.set(t, elect(regionB, 99, 2, 2))
			c.tracker.ResumeRegionLease(1, regionB)
			return before, err
		}
		wantLease(t, mustBeat(t, s, leaseBeat(2, leaderStats()...)), 2)
	})
}

// Rule 5: a new metasrv leader doesn't know the leases that its predecessor granted.
func TestNewLeaderWaitsOneLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		wantLease(t, mustBeat(t, s, leaseBeat(1, leaderStats()...)))
		time.Sleep(10 * time.Second)
		c.lead(t, 2)
		takeover := time.Now()
		time.Sleep(time.Second)
		for name, end := range map[string]time.Time{
			"LeaseEnd": c.tracker.LeaseEnd(1), "Withhold": c.tracker.WithholdLease(1, regionA), "LeaseEnd of a node withheld": c.tracker.LeaseEnd(1),
		} {
			if !end.Equal(takeover.Add(held)) {
				t.Errorf("%s: the leases of the term before end %s after the takeover, want %s", name, end.Sub(takeover), held)
			}
		}
	})
}

// Rule 5: new leases have the length that is set. If a node falls silent, metasrv waits until its
// last lease has ended.
func TestLeaseIsChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		time.Sleep(4 * time.Second)
		wantLease(t, mustBeat(t, s, leaseBeat(1, leaderStats()...)))
		long := time.Now().Add(held)
		c.tracker.SetLease(time.Second, 3*time.Second)
		time.Sleep(time.Second)
		again := &metasrvpb.HeartbeatRequest{Sequence: 2, Digest: new(digest.Of(leaderStats()))}
		if resp := mustBeat(t, s, again); resp.GetLeaseMs() != 1000 {
			t.Errorf("granted %d ms", resp.GetLeaseMs())
		}
		if got := c.tracker.LeaseEnd(1); !got.Equal(long) {
			t.Errorf("the long lease ends %s later than it did", got.Sub(long))
		}
		for _, longest := range []time.Duration{3 * time.Second, 0} {
			c.tracker.SetLease(time.Second, longest)
			if at := long; c.tracker.HasFailed(1, at.Add(-time.Millisecond)) || !c.tracker.HasFailed(1, at) {
				t.Error("a silent node has not failed after the last lease that it was granted")
			}
		}
		if d := c.tracker.Config().NearFailureTimeout(); d != 50*time.Millisecond {
			t.Errorf("a node is doubtful after %s", d)
		}
	})
}

// Rule 5: a deposed metasrv leader may apply its successor's settings before it responds. So the
// length of a lease must be read before the barrier, because the successor knows that length.
func TestLengthOfLeaseIsFromBeforeTheBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		c.barrier = func(ctx context.Context) (state.View, error) {
			view, err := c.Node.Barrier(ctx)
			c.tracker.SetLease(time.Hour, 0)
			return view, err
		}
		wantLease(t, mustBeat(t, s, leaseBeat(1, leaderStats()...)))
		if left := time.Until(c.tracker.LeaseEnd(1)); left > held {
			t.Errorf("a lease is recorded that ends in %s", left)
		}
	})
}

// Rule 5: a new metasrv leader waits for the longest lease that its predecessors may have granted,
// whatever is set later.
func TestNewLeaderWaitsForTheLongestLease(t *testing.T) {
	cfg := DefaultConfig()
	cfg.Lease, cfg.Interval, cfg.Longest = time.Second, 100*time.Millisecond, 3*time.Second
	tracker, err := NewTracker(cfg, 2, start)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if end := tracker.LeaseEnd(2); !end.Equal(start.Add(held)) {
			t.Errorf("the leases of the terms before end %s after the takeover, want %s", end.Sub(start), held)
		}
		if end := tracker.WithholdLease(1, regionA); !end.Equal(start.Add(held)) {
			t.Errorf("the leases of the terms before end %s after the takeover, want %s", end.Sub(start), held)
		}
		tracker.SetLease(time.Second, 0)
	}
}

func TestDemotingIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		c.set(t, &storagepb.RegionChange{
			RegionId: uint64(regionB), LeaderEpoch: 1, ConfVersion: 2, Change: &storagepb.RegionChange_BeginDemotion{BeginDemotion: &storagepb.BeginDemotion{}},
		})
		resp := mustBeat(t, s, leaseBeat(1, leaderStats()...))
		wantLease(t, resp, 2)
		demoted := leaderStats()
		demoted[1].Demoted = true
		wantLease(t, mustBeat(t, s, leaseBeat(2, demoted...)))
		if len(resp.GetPayload()) != 1 {
			t.Errorf("%d instructions", len(resp.GetPayload()))
		}
	})
}

// A process that has agreed with the state once knows the replicas that it asked for. Its successor
// doesn't.
func TestOutdatedConfiguration(t *testing.T) { synctest.Test(t, testOutdatedConfiguration) }

func testOutdatedConfiguration(t *testing.T) {
	c, s := clusterWithLease(t)
	wantLease(t, mustBeat(t, s, leaseBeat(1, leaderStats()...)))
	c.set(t, elect(regionB, 2, 1, 2))
	wantLease(t, mustBeat(t, s, leaseBeat(2, leaderStats()...)))
	idle := leaderStats()
	idle[1].Role = metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
	wantLease(t, mustBeat(t, s, leaseBeat(3, idle...)))
	wantLease(t, mustBeat(t, s, leaseBeat(4, leaderStats()...)), 2)

	known := leaderStats()
	known[1].ConfVersion = 2
	wantLease(t, mustBeat(t, s, leaseBeat(5, known...)))
	restarted := leaseBeat(1, leaderStats()...)
	restarted.Node.RegistrationNonce = 2
	wantLease(t, mustBeat(t, c.session(t), restarted), 2)
}

// Rule 23: a process that was replaced gets no lease, even if only the state knows of the new
// process.
func TestReplacedProcessGetsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		wantLease(t, mustBeat(t, s, leaseBeat(1, leaderStats()...)))
		c.barrier = func(ctx context.Context) (state.View, error) {
			if _, err := registerCommand(t, c.Node, &storagepb.RegisterNode{Peer: peer(1), Info: info(2)}); err != nil {
				t.Fatal(err)
			}
			return c.Node.Barrier(ctx)
		}
		if resp, err := s.HandleBeat(t.Context(), leaseBeat(2, leaderStats()...)); !errors.Is(err, metasrv.ErrStaleIncarnation) {
			t.Errorf("got %v, %v", resp, err)
		}
	})
}

// The node learns of a change in the state before its next heartbeat. The pushed lease counts from
// the same request.
func TestPush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		created := append(leaderStats(), regionStats(9)[8])
		resp := mustBeat(t, s, leaseBeat(1, created...))
		wantLease(t, resp, 9)
		end := c.tracker.LeaseEnd(1)
		ctx, cancel := context.WithCancel(t.Context())
		ran := make(chan error, 1)
		go func() { ran <- c.dispatcher.Run(ctx) }()
		synctest.Wait()
		for len(s.Wake()) > 0 {
			<-s.Wake()
		}
		time.Sleep(time.Second)
		c.set(t, elect(regionAt(1025, 0), 9, 1, 1))
		<-s.Wake()
		pushed, err := s.Push(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		wantLease(t, pushed)
		if pushed.GetSequence() != 1 || pushed.GetDigest() != digest.Of(created) || !c.tracker.LeaseEnd(1).Equal(end) {
			t.Errorf("pushed %v, lease ends %s later than before", pushed, c.tracker.LeaseEnd(1).Sub(end))
		}
		if again, err := s.Push(t.Context()); again != nil || err != nil {
			t.Errorf("pushed again: %v, %v", again, err)
		}
		c.set(t, elect(regionA, 99, 2, 2))
		<-s.Wake()
		pushed, err = s.Push(t.Context())
		if err != nil || len(pushed.GetPayload()) != 1 {
			t.Errorf("pushed %v, %v, want an instruction", pushed, err)
		}
		wantLease(t, pushed, 1)
		cancel()
		if err := <-ran; err != nil {
			t.Error(err)
		}
	})
}

func TestInSyncChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		req := leaseBeat(1, leaderStats()...)
		req.InSyncChanges = []*metasrvpb.InSyncChange{{RegionId: uint64(regionB), ReplicaId: 2, LeaderEpoch: 1, ConfVersion: 1, InSyncReplicaIds: []uint64{2, 3}}}
		resp := mustBeat(t, s, req)
		want := &metasrvpb.InSyncResult{RegionId: uint64(regionB), ReplicaId: 2, LeaderEpoch: 1, ConfVersion: 2, InSyncReplicaIds: []uint64{2, 3}}
		want.Change = req.InSyncChanges[0]
		if len(resp.InSyncResults) != 1 || !proto.Equal(resp.InSyncResults[0], want) {
			t.Errorf("got %v, want %v", resp.InSyncResults, want)
		}
		last := c.proposed[len(c.proposed)-1]
		if asked := c.regions.asked; len(asked) != 1 || asked[0].GetSetInSync().GetIncarnation() != 1 || last.PlannedTerm != 1 {
			t.Errorf("asked for %v in term %d", asked, last.PlannedTerm)
		}
		c.SetTerm(3)
		again := leaseBeat(2, leaderStats()...)
		again.InSyncChanges = req.InSyncChanges
		if _, err := s.HandleBeat(t.Context(), again); !errors.Is(err, metasrv.ErrStaleTerm) {
			t.Errorf("in another term: %v", err)
		}
	})
}

// The response to a node with many replicas is small if nothing has changed.
func TestUnchangedResponseIsSmall(t *testing.T) {
	const limit = 100
	c := newCluster(t)
	s := c.session(t)
	stats := regionStats(10_000)
	wantLease(t, mustBeat(t, s, leaseBeat(1, stats...)))
	c.rules.compared = nil
	resp := mustBeat(t, s, &metasrvpb.HeartbeatRequest{Sequence: 2, Digest: new(digest.Of(stats))})
	wantLease(t, resp)
	if size := proto.Size(resp); size > limit || len(c.rules.compared) > 0 {
		t.Errorf("a response of %d bytes, at most %d are meant; %d tables were compared", size, limit, len(c.rules.compared))
	}
}

func TestInSyncChangesFitIntoOneCommand(t *testing.T) {
	c, s := clusterWithLease(t)
	req := leaseBeat(1, leaderStats()...)
	change := &metasrvpb.InSyncChange{RegionId: uint64(regionB), ReplicaId: 2, LeaderEpoch: 1, ConfVersion: 1, InSyncReplicaIds: []uint64{2}}
	req.InSyncChanges = slices.Repeat([]*metasrvpb.InSyncChange{change}, 1500)
	if resp := mustBeat(t, s, req); len(resp.InSyncResults) != 1000 || len(c.regions.asked) != 1000 {
		t.Errorf("%d results for %d proposed changes", len(resp.InSyncResults), len(c.regions.asked))
	}
}

// A restore may compare the logs of a node with lease-free writes only if the node has reported
// them after it took a lease.
func TestLeaseFreeLogsAreFinalAfterALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		time.Sleep(time.Minute)
		for i, final := range []bool{false, false, true} {
			req := leaseBeat(uint64(i+1), leaderStats()...)
			if req.LeaseFreeWrites, req.LeaseSequence = true, uint64(i); i == 1 {
				req.FullReport, req.RegionStats, req.NodeStat = false, nil, nil
			}
			mustBeat(t, s, req)
			if got, _ := c.tracker.Inventory(1, time.Now()); got.Final != final {
				t.Errorf("report %d is final: %t", i+1, got.Final)
			}
		}
	})
}
