package shared_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

const (
	clusterID, tableID    = 5, 1024
	interval, leaseLength = 100 * time.Millisecond, time.Second
)

// script is one Node with a metasrv that sends what the test says. A real member can't be made to
// send late or wrong instructions.
type script struct {
	metasrvpb.UnimplementedHeartbeatServer
	*node
	*engine
	t     *testing.T
	store *storetest.Memory
	gate  storetest.Gate

	mu       sync.Mutex
	noLeases bool
	next     *metasrvpb.HeartbeatResponse
	stats    map[uint64]*metasrvpb.RegionStat
	health   *metasrvpb.HealthReport
	replies  []*metasrvpb.InstructionReply
	results  []*metasrvpb.StoreTaskResult
}

func runScript(t *testing.T, test func(t *testing.T, s *script)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &script{t: t, engine: &engine{}, store: &storetest.Memory{PageSize: 3}, next: &metasrvpb.HeartbeatResponse{}, stats: map[uint64]*metasrvpb.RegionStat{}}
		var network memnet.Net
		listener, err := network.Host(memberHost).Listen(memberHost + ":1")
		must(t, err)
		server := grpc.NewServer()
		metasrvpb.RegisterHeartbeatServer(server, s)
		go func() { _ = server.Serve(listener) }()
		t.Cleanup(server.Stop)
		s.node = startNode(t, &network, 1, shared.Config{Store: storetest.Intercept(s.store, s.gate.Intercept)}, creator{s.engine})
		settle()
		test(t, s)
	})
}

// settle waits for a few heartbeats.
func settle() { time.Sleep(4 * interval) }

func (s *script) Heartbeat(stream metasrvpb.Heartbeat_HeartbeatServer) error {
	for {
		request, err := stream.Recv()
		if err != nil {
			return err
		}
		if err := stream.Send(s.respond(request)); err != nil {
			return err
		}
	}
}

func (s *script) respond(request *metasrvpb.HeartbeatRequest) (response *metasrvpb.HeartbeatResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if request.GetFullReport() {
		clear(s.stats)
	}
	for _, removed := range request.GetRemovedReplicas() {
		delete(s.stats, removed.GetReplicaId())
	}
	for _, stat := range request.GetRegionStats() {
		s.stats[stat.GetReplicaId()] = stat
	}
	s.health, s.replies, s.results = request.GetHealth(), append(s.replies, request.GetInstructionReplies()...), append(s.results, request.GetStoreTaskResults()...)
	response, s.next = s.next, &metasrvpb.HeartbeatResponse{}
	response.Header, response.Sequence, response.Digest = &metasrvpb.ResponseHeader{ClusterId: clusterID}, request.GetSequence(), request.Digest
	response.Incarnation, response.HeartbeatIntervalMs = 3, uint64(interval.Milliseconds())
	if !s.noLeases {
		response.LeaseMs = uint64(leaseLength.Milliseconds())
	}
	return response
}

func (s *script) locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

// setLeases waits until its change has taken effect.
func (s *script) setLeases(granted bool) {
	s.locked(func() { s.noLeases = !granted })
	time.Sleep(leaseLength + interval)
}

// instruct sends an instruction once, and returns the errors of its replies.
func (s *script) instruct(i *metasrvpb.Instruction) string {
	payload, err := proto.Marshal(i)
	must(s.t, err)
	s.locked(func() { s.next.Payload, s.replies = [][]byte{payload}, nil })
	settle()
	var texts []string
	s.locked(func() {
		for _, r := range s.replies {
			texts = append(texts, fmt.Sprintf("%d: %s", r.GetReplicaId(), r.GetError()))
		}
	})
	return strings.Join(texts, "\n")
}

// runTask returns the result of a task, or nil if it takes long.
func (s *script) runTask(task *metasrvpb.StoreTask) (result *metasrvpb.StoreTaskResult) {
	s.locked(func() { s.next.StoreTasks, s.results = []*metasrvpb.StoreTask{task}, nil })
	settle()
	s.locked(func() {
		if len(s.results) > 0 {
			result = s.results[0]
		}
	})
	return result
}

