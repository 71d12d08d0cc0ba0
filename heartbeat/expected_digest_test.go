package heartbeat

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/digest"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

var otherTableRegion = regionAt(1025, 0)

// twoTableStats returns reports about regions of two tables. Replicas 1, 2 and 3 lead them in epoch
// 1.
func twoTableStats() []*metasrvpb.RegionStat {
	third := proto.CloneOf(leaderStats()[0])
	third.RegionId, third.ReplicaId = uint64(otherTableRegion), 3
	return append(leaderStats(), third)
}

// clusterAfterLeaderChange returns a cluster with a new metasrv leader. Node 1 was registered
// before, and leads the regions of tables.
func clusterAfterLeaderChange(t *testing.T) (*cluster, *Session) {
	c := newCluster(t)
	c.rules.agree, c.rules.exact = agreeByState, true
	c.set(t, elect(regionA, 1, 1, 1), elect(regionB, 2, 1, 1), elect(otherTableRegion, 3, 1, 1))
	mustBeat(t, c.session(t), leaseBeat(1, twoTableStats()...))
	c.lead(t, 2)
	c.rules.compared = nil
	return c, c.session(t)
}

// digestOnlyBeat returns a heartbeat with only the digest of the node's replicas.
func digestOnlyBeat(sequence uint64, stats ...*metasrvpb.RegionStat) *metasrvpb.HeartbeatRequest {
	req := leaseBeat(sequence, stats...)
	req.FullReport, req.RegionStats = false, nil
	return req
}

func wantCompared(t *testing.T, c *cluster, want ...metasrv.TableID) {
	t.Helper()
	if len(c.rules.compared) != len(want) {
		t.Fatalf("compared tables %v, want %v", c.rules.compared, want)
	}
	for i, table := range want {
		if c.rules.compared[i] != table {
			t.Fatalf("compared tables %v, want %v", c.rules.compared, want)
		}
	}
}

func wantAsked(t *testing.T, resp *metasrvpb.HeartbeatResponse) {
	t.Helper()
	if resp.GetLeaseMs() != 0 || !resp.GetFullReportWanted() || resp.GetDigest() != 0 {
		t.Fatalf("got %v, want to be asked for a full report, and no lease", resp)
	}
}

// A new metasrv leader grants a lease to a node with the expected digest, before it has the list of
// replicas.
func TestDigestIsEnough(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterAfterLeaderChange(t)
		resp := mustBeat(t, s, digestOnlyBeat(1, twoTableStats()...))
		wantLease(t, resp)
		if resp.GetDigest() != digest.Of(twoTableStats()) || !resp.GetFullReportWanted() {
			t.Errorf("got %v", resp)
		}
		if end := c.tracker.LeaseEnd(1); time.Until(end) < held-time.Second {
			t.Errorf("the lease ends in %s", time.Until(end))
		}
		// The whole list agrees with the expectation, and is known from then on.
		wantLease(t, mustBeat(t, s, leaseBeat(2, twoTableStats()...)))
		wantCompared(t, c)
		c.set(t, elect(regionA, 9, 2, 2))
		wantLease(t, mustBeat(t, s, digestOnlyBeat(3, twoTableStats()...)), 1)
		wantCompared(t, c, 1024)
		// The comparison of the whole list counts as agreement with this process.
		c.set(t, elect(regionA, 1, 1, 2))
		wantLease(t, mustBeat(t, s, digestOnlyBeat(4, twoTableStats()...)))
	})
}

// HasReplica is based on the digest until the table changes, and then on the list. It is false for
// the replicas of an earlier process.
func TestHas(t *testing.T) { synctest.Test(t, testHas) }

