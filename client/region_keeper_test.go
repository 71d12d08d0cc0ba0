package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const lease = 3 * time.Second

// keeperAt is a keeper with a clock that the test sets.
type keeperAt struct {
	*RegionKeeper
	clock time.Duration
}

func newKeeperAt() *keeperAt {
	k := &keeperAt{RegionKeeper: NewRegionKeeper(), clock: time.Hour}
	k.now = func() time.Duration { return k.clock }
	return k
}

// leads returns the report of a region leader. The replica id is 10 times the region id.
func leads(region metasrv.RegionID, epoch uint64) *metasrvpb.RegionStat {
	return &metasrvpb.RegionStat{
		RegionId: uint64(region), ReplicaId: 10 * uint64(region), LeaderEpoch: epoch, Role: metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER,
	}
}

// leading returns a keeper that leads region 1 in epoch 1. Its lease has just begun.
func leading(t *testing.T) *keeperAt {
	t.Helper()
	k := newKeeperAt()
	k.Lead(1, 10, 1)
	k.applyLease(k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 1)}), lease, nil)
	if _, err := k.BeginWrite(1); err != nil {
		t.Fatal(err)
	}
	return k
}

func (k *keeperAt) want(t *testing.T, region metasrv.RegionID, want error) {
	t.Helper()
	w, err := k.BeginWrite(region)
	if want != nil {
		wantIs(t, err, want)
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := w.End(); err != nil {
		t.Fatal(err)
	}
}

func TestKeeperWithoutLease(t *testing.T) {
	k := newKeeperAt()
	k.want(t, 1, metasrv.ErrNotRegionLeader)
	k.Lead(1, 10, 1)
	k.want(t, 1, metasrv.ErrNoLease)
	k.Stop(1)
	k.want(t, 1, metasrv.ErrNotRegionLeader)
}

func TestKeeperLeaseEnds(t *testing.T) {
	k := leading(t)
	k.clock += lease - 1
	k.want(t, 1, nil)
	k.clock++
	k.want(t, 1, metasrv.ErrNoLease)
}

// Rule 16 of docs/correctness.md: the process is suspended between the check before a write and its
// acknowledgement.
func TestKeeperChecksBeforeTheAcknowledgement(t *testing.T) {
	k := leading(t)
	w, err := k.BeginWrite(1)
	if err != nil || w.Epoch() != 1 {
		t.Fatalf("epoch %d, %v", w.Epoch(), err)
	}
	k.clock += lease
	wantIs(t, w.End(), metasrv.ErrOutcomeUnknown)
}

// Rule 18 of docs/correctness.md: a lease counts from the moment when the request was sent, however
// late the response arrives.
func TestKeeperDelayedResponse(t *testing.T) {
	k := newKeeperAt()
	k.Lead(1, 10, 1)
	request := k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 1)})
	k.clock += lease - 1
	k.applyLease(request, lease, nil)
	k.want(t, 1, nil)
	k.clock++
	k.applyLease(request, lease, nil)
	k.want(t, 1, metasrv.ErrNoLease)

	// A late response to an earlier request does not shorten the lease.
	k = leading(t)
	early := k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 1)})
	k.clock += time.Second
	k.applyLease(k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 1)}), lease, nil)
	k.applyLease(early, lease, nil)
	k.clock += lease - 1
	k.want(t, 1, nil)
}

// A new lease replaces the previous one, even if the previous one would have lasted longer. This
// also holds for regions that the new lease does not cover. A lease for an earlier request is
// ignored.
func TestKeeperTakesAShorterLease(t *testing.T) {
	k := newKeeperAt()
	k.Lead(1, 10, 1)
	k.Lead(2, 20, 1)
	both := []*metasrvpb.RegionStat{leads(1, 1), leads(2, 1)}
	early := k.newLeaseRequest(both)
	k.applyLease(early, time.Hour, nil)
	k.clock += lease
	k.want(t, 1, nil)
	if !k.applyLease(k.newLeaseRequest(both), lease, []*metasrvpb.ReplicaRef{{RegionId: 1, ReplicaId: 10}}) {
		t.Error("the shorter lease is refused")
	}
	if k.applyLease(early, time.Hour, nil) {
		t.Error("the lease for an earlier request is taken")
	}
	for _, want := range []error{nil, metasrv.ErrNoLease} {
		k.clock += lease - 1
		k.want(t, 1, want)
		k.want(t, 2, want)
	}
}