func (s *script) purge(table uint64) *metasrvpb.StoreTaskResult {
	return s.runTask(&metasrvpb.StoreTask{Task: &metasrvpb.StoreTask_PurgeTable_{PurgeTable: &metasrvpb.StoreTask_PurgeTable{TableId: table}}})
}

func (s *script) list(after uint64) *metasrvpb.StoreTaskResult {
	return s.runTask(&metasrvpb.StoreTask{Task: &metasrvpb.StoreTask_ListTables_{ListTables: &metasrvpb.StoreTask_ListTables{AfterTableId: after}}})
}

func (s *script) table(id, version uint64) *metasrvpb.Table {
	return &metasrvpb.Table{Id: id, SchemaVersion: version, SharedStoreId: s.StoreID()}
}

// config returns a configuration of a region of tableID. Its replica id is 10 times the number plus
// the epoch.
func config(number, epoch uint64) *metasrvpb.RegionConfig {
	id := 10*number + epoch
	return &metasrvpb.RegionConfig{RegionId: tableID<<32 + number, LeaderEpoch: epoch, ConfVersion: 1, LeaderReplicaId: id, Replicas: []*metasrvpb.ReplicaConfig{{ReplicaId: id}}}
}

func routeOf(c *metasrvpb.RegionConfig) *datanode.Route {
	return &datanode.Route{RegionId: c.GetRegionId(), ReplicaId: c.GetLeaderReplicaId(), LeaderEpoch: c.GetLeaderEpoch()}
}

func (s *script) openTable(table *metasrvpb.Table, configs ...*metasrvpb.RegionConfig) string {
	return s.instruct(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_OpenSharedRegions{
		OpenSharedRegions: &metasrvpb.OpenSharedRegions{Table: table, Configs: configs},
	}})
}

func (s *script) open(configs ...*metasrvpb.RegionConfig) string {
	return s.openTable(s.table(tableID, 1), configs...)
}

func (s *script) promote(c *metasrvpb.RegionConfig) string {
	return s.instruct(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_PromoteRegion{
		PromoteRegion: &metasrvpb.PromoteRegion{ReplicaId: c.GetLeaderReplicaId(), Config: c},
	}})
}

func (s *script) demote(c *metasrvpb.RegionConfig) string {
	return s.instruct(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DemoteRegion{
		DemoteRegion: &metasrvpb.DemoteRegion{ReplicaId: c.GetLeaderReplicaId(), Config: c},
	}})
}

func (s *script) drop(c *metasrvpb.RegionConfig) string {
	return s.instruct(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DropRegion{
		DropRegion: &metasrvpb.DropRegion{RegionId: c.GetRegionId(), ReplicaId: c.GetLeaderReplicaId(), LeaderEpoch: c.GetLeaderEpoch(), ConfVersion: 1},
	}})
}

// expectReport compares the reported regions with texts such as "0@1 open".
func (s *script) expectReport(want ...string) {
	s.t.Helper()
	var got []string
	s.locked(func() {
		for _, id := range slices.Sorted(maps.Keys(s.stats)) {
			stat, state := s.stats[id], "opening"
			if stat.GetDemoted() {
				state = "demoted"
			} else if stat.GetLogEpoch() == stat.GetLeaderEpoch() {
				state = "open"
			}
			got = append(got, fmt.Sprintf("%d@%d %s", metasrv.RegionID(stat.GetRegionId()).Number(), stat.GetLeaderEpoch(), state))
		}
	})
	if !slices.Equal(got, want) {
		s.t.Fatalf("the node reports %q, want %q", got, want)
	}
}

func (s *script) write(c *metasrvpb.RegionConfig, do func(context.Context, *region)) error {
	return s.Write(s.t.Context(), routeOf(c), func(ctx context.Context, r *region) (int, error) {
		do(ctx, r)
		return 1, nil
	})
}

func expectText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func nothing(context.Context, *region) {}
