package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A failover promotes the replicas of many tables. All workers stay busy until the last promotion,
// whatever the ids of the regions are. A slow instruction for another region does not change that.
func TestInstructionsKeepAllWorkersBusy(t *testing.T) {
	const count, workers, disk = 200, 16, 10 * time.Millisecond
	for name, id := range map[string]func(i int) metasrv.RegionID{
		"one table":                func(i int) metasrv.RegionID { return metasrv.NewRegionID(1024, uint32(i)) },
		"a table for each region":  func(i int) metasrv.RegionID { return metasrv.NewRegionID(metasrv.TableID(1024+i), 0) },
		"every sixteenth table id": func(i int) metasrv.RegionID { return metasrv.NewRegionID(metasrv.TableID(1024+16*i), 0) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var executed sync.WaitGroup
				executed.Add(count)
				task := NewHeartbeatTask(dial(t, nil, "127.0.0.1:1"), HeartbeatConfig{
					Peer: &metasrvpb.Peer{Id: 1, Addr: "a:1"}, InstructionWorkers: workers + 1,
					OnInstruction: func(ctx context.Context, i *metasrvpb.Instruction) error {
						if i.GetAddLearner() != nil { // copies a region
							<-ctx.Done()
							return ctx.Err()
						}
						time.Sleep(disk)
						executed.Done()
						return nil
					},
				})
				w := newInstructionWorker(task)
				offer := func(i *metasrvpb.Instruction) {
					payload, err := proto.Marshal(i)
					if err != nil {
						t.Fatal(err)
					}
					w.enqueue(payload)
				}
				offer(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_AddLearner{
					AddLearner: &metasrvpb.AddLearner{Config: &metasrvpb.RegionConfig{RegionId: uint64(metasrv.NewRegionID(7, 0))}},
				}})
				for i := range count {
					offer(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_PromoteRegion{
						PromoteRegion: &metasrvpb.PromoteRegion{ReplicaId: 1, Config: &metasrvpb.RegionConfig{RegionId: uint64(id(i))}},
					}})
				}
				ctx, cancel := context.WithCancel(t.Context())
				var running sync.WaitGroup
				began := time.Now()
				for range task.workerCount() {
					running.Go(func() { w.run(ctx) })
				}
				executed.Wait()
				if took, want := time.Since(began), disk*((count+workers-1)/workers); took != want {
					t.Errorf("%s for %d instructions of %s by %d workers, want %s", took, count, disk, workers, want)
				}
				cancel()
				running.Wait()
			})
		})
	}
}

func dropRegion(t *testing.T, region uint64) []byte {
	t.Helper()
	b, err := proto.Marshal(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DropRegion{
		DropRegion: &metasrvpb.DropRegion{RegionId: region, ReplicaId: region + 100},
	}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestInstructionsRunOneAtATime(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		f.payload = [][]byte{dropRegion(t, 1), dropRegion(t, 2)}
		c := dial(t, nil, m.addr)
		var running, peak, queued atomic.Int32
		var mu sync.Mutex
		started := map[uint64]int{}
		release := make(chan struct{})
		beatFrom(t, c, func(cfg *HeartbeatConfig) {
			cfg.OnInstructionQueued = func(*metasrvpb.Instruction) { queued.Add(1) }
			cfg.OnInstruction = func(ctx context.Context, i *metasrvpb.Instruction) error {
				peak.Store(max(peak.Load(), running.Add(1)))
				defer running.Add(-1)
				mu.Lock()
				started[i.GetDropRegion().GetRegionId()]++
				mu.Unlock()
				select {
				case <-release:
				case <-ctx.Done():
				}
				return nil
			}
		})
		count := func(region uint64) int { mu.Lock(); defer mu.Unlock(); return started[region] }
		eventually(t, "the first instruction runs", func() bool { return count(1) == 1 })
		// Each of these responses repeats the instruction, and the stream goes on meanwhile.
		f.await(t, len(f.all())+5)
		if count(1) != 1 || count(2) != 0 || queued.Load() != 2 {
			t.Errorf("started %v and queued %d while the first one runs", started, queued.Load())
		}
		f.set(func() { f.payload = nil })
		f.await(t, len(f.all())+3)
		close(release)
		eventually(t, "the second instruction", func() bool { return count(2) == 1 })
		f.await(t, len(f.all())+3)
		if count(1) != 1 || count(2) != 1 || peak.Load() != 1 {
			t.Errorf("started %v, %d at a time", started, peak.Load())
		}
	})
}

func TestFailedInstructionIsReported(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		f.payload = [][]byte{dropRegion(t, 1), []byte("\xff")}
		c := dial(t, nil, m.addr)
		beatFrom(t, c, func(cfg *HeartbeatConfig) {
			cfg.OnInstruction = func(context.Context, *metasrvpb.Instruction) error { return errors.New("disk full") }
		})
		eventually(t, "a reply", func() bool {
			for _, b := range f.all() {
				for _, r := range b.GetInstructionReplies() {
					return r.GetRegionId() == 1 && r.GetReplicaId() == 101 && r.GetError() == "disk full"
				}
			}
			return false
		})
	})
}

// The node reports a finished instruction at once. An instruction that never has an effect must not
// cause a flood of heartbeats.
func TestInstructionsDoNotFloodTheLeader(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		f.interval = 400 * time.Millisecond
		f.payload = [][]byte{dropRegion(t, 1)}
		c := dial(t, nil, m.addr)
		began := time.Now()
		beatFrom(t, c, func(cfg *HeartbeatConfig) {
			cfg.Interval = f.interval
			cfg.OnInstruction = func(context.Context, *metasrvpb.Instruction) error { return nil }
		})
		f.await(t, 10)
		if took := time.Since(began); took < 8*f.interval/maxBeatsPerInterval || took > 5*f.interval {
			t.Errorf("10 beats in %s", took)
		}
	})
}

func TestInstructionsOfRegionsRunBesideEachOther(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		f.payload = [][]byte{dropRegion(t, 1), dropRegion(t, 2), dropRegion(t, 3)}
		var waiting = make(chan uint64, 10)
		beatFrom(t, dial(t, nil, m.addr), func(cfg *HeartbeatConfig) {
			cfg.InstructionWorkers = 2
			cfg.OnInstruction = func(ctx context.Context, i *metasrvpb.Instruction) error {
				waiting <- i.GetDropRegion().GetRegionId()
				<-ctx.Done()
				return nil
			}
		})
		if a, b := <-waiting, <-waiting; a%2 == b%2 {
			t.Errorf("instructions about regions %d and %d run", a, b)
		}
		f.await(t, len(f.all())+3)
		if len(waiting) > 0 {
			t.Error("a third instruction runs beside two")
		}
	})
}