// Rule 18 of docs/correctness.md: a lease covers only what the request reported.
func TestKeeperGrantCoversWhatWasReported(t *testing.T) {
	for name, request := range map[string]func(k *keeperAt) leaseRequest{
		"promoted after the request": func(k *keeperAt) leaseRequest {
			defer k.Lead(1, 10, 1)
			return k.newLeaseRequest(nil)
		},
		"reported before it was promoted": func(k *keeperAt) leaseRequest {
			defer k.Lead(1, 10, 1)
			return k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 1)})
		},
		"reported by a later request": func(k *keeperAt) leaseRequest {
			early := k.newLeaseRequest(nil)
			k.Lead(1, 10, 1)
			k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 1)})
			return early
		},
		"reported in another epoch": func(k *keeperAt) leaseRequest {
			k.Lead(1, 10, 2)
			return k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 1)})
		},
		"another replica reported": func(k *keeperAt) leaseRequest {
			k.Lead(1, 11, 1)
			return k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 1)})
		},
		"reported as demoted": func(k *keeperAt) leaseRequest {
			k.Lead(1, 10, 1)
			demoted := leads(1, 1)
			demoted.Demoted = true
			return k.newLeaseRequest([]*metasrvpb.RegionStat{demoted})
		},
		"no longer reported": func(k *keeperAt) leaseRequest {
			k.Lead(1, 10, 1)
			k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 1)})
			return k.newLeaseRequest(nil)
		},
		"stopped, and led again": func(k *keeperAt) leaseRequest {
			k.Lead(1, 10, 1)
			defer k.Lead(1, 10, 1)
			defer k.Stop(1)
			return k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 1)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			k := newKeeperAt()
			k.applyLease(request(k), lease, nil)
			k.want(t, 1, metasrv.ErrNoLease)
		})
	}
}

// AwaitFirstLease waits until the first lease of a leadership. It does not wait if that lease has
// ended.
func TestKeeperAwaitsTheFirstLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := leading(t)
		wantIs(t, k.AwaitFirstLease(t.Context(), 1, 1), nil)
		k.clock += lease
		wantIs(t, k.AwaitFirstLease(t.Context(), 1, 1), nil)

		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantIs(t, k.AwaitFirstLease(short, 1, 2), context.DeadlineExceeded)

		ended := make(chan error)
		go func() { ended <- k.AwaitFirstLease(t.Context(), 1, 2) }()
		synctest.Wait()
		k.Lead(1, 10, 3)
		k.applyLease(k.newLeaseRequest(nil), lease, nil)
		synctest.Wait()
		select {
		case err := <-ended:
			t.Fatalf("not waited for a lease: %v", err)
		default:
		}
		k.applyLease(k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 3)}), lease, nil)
		wantIs(t, <-ended, nil)
	})
}

func TestKeeperUngranted(t *testing.T) {
	k := newKeeperAt()
	k.Lead(1, 10, 1)
	k.Lead(2, 20, 1)
	both := []*metasrvpb.RegionStat{leads(1, 1), leads(2, 1)}
	request := k.newLeaseRequest(both)
	without := []*metasrvpb.ReplicaRef{{RegionId: 1, ReplicaId: 10}}
	k.applyLease(request, lease, without)
	k.want(t, 1, metasrv.ErrNoLease)
	k.want(t, 2, nil)
	// The same request gets another response.
	k.applyLease(request, lease, nil)
	k.want(t, 1, nil)
	// A lease that was granted before lasts until its own end.
	k.clock += time.Second
	k.applyLease(k.newLeaseRequest(both), lease, without)
	k.clock += 2 * time.Second
	k.want(t, 1, metasrv.ErrNoLease)
	k.want(t, 2, nil)
}

