package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestRepliesToOpenSharedRegions(t *testing.T) {
	open := &metasrvpb.OpenSharedRegions{Table: &metasrvpb.Table{Id: 1}}
	for id := range uint64(3) {
		open.Configs = append(open.Configs, &metasrvpb.RegionConfig{RegionId: 1<<32 + id, LeaderReplicaId: 10 + id})
	}
	payload, err := proto.Marshal(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_OpenSharedRegions{OpenSharedRegions: open}})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		err  error
		want map[[2]uint64]string
	}{
		{ReplicaErrors{11: errors.New("not UTF-8: \xff")}, map[[2]uint64]string{{1<<32 + 1, 11}: "not UTF-8: ?"}},
		{errors.New("all"), map[[2]uint64]string{{1 << 32, 10}: "all", {1<<32 + 1, 11}: "all", {1<<32 + 2, 12}: "all"}},
	} {
		simulate(t, func(t *testing.T) {
			m, f := leaderMember(t)
			f.set(func() { f.payload = [][]byte{payload} })
			beatFrom(t, dial(t, nil, m.addr), func(cfg *HeartbeatConfig) {
				cfg.OnInstruction = func(context.Context, *metasrvpb.Instruction) error { return c.err }
			})
			got := map[[2]uint64]string{}
			for _, beat := range f.await(t, 5) {
				for _, r := range beat.GetInstructionReplies() {
					got[[2]uint64{r.GetRegionId(), r.GetReplicaId()}] = r.GetError()
				}
			}
			if !maps.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

func (f *fakeLeader) askFor(tasks ...*metasrvpb.StoreTask) {
	f.set(func() {
		f.editResponse = func(_ *metasrvpb.HeartbeatRequest, response *metasrvpb.HeartbeatResponse) {
			response.StoreTasks = tasks
		}
	})
}

func (f *fakeLeader) storeResults() (results []*metasrvpb.StoreTaskResult) {
	for _, beat := range f.all() {
		results = append(results, beat.GetStoreTaskResults()...)
	}
	return results
}

func listTables(after uint64) *metasrvpb.StoreTask {
	return &metasrvpb.StoreTask{Task: &metasrvpb.StoreTask_ListTables_{ListTables: &metasrvpb.StoreTask_ListTables{AfterTableId: after}}}
}

func TestPurgeOutlivesItsStreamAndRunsOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		purge := &metasrvpb.StoreTask{Task: &metasrvpb.StoreTask_PurgeTable_{PurgeTable: &metasrvpb.StoreTask_PurgeTable{TableId: 7}}}
		f.askFor(purge, listTables(0))
		var purges, lists atomic.Int32
		beatFrom(t, dial(t, nil, m.addr), func(cfg *HeartbeatConfig) {
			cfg.OnStoreTask = func(ctx context.Context, task *metasrvpb.StoreTask) (*metasrvpb.StoreTaskResult, error) {
				if task.GetPurgeTable() == nil {
					lists.Add(1)
					<-ctx.Done()
				} else if purges.Add(1); sleepContext(ctx, 10*time.Second) {
					return nil, nil
				}
				return nil, ctx.Err()
			}
		})
		f.await(t, 3)
		f.set(func() { f.end = status.Error(codes.Unavailable, "restart") })
		time.Sleep(time.Second)
		f.set(func() { f.end = nil })
		time.Sleep(5 * time.Second)
		f.askFor()
		time.Sleep(5 * time.Second)
		results := f.storeResults()
		if purges.Load() != 1 || lists.Load() != 2 || len(results) != 1 || !proto.Equal(results[0], &metasrvpb.StoreTaskResult{Task: purge}) {
			t.Errorf("%d purges and %d lists have the results %v", purges.Load(), lists.Load(), results)
		}
	})
}

func TestHeartbeatHasOnePageOfTables(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		f.askFor(listTables(1), listTables(2), listTables(3))
		beatFrom(t, dial(t, nil, m.addr), func(cfg *HeartbeatConfig) {
			cfg.OnStoreTask = func(context.Context, *metasrvpb.StoreTask) (*metasrvpb.StoreTaskResult, error) {
				f.askFor()
				return &metasrvpb.StoreTaskResult{Tables: []*metasrvpb.StoredTable{{TableId: 9}}}, nil
			}
		})
		crowded := slices.ContainsFunc(f.await(t, 10), func(r *metasrvpb.HeartbeatRequest) bool { return len(r.GetStoreTaskResults()) > 1 })
		if results := f.storeResults(); crowded || len(results) != 3 {
			t.Errorf("crowded: %v, results: %v", crowded, results)
		}
	})
}

// A result without an error would tell metasrv that the task is done.
func TestFailedStoreTaskHasAnError(t *testing.T) {
	silent := func(context.Context, *metasrvpb.StoreTask) (*metasrvpb.StoreTaskResult, error) {
		return nil, errors.New("")
	}
	for _, cfg := range []HeartbeatConfig{{}, {OnStoreTask: silent}} {
		task := NewHeartbeatTask(dial(t, nil, startMember(t).addr), cfg)
		if result := task.runStoreTask(t.Context(), listTables(0)); result.GetError() == "" || result.GetTask() == nil {
			t.Errorf("got %v", result)
		}
	}
}