func testHas(t *testing.T) {
	c, s := clusterAfterLeaderChange(t)
	want := func(of string, region metasrv.RegionID, replica metasrv.ReplicaID, has bool) {
		t.Helper()
		if got := c.tracker.HasReplica(1, region, replica); got != has {
			t.Errorf("%s: has replica %d: %t", of, replica, got)
		}
	}
	want("nothing", regionA, 1, false)
	mustBeat(t, s, digestOnlyBeat(1, twoTableStats()...))
	want("the digest", regionA, 1, true)
	c.set(t, elect(otherTableRegion, 4, 2, 2))
	mustCatchUp(t, c)
	want("the digest, and another table has changed", regionA, 1, true)
	want("the digest, and the table has changed", otherTableRegion, 3, false)
	mustBeat(t, s, leaseBeat(2, leaderStats()[0]))
	want("the list", regionA, 1, true)
	want("the list without it", regionB, 2, false)
	mustBeat(t, s, leaseBeat(3))
	want("an empty list", regionA, 1, false)
	mustBeat(t, s, leaseBeat(4, leaderStats()...))
	next := leaseBeat(1)
	next.Node.RegistrationNonce, next.Digest, next.FullReport = 2, nil, false
	mustBeat(t, c.session(t), next)
	want("another process", regionA, 1, false)
	want("the GreptimeDB protocol", regionA, 0, false)
}

// The time for which a process lacks a replica counts from its own first heartbeat, whatever the
// previous process lacked.
func TestAbsenceIsTimedPerProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.rules.agree = func(_ state.View, _ Reporter, _ metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
			a := leadingAll(report)
			if len(report) == 1 {
				a.Absent = []Absence{{Region: regionB, Replica: 2}}
			}
			return a, nil
		}
		beats := func(nonce uint64) {
			t.Helper()
			s := c.session(t)
			for i := range uint64(3) {
				req := leaseBeat(i+1, leaderStats()[0])
				req.Node.RegistrationNonce = nonce
				mustBeat(t, s, req)
				if found := c.tracker.MissingReplicas(); len(found) != 0 {
					t.Errorf("process %d, after %d beats: %v", nonce, i+1, found)
				}
				time.Sleep(time.Second)
			}
			s.Close()
		}
		beats(1)
		time.Sleep(10 * time.Second)
		beats(2)
		s := c.session(t)
		req := leaseBeat(1, leaderStats()[0])
		req.Node.RegistrationNonce = 2
		mustBeat(t, s, req)
		if found := c.tracker.MissingReplicas(); len(found) != 1 || found[0].Replica != 2 {
			t.Errorf("after a lease: %v", found)
		}
	})
}

func TestDigestIsNotEnough(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *cluster, []*metasrvpb.RegionStat){
		"another epoch": func(_ *testing.T, _ *cluster, stats []*metasrvpb.RegionStat) { stats[0].LeaderEpoch = 2 },
		"demoted":       func(_ *testing.T, _ *cluster, stats []*metasrvpb.RegionStat) { stats[0].Demoted = true },
		"elected since": func(t *testing.T, c *cluster, _ []*metasrvpb.RegionStat) {
			mustCatchUp(t, c)
			c.set(t, elect(regionA, 9, 2, 2))
		},
		"withheld": func(_ *testing.T, c *cluster, _ []*metasrvpb.RegionStat) { c.tracker.WithholdLease(1, regionA) },
		"released": func(t *testing.T, c *cluster, _ []*metasrvpb.RegionStat) {
			mustCatchUp(t, c)
			c.tracker.WithholdLease(1, regionA)
			c.tracker.ResumeRegionLease(1, regionA)
		},
		"restarted since the stored watermarks": func(t *testing.T, c *cluster, _ []*metasrvpb.RegionStat) {
			record := &storagepb.WatermarksRecord{NodeId: 1, Replicas: []*storagepb.Watermark{{ReplicaId: 1, LeaderEpoch: 1, LogEpoch: 1, LogSequence: 9}}}
			c.storeWatermarks(t, &storagepb.StoreWatermarks{Nodes: []*storagepb.WatermarksRecord{record}})
		},
		"inexact": func(_ *testing.T, c *cluster, _ []*metasrvpb.RegionStat) { c.rules.exact = false },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, s := clusterAfterLeaderChange(t)
				stats := twoTableStats()
				change(t, c, stats)
				wantAsked(t, mustBeat(t, s, digestOnlyBeat(1, stats...)))
			})
		})
	}
}