func TestKeeperEpochs(t *testing.T) {
	k := leading(t)
	w, err := k.BeginWrite(1)
	if err != nil {
		t.Fatal(err)
	}
	k.Lead(1, 10, 1)
	if err := w.End(); err != nil {
		t.Errorf("told once more that it leads: %v", err)
	}
	k.Lead(1, 10, 0)
	k.want(t, 1, nil)
	k.Lead(1, 10, 2)
	k.want(t, 1, metasrv.ErrNoLease)
	k.applyLease(k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 2)}), lease, nil)
	k.want(t, 1, nil)
	wantIs(t, w.End(), metasrv.ErrOutcomeUnknown)
}

func TestKeeperDemotion(t *testing.T) {
	demote := func(replica, epoch uint64) *metasrvpb.DemoteRegion {
		return &metasrvpb.DemoteRegion{ReplicaId: replica, Config: &metasrvpb.RegionConfig{RegionId: 1, LeaderEpoch: epoch}}
	}
	k := leading(t)
	k.demote(demote(11, 1))
	k.demote(demote(10, 0))
	k.want(t, 1, nil)
	w, err := k.BeginWrite(1)
	if err != nil {
		t.Fatal(err)
	}
	k.demote(demote(10, 1))
	wantIs(t, w.End(), metasrv.ErrOutcomeUnknown)
	k.want(t, 1, metasrv.ErrNotRegionLeader)
}

func BenchmarkKeeper(b *testing.B) {
	k := NewRegionKeeper()
	k.Lead(1, 10, 1)
	k.applyLease(k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 1)}), time.Hour, nil)
	b.ReportAllocs()
	for b.Loop() {
		w, err := k.BeginWrite(1)
		if err != nil || w.End() != nil {
			b.Fatal("no lease")
		}
	}
}

func TestKeeperCountsLapses(t *testing.T) {
	k := leading(t)
	list := []*metasrvpb.RegionStat{leads(1, 1), leads(2, 1)}
	k.Lead(2, 20, 1)
	k.wantStats(t, KeeperStats{Led: 2, Covered: 1})
	k.clock += lease - 1
	k.applyLease(k.newLeaseRequest(list), lease, nil)
	k.wantStats(t, KeeperStats{Led: 2, Covered: 2})
	k.clock += lease
	k.wantStats(t, KeeperStats{Led: 2, Lapsed: 2})
	k.applyLease(k.newLeaseRequest(list), lease, []*metasrvpb.ReplicaRef{{RegionId: 2, ReplicaId: 20}})
	k.wantStats(t, KeeperStats{Led: 2, Covered: 1, Lapsed: 1, Lapses: 1})
	k.Lead(2, 20, 2) // a new leadership has not had a lease
	k.wantStats(t, KeeperStats{Led: 2, Covered: 1, Lapses: 1})
}

func (k *keeperAt) wantStats(t *testing.T, want KeeperStats) {
	t.Helper()
	if got := k.Stats(); got != want {
		t.Errorf("stats are %+v, want %+v", got, want)
	}
}

// A node may list its replicas in a different order each time.
func TestKeeperFindsReplicasInAnyOrder(t *testing.T) {
	k := newKeeperAt()
	k.Lead(1, 10, 1)
	k.Lead(2, 20, 1)
	k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 1), leads(2, 1)})
	k.applyLease(k.newLeaseRequest([]*metasrvpb.RegionStat{leads(2, 1), leads(1, 1)}), lease, nil)
	k.want(t, 1, nil)
	k.want(t, 2, nil)
	k.Lead(1, 11, 2)
	k.applyLease(k.newLeaseRequest([]*metasrvpb.RegionStat{leads(2, 1), leads(1, 1)}), lease, nil)
	k.want(t, 1, metasrv.ErrNoLease) // the last request did not report this leadership
}
