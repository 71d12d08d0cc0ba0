package client

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// grantLeases makes f grant leases for the replicas that were reported to it.
func grantLeases(f *fakeLeader, without ...*metasrvpb.ReplicaRef) {
	f.editResponse = func(request *metasrvpb.HeartbeatRequest, response *metasrvpb.HeartbeatResponse) {
		response.Digest = request.Digest
		response.LeaseMs = uint64(lease.Milliseconds())
		response.Ungranted = without
	}
}

// beatAsKeeper runs the task of a node that leads the regions 1 and 2.
func beatAsKeeper(t *testing.T, addr string, change func(*HeartbeatConfig)) *RegionKeeper {
	t.Helper()
	began := time.Now()
	keeper := NewRegionKeeperWithClock(func() time.Duration { return time.Hour + time.Since(began) })
	keeper.Lead(1, 10, 1)
	keeper.Lead(2, 20, 1)
	beatFrom(t, dial(t, nil, addr), func(cfg *HeartbeatConfig) {
		cfg.Keeper = keeper
		cfg.NodeInfo = &metasrvpb.NodeInfo{StorageUuid: "disk"}
		cfg.Collect = func(context.Context) (HeartbeatReport, error) {
			return HeartbeatReport{RegionStats: []*metasrvpb.RegionStat{leads(1, 1), leads(2, 1)}}, nil
		}
		if change != nil {
			change(cfg)
		}
	})
	return keeper
}

func TestTaskKeepsLeases(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		grantLeases(f, &metasrvpb.ReplicaRef{RegionId: 2, ReplicaId: 20})
		keeper := beatAsKeeper(t, m.addr, nil)
		eventually(t, "a lease", func() bool { _, err := keeper.BeginWrite(1); return err == nil })
		if _, err := keeper.BeginWrite(2); !errors.Is(err, metasrv.ErrNoLease) {
			t.Errorf("a write to a region that the grant leaves out: %v", err)
		}
		if info := f.await(t, 1)[0].GetNode(); !info.GetKeepsLeases() {
			t.Errorf("registered as %v", info)
		}
	})
}

// Each request names the lease that the node holds, if the lease was granted on the same stream.
func TestTaskSaysWhichLeaseItHolds(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		beatAsKeeper(t, m.addr, nil)
		f.await(t, 3)
		f.set(func() { grantLeases(f) })
		last := func() *metasrvpb.HeartbeatRequest { beats := f.all(); return beats[len(beats)-1] }
		eventually(t, "a lease that was taken", func() bool { return last().GetLeaseSequence() > 0 })
		f.set(func() { f.editResponse, f.end = nil, notLeader("") })
		count := len(f.all())
		streams := func() (n int) { f.set(func() { n = f.streams }); return n }
		before := streams()
		eventually(t, "another stream", func() bool { return streams() > before })
		f.set(func() { f.end = nil })
		for i, b := range f.await(t, count+3) {
			switch groupReport := b.GetLeaseSequence(); {
			case (i < 3 || i >= count) && groupReport != 0:
				t.Errorf("beat %d says that it holds a lease for request %d, and was granted none on its stream", i, groupReport)
			case groupReport >= b.GetSequence():
				t.Errorf("request %d holds a lease for request %d", b.GetSequence(), groupReport)
			}
		}
	})
}

// Rule 18 of docs/correctness.md: a lease counts only if metasrv has checked what the node
// reported.
func TestTaskRefusesLeases(t *testing.T) {
	for name, spoil := range map[string]func(*metasrvpb.HeartbeatResponse){
		"of another digest":        func(r *metasrvpb.HeartbeatResponse) { r.Digest = proto.Uint64(r.GetDigest() + 1) },
		"without a digest":         func(r *metasrvpb.HeartbeatResponse) { r.Digest = nil },
		"for no request":           func(r *metasrvpb.HeartbeatResponse) { r.Sequence = 0 },
		"for a request to come":    func(r *metasrvpb.HeartbeatResponse) { r.Sequence += 100 },
		"of no length, as refused": func(r *metasrvpb.HeartbeatResponse) { r.LeaseMs = 0 },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				m, f := leaderMember(t)
				grantLeases(f)
				editResponse := f.editResponse
				f.editResponse = func(request *metasrvpb.HeartbeatRequest, response *metasrvpb.HeartbeatResponse) {
					editResponse(request, response)
					spoil(response)
				}
				keeper := beatAsKeeper(t, m.addr, nil)
				f.await(t, 5)
				_, err := keeper.BeginWrite(1)
				wantIs(t, err, metasrv.ErrNoLease)
			})
		})
	}
}

// A demotion ends writes before the node executes the instruction.
func TestTaskDemotesAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		grantLeases(f)
		keeper := beatAsKeeper(t, m.addr, func(cfg *HeartbeatConfig) {
			cfg.OnInstruction = func(ctx context.Context, _ *metasrvpb.Instruction) error {
				<-ctx.Done()
				return ctx.Err()
			}
		})
		eventually(t, "a lease", func() bool { _, err := keeper.BeginWrite(1); return err == nil })
		demotion, err := proto.Marshal(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DemoteRegion{DemoteRegion: &metasrvpb.DemoteRegion{
			ReplicaId: 10, Config: &metasrvpb.RegionConfig{RegionId: 1, LeaderEpoch: 1},
		}}})
		if err != nil {
			t.Fatal(err)
		}
		f.set(func() { f.payload = [][]byte{dropRegion(t, 1), demotion} })
		eventually(t, "the end of the leadership", func() bool { _, err := keeper.BeginWrite(1); return errors.Is(err, metasrv.ErrNotRegionLeader) })
		if _, err := keeper.BeginWrite(2); err != nil {
			t.Errorf("the other region: %v", err)
		}
	})
}

// A change of an in-sync set is requested until it has a result, even on other streams.
func TestTaskChangesInSync(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		outcomes := make(chan *metasrvpb.InSyncResult, 10)
		task, _ := beatFrom(t, dial(t, nil, m.addr), func(cfg *HeartbeatConfig) {
			cfg.OnInSyncResult = func(r *metasrvpb.InSyncResult) { outcomes <- r }
		})
		f.await(t, 1)
		task.ChangeInSync(&metasrvpb.InSyncChange{RegionId: 1, ReplicaId: 10, LeaderEpoch: 1, ConfVersion: 4})
		asked := func() (n int) {
			for _, b := range f.all() {
				n += len(b.GetInSyncChanges())
			}
			return n
		}
		eventually(t, "asked again without an outcome", func() bool { return asked() >= 2 })
		f.set(func() { f.end = notLeader("") })
		eventually(t, "a refused stream", func() bool { f.mu.Lock(); defer f.mu.Unlock(); return f.streams > 1 })
		before := asked()
		f.set(func() {
			f.end = nil
			f.editResponse = func(request *metasrvpb.HeartbeatRequest, response *metasrvpb.HeartbeatResponse) {
				for _, c := range request.GetInSyncChanges() {
					response.InSyncResults = append(response.InSyncResults, &metasrvpb.InSyncResult{RegionId: c.GetRegionId(), ReplicaId: c.GetReplicaId(), ConfVersion: 5})
				}
			}
		})
		if r := <-outcomes; r.GetConfVersion() != 5 || r.GetChange().GetConfVersion() != 4 {
			t.Errorf("outcome is %v", r)
		}
		f.await(t, len(f.all())+3)
		if asked() != before+1 || len(outcomes) != 0 {
			t.Errorf("asked %d times after the stream broke, %d more outcomes", asked()-before, len(outcomes))
		}
	})
}
