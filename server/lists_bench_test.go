package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/hot"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/server/internal/api/tables"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/rpcerr"
)

// Each table in the benchmarks has benchRegions regions with two replicas, which the nodes report.
// The number of nodes does not depend on the number of tables.
const (
	benchRegions = 10
	benchColumns = 30
	benchNodes   = 1000
)

// startFull starts a metasrv leader whose state has many tables.
func startFull(b *testing.B, tables, columns int) *testMemberServer {
	b.Helper()
	return startFullWithNodes(b, tables, columns, benchNodes)
}

func startFullWithNodes(b *testing.B, tables, columns, nodes int, prepare ...func(*testDatanode)) *testMemberServer {
	b.Helper()
	// Each node sends only one heartbeat, so leases and silences must be long.
	m := startPrepared(b, func(*Server) {}, func(c *Config) { c.RegionLease, c.SuspectAfter, c.DownAfter = time.Hour, 2*time.Hour, 3*time.Hour })
	m.lead(b)
	datanodes := make([]*testDatanode, nodes)
	for i := range datanodes {
		datanodes[i] = m.addDatanode(b, uint64(i+1), prepare...)
	}
	schema := &metasrvpb.TableSchema{PrimaryKey: []string{"column_000"}}
	for i := range columns {
		schema.Columns = append(schema.Columns, &metasrvpb.Column{Name: fmt.Sprintf("column_%03d", i), Type: metasrvpb.DataType_DATA_TYPE_FLOAT64, Nullable: true})
	}
	rule := &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{Hash: &metasrvpb.HashRule{Columns: []string{"column_000"}, Partitions: benchRegions}}}
	random := rand.New(rand.NewPCG(1, 1))
	for i := range tables {
		command := &storagepb.CreateTable{
			Name: tableName(fmt.Sprintf("table_%06d", i)), Schema: schema, PartitionRule: rule, CreationToken: 1, Commit: true,
		}
		for range benchRegions {
			region := &storagepb.PlannedRegion{}
			first := random.IntN(nodes)
			for _, node := range []int{first, (first + 1 + random.IntN(nodes-1)) % nodes} {
				d := datanodes[node]
				region.Replicas = append(region.Replicas, &storagepb.PlannedReplica{NodeId: d.id, Incarnation: d.incarnation})
			}
			command.Regions = append(command.Regions, region)
		}
		if _, err := m.node.Propose(b.Context(), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, Payload: command}); err != nil {
			b.Fatal(err)
		}
	}
	m.reportAll(b, datanodes)
	m.rememberLoads(b)
	return m
}

// rememberLoads gives the member a history with a load of each region.
func (m *testMemberServer) rememberLoads(b *testing.B) {
	b.Helper()
	loads := &peerpb.TableLoads{}
	for table, err := range catalog.StoredAfter(m.node.View(), 0) {
		if err != nil {
			b.Fatal(err)
		}
		loads.TableIds, loads.Regions = append(loads.TableIds, uint64(table.ID)), append(loads.Regions, benchRegions)
		loads.Loads = append(loads.Loads, make([]byte, 4*benchRegions)...)
	}
	m.loads.Store.CatchUp(b.Context(), func(_ context.Context, req *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error) {
		if req.GetAfter() > 0 {
			return &peerpb.LoadsResponse{}, nil
		}
		return &peerpb.LoadsResponse{Records: []*peerpb.LoadRecord{{Number: 1, End: 600, Part: &peerpb.LoadRecord_Tables{Tables: loads}}}}, nil
	})
}

// reportAll makes each datanode report all its replicas in the state.
func (m *testMemberServer) reportAll(b *testing.B, datanodes []*testDatanode) {
	b.Helper()
	reports := make([][]*metasrvpb.RegionStat, len(datanodes)+1)
	for route, err := range router.Routes(m.node.View()) {
		if err != nil {
			b.Fatal(err)
		}
		for _, region := range route.GetRegions() {
			for _, r := range region.GetReplicas() {
				role := metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
				if r.GetReplicaId() == region.GetLeaderReplicaId() {
					role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
				}
				reports[r.GetNodeId()] = append(reports[r.GetNodeId()], &metasrvpb.RegionStat{
					RegionId: region.GetRegionId(), ReplicaId: r.GetReplicaId(), Role: role, LeaderEpoch: region.GetLeaderEpoch(),
					ConfVersion: region.GetConfVersion(), Rcus: 10, Wcus: 20, ApproximateSize: 1 << 30, ApproximateRows: 1 << 20,
				})
			}
		}
	}
	for _, d := range datanodes {
		d.beat(b, reports[d.id]...)
	}
}