// mustCatchUp starts the dispatcher.
func mustCatchUp(t *testing.T, c *cluster) {
	t.Helper()
	if err := c.dispatcher.catchUp(t.Context(), c.View()); err != nil {
		t.Fatal(err)
	}
}

// If tables have changed since the beginning of the term, only these are compared.
func TestExpectationSkipsChangedTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterAfterLeaderChange(t)
		mustCatchUp(t, c)
		c.set(t, elect(regionA, 1, 2, 2))
		stats := twoTableStats()
		stats[0].LeaderEpoch, stats[0].ConfVersion = 2, 2
		wantLease(t, mustBeat(t, s, leaseBeat(1, stats...)))
		wantCompared(t, c, 1024)

		c, s = clusterAfterLeaderChange(t)
		mustCatchUp(t, c)
		c.set(t, elect(regionA, 9, 2, 2))
		wantLease(t, mustBeat(t, s, leaseBeat(1, twoTableStats()...)), 1)
		wantCompared(t, c, 1024)
	})
}

// A replica whose report differs from the state is found among others that agree.
func TestExpectationFindsTheDifference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterAfterLeaderChange(t)
		stats := twoTableStats()
		stats[2].LeaderEpoch = 7
		resp := mustBeat(t, s, leaseBeat(1, stats...))
		wantLease(t, resp, 3)
		if len(c.rules.compared) != 2 || len(resp.GetPayload()) != 1 {
			t.Errorf("compared tables %v, got %v", c.rules.compared, resp)
		}
	})
}

// A change concerns a node that has not been asked for its list yet.
func TestPushAsksForTheList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterAfterLeaderChange(t)
		c.tracker.reconciler.FullReports.Allow(time.Now(), 10*nodes.FullReportRate)
		if resp := mustBeat(t, s, digestOnlyBeat(1, twoTableStats()...)); resp.GetLeaseMs() == 0 || resp.GetFullReportWanted() {
			t.Fatalf("got %v, want a lease, and not to be asked yet", resp)
		}
		if resp, err := s.Push(t.Context()); resp != nil || err != nil {
			t.Fatalf("pushed %v, %v", resp, err)
		}
		c.set(t, elect(regionA, 9, 2, 2))
		mustCatchUp(t, c)
		resp, err := s.Push(t.Context())
		if err != nil || !resp.GetFullReportWanted() || resp.GetLeaseMs() != 0 {
			t.Fatalf("pushed %v, %v", resp, err)
		}
	})
}

// Replicas on other storage than the node has now are lost, whatever the node reports.
func TestLostReplicasAreNotExpected(t *testing.T) { synctest.Test(t, testLostReplicasAreNotExpected) }

func testLostReplicasAreNotExpected(t *testing.T) {
	disks := []string{"disk", "other disk"} // by generation
	for placed := range disks {
		c, _ := clusterAfterLeaderChange(t)
		c.rules.generation = uint64(placed)
		for i, disk := range []int{1, 0, 1} {
			nonce := uint64(i + 2)
			req := leaseBeat(1, twoTableStats()...)
			req.Node.StorageUuid, req.Node.RegistrationNonce = disks[disk], nonce
			s := c.session(t)
			mustBeat(t, s, req)
			s.Close()
			c.lead(t, uint64(i+3))
			again := digestOnlyBeat(1, twoTableStats()...)
			again.Node.StorageUuid, again.Node.RegistrationNonce = disks[disk], nonce
			s = c.session(t)
			if resp := mustBeat(t, s, again); disk == placed {
				wantLease(t, resp)
			} else {
				wantAsked(t, resp)
			}
			s.Close()
		}
	}
}