// benchList gets a page from a service, and returns the token of the next page.
type benchList func(ctx context.Context, m *testMemberServer, limit uint32, token string) (proto.Message, string, error)

var benchLists = []struct {
	name string
	ask  benchList
}{
	{"ListTables", func(ctx context.Context, m *testMemberServer, limit uint32, token string) (proto.Message, string, error) {
		r, err := m.services.catalog.ListTables(ctx, &metasrvpb.ListTablesRequest{Limit: limit, PageToken: token})
		return r, r.GetNextPageToken(), err
	}},
	{"ListTables/by-name", func(ctx context.Context, m *testMemberServer, limit uint32, token string) (proto.Message, string, error) {
		r, err := m.services.catalog.ListTables(ctx, &metasrvpb.ListTablesRequest{Limit: limit, PageToken: token, ByName: true})
		return r, r.GetNextPageToken(), err
	}},
	{"ListTables/summary", func(ctx context.Context, m *testMemberServer, limit uint32, token string) (proto.Message, string, error) {
		r, err := m.services.catalog.ListTables(ctx, &metasrvpb.ListTablesRequest{
			Limit: limit, PageToken: token, View: metasrvpb.TableView_TABLE_VIEW_SUMMARY,
		})
		return r, r.GetNextPageToken(), err
	}},
	{"ListTables/names", func(ctx context.Context, m *testMemberServer, limit uint32, token string) (proto.Message, string, error) {
		r, err := m.services.catalog.ListTables(ctx, &metasrvpb.ListTablesRequest{
			Limit: limit, PageToken: token, View: metasrvpb.TableView_TABLE_VIEW_NAME,
		})
		return r, r.GetNextPageToken(), err
	}},
	{"ListRegions", func(ctx context.Context, m *testMemberServer, limit uint32, token string) (proto.Message, string, error) {
		r, err := m.services.cluster.ListRegions(ctx, &metasrvpb.ListRegionsRequest{Limit: limit, PageToken: token})
		return r, r.GetNextPageToken(), err
	}},
	{"ListRegions/node", func(ctx context.Context, m *testMemberServer, limit uint32, token string) (proto.Message, string, error) {
		r, err := m.services.cluster.ListRegions(ctx, &metasrvpb.ListRegionsRequest{Limit: limit, PageToken: token, NodeId: 1})
		return r, r.GetNextPageToken(), err
	}},
	{"ListRegions/problem", func(ctx context.Context, m *testMemberServer, limit uint32, token string) (proto.Message, string, error) {
		r, err := m.services.cluster.ListRegions(ctx, &metasrvpb.ListRegionsRequest{Limit: limit, PageToken: token, OnlyProblems: true})
		return r, r.GetNextPageToken(), err
	}},
	{"ListLoads", func(ctx context.Context, m *testMemberServer, limit uint32, token string) (proto.Message, string, error) {
		r, err := m.services.cluster.ListLoads(ctx, &metasrvpb.ListLoadsRequest{Limit: limit, PageToken: token})
		return r, r.GetNextPageToken(), err
	}},
	{"ListNodes", func(ctx context.Context, m *testMemberServer, limit uint32, token string) (proto.Message, string, error) {
		r, err := m.services.cluster.ListNodes(ctx, &metasrvpb.ListNodesRequest{Limit: limit, PageToken: token})
		return r, r.GetNextPageToken(), err
	}},
	{"Stats", func(ctx context.Context, m *testMemberServer, _ uint32, _ string) (proto.Message, string, error) {
		r, err := m.services.cluster.Stats(ctx, &metasrvpb.StatsRequest{})
		return r, "", err
	}},
	{"Route", func(ctx context.Context, m *testMemberServer, limit uint32, token string) (proto.Message, string, error) {
		return routePage(ctx, m, limit, token)
	}},
}

// routePage gets the routes of one page of tables. The first page empties the cache of routes.
// Otherwise the small clusters would be measured with cached routes, and the large one without.
func routePage(ctx context.Context, m *testMemberServer, limit uint32, token string) (proto.Message, string, error) {
	if token == "" {
		m.services.router = tables.NewRouter(m.member, m.budget, m.services.hub)
	}
	req, next := &metasrvpb.RouteRequest{}, ""
	after, err := respond.ParseIDPageToken(&metasrvpb.ListTablesRequest{PageToken: token})
	if err != nil {
		return nil, "", err
	}
	for table := range catalog.StoredAfter(m.node.View(), metasrv.TableID(after)) {
		if limit > 0 && len(req.TableIds) == int(limit) {
			next = respond.IDPageToken(req.TableIds[limit-1])
			break
		}
		req.TableIds = append(req.TableIds, uint64(table.ID))
	}
	r, err := m.services.router.Route(ctx, req)
	return r, next, err
}

// BenchmarkLists makes the encoded responses of lists. It gets all pages of 1,000 or 10,000 entries
// one after the other, and all entries in one response. B/op is the memory that the member
// allocates, and bytes/answer the size of the responses. cpu-ms/op is processor time, which depends
// little on other work of the machine.
func BenchmarkLists(b *testing.B) {
	for _, tables := range []int{1_000, 10_000, 100_000} {
		b.Run(fmt.Sprintf("tables=%d", tables), func(b *testing.B) {
			m := startFull(b, tables, benchColumns)
			for _, l := range benchLists {
				b.Run(l.name+"/pages", func(b *testing.B) { benchmarkList(b, m, l.ask, 1000) })
				b.Run(l.name+"/large-pages", func(b *testing.B) { benchmarkList(b, m, l.ask, 10_000) })
				b.Run(l.name+"/whole", func(b *testing.B) { benchmarkList(b, m, l.ask, 0) })
			}
			for _, w := range benchWalks {
				b.Run("Walk/"+w.name, func(b *testing.B) { benchmarkWalk(b, w.prepare(b, m)) })
			}
		})
	}
}

// benchWalks read the memory that lists read, in the same order, and do nothing with it. Comparing
// their growth with that of the lists shows how much is due to the processor's cache.
var benchWalks = []struct {
	name string
	// prepare returns the walk.
	prepare func(*testing.B, *testMemberServer) func() (sum uint64)
}{
	{"tables", func(_ *testing.B, m *testMemberServer) func() uint64 { return recordWalk(m, catalog.TablePrefix) }},
	{"routes", func(_ *testing.B, m *testMemberServer) func() uint64 { return recordWalk(m, router.RoutePrefix) }},
	{"reports", reportWalk},
}

// recordWalk reads one byte of each cache line of the records under a prefix.
func recordWalk(m *testMemberServer, prefix string) func() uint64 {
	const cacheLine = 64
	return func() (sum uint64) {
		for _, value := range m.node.View().Ascend(prefix, prefix[:len(prefix)-1]+"0") {
			for i := 0; i < len(value); i += cacheLine {
				sum += uint64(value[i])
			}
		}
		return sum
	}
}

// reportWalk gets the nodes' reports about all replicas, in the order of the regions.
func reportWalk(b *testing.B, m *testMemberServer) func() uint64 {
	b.Helper()
	type place struct {
		node    metasrv.NodeID
		region  metasrv.RegionID
		replica metasrv.ReplicaID
	}
	var places []place
	for route, err := range router.Routes(m.node.View()) {
		if err != nil {
			b.Fatal(err)
		}
		for _, region := range route.GetRegions() {
			for _, r := range region.GetReplicas() {
				places = append(places, place{metasrv.NodeID(r.GetNodeId()), metasrv.RegionID(region.GetRegionId()), metasrv.ReplicaID(r.GetReplicaId())})
			}
		}
	}
	tracker := m.member.Term().Tracker
	return func() (sum uint64) {
		for _, p := range places {
			report, _ := tracker.Region(p.node, p.region, p.replica)
			sum += report.Size
		}
		return sum
	}
}

func benchmarkWalk(b *testing.B, walk func() uint64) {
	var used time.Duration
	for b.Loop() {
		began := emptyCache(b)
		if walk() == 0 {
			b.Fatal("nothing was read")
		}
		used += cpuTime(b) - began
	}
	b.ReportMetric(float64(used.Microseconds())/1000/float64(b.N), "cpu-ms/op")
}

// otherWork is larger than the caches of processors. It isn't on the heap, where it would make the
// garbage collector work less often.
var otherWork = sync.OnceValues(func() ([]byte, error) {
	return unix.Mmap(-1, 0, 256<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
})

// emptyCache empties the processor's cache, and returns the processor time so far. Between two
// lists, a member does other work, which has the same effect.
func emptyCache(b *testing.B) time.Duration {
	b.StopTimer()
	defer b.StartTimer()
	memory, err := otherWork()
	if err != nil {
		b.Fatal(err)
	}
	for i := 0; i < len(memory); i += 64 {
		memory[i]++
	}
	return cpuTime(b)
}

func benchmarkList(b *testing.B, m *testMemberServer, ask benchList, limit uint32) {
	wire := respond.NewCodec(nil, m.budget)
	sent, pages := 0, 0
	var used time.Duration
	b.ReportAllocs()
	for b.Loop() {
		began := emptyCache(b)
		for token, first := "", true; first || token != ""; first = false {
			var resp proto.Message
			var err error
			if resp, token, err = ask(b.Context(), m, limit, token); err != nil {
				if limit == 0 && refusalOf(rpcerr.Status(err, nil).Err()).Reason == metasrv.ErrTooLarge.Reason {
					b.ReportMetric(1, "refused/op")
					break
				}
				b.Fatal(err)
			}
			response, err := wire.Marshal(resp)
			if err != nil {
				b.Fatal(err)
			}
			sent += response.Len()
			response.Free()
			pages++
		}
		used += cpuTime(b) - began
	}
	b.ReportMetric(float64(used.Microseconds())/1000/float64(b.N), "cpu-ms/op")
	b.ReportMetric(float64(sent)/float64(b.N), "bytes/answer")
	b.ReportMetric(float64(pages)/float64(b.N), "pages/op")
}

// cpuTime returns the processor time that the process has used.
func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkProblemCheck measures one round of Monitor.WatchProblems with a million regions.
func BenchmarkProblemCheck(b *testing.B) {
	m := startFull(b, 100_000, 2)
	check := func() {
		m.monitor.Status(b.Context())
		if _, err := m.monitor.ClusterStats(b.Context(), &metasrvpb.StatsRequest{}); err != nil {
			b.Fatal(err)
		}
	}
	check() // builds the index
	for b.Loop() {
		check()
	}
}

// BenchmarkConsoleReads measures an uncached ranking of a million regions, the stats of 100 tables,
// and the summary for the production check.
func BenchmarkConsoleReads(b *testing.B) {
	m := startFull(b, 100_000, 2)
	b.Run("ranking", func(b *testing.B) {
		source := hot.Source{
			View: m.node.View(), Tracker: m.member.Term().Tracker, Now: time.Now(), History: m.loads.Store, Value: func(l load.Load) float32 { return l.Read },
		}
		benchmarkWalk(b, func() uint64 {
			ranking, _ := source.OfCluster(100, func() {})
			return uint64(len(ranking.Regions))
		})
	})
	b.Run("GetTableStats", func(b *testing.B) {
		req := &metasrvpb.GetTableStatsRequest{}
		for i := range uint64(100) {
			req.TableIds = append(req.TableIds, 2000+900*i)
		}
		benchmarkWalk(b, func() uint64 {
			resp, _ := m.services.cluster.GetTableStats(b.Context(), req)
			return uint64(len(resp.GetTables()))
		})
	})
	b.Run("GetProtection", func(b *testing.B) {
		benchmarkWalk(b, func() uint64 {
			resp, _ := metasrvpb.NewMaintenanceClient(m.conn).GetProtection(b.Context(), &metasrvpb.GetProtectionRequest{})
			return resp.GetSummary().GetTables()
		})
	})
}
