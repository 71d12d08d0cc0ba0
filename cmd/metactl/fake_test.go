package main

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/internal/ports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fakeCluster responds with fixed data, so that the transcripts under testdata are the same in
// every run. The tests of package server check the responses of real members.
type fakeCluster struct {
	// state is one of
	//
	//   - healthy, takeover, leaderless
	//   - slow: healthy, but nobody responds to callers that wait for less than a quarter of
	//     ctltest.Timeout
	//   - broken: healthy, except for the state of the last member
	//   - lost, unserved: healthy, but some regions can't be written
	//   - paused: healthy, but the scheduler is paused
	//   - distant: healthy, and some members and nodes report round trips
	//   - bootstrapping: the members wait for the last initial member
	//   - waiting: healthy, but the last member has no state yet
	//   - fed: healthy, but the last member has only a state that is too late for a comparison
	state   string
	members []*fakeMember
	dropped []string
	// leads is the index of the metasrv leader.
	leads atomic.Int32
	store fakeStore
	// profiling, if not nil, makes the members send files for a debug bundle. Each of them sends to
	// the channel when it has begun a profile, which doesn't end.
	profiling chan struct{}
}

// shortTimeout is --timeout for a test in which one call hangs, and other calls must be served in
// time. The test takes that long.
const shortTimeout = 20 * time.Second

type fakeMember struct {
	metasrvpb.UnimplementedClusterServer
	metasrvpb.UnimplementedCatalogServer
	metasrvpb.UnimplementedRouterServer
	metasrvpb.UnimplementedStoreServer

	cluster *fakeCluster
	index   int
	addr    string
	listen  net.Listener
	server  *grpc.Server
	gone    atomic.Bool
}

// Several services have RPCs with the same name, so each service needs its own type.
type (
	fakeCatalogService struct{ *fakeMember }
	fakeRouter         struct{ *fakeMember }
	fakeStoreService   struct{ *fakeMember }
	fakeMaintenance    struct {
		metasrvpb.UnimplementedMaintenanceServer
		*fakeMember
	}
)

func (f fakeCatalogService) Watch(r *metasrvpb.WatchCatalogRequest, s grpc.ServerStreamingServer[metasrvpb.WatchCatalogResponse]) error {
	return f.UnimplementedCatalogServer.Watch(r, s)
}

func (f fakeRouter) Watch(r *metasrvpb.WatchRoutesRequest, s grpc.ServerStreamingServer[metasrvpb.WatchRoutesResponse]) error {
	return f.UnimplementedRouterServer.Watch(r, s)
}

func (f fakeStoreService) Watch(r *metasrvpb.WatchRequest, s grpc.ServerStreamingServer[metasrvpb.WatchResponse]) error {
	return f.UnimplementedStoreServer.Watch(r, s)
}

// startCluster starts three members. The first one leads unless state says otherwise.
func startCluster(t testing.TB, state string, options ...grpc.ServerOption) *fakeCluster {
	t.Helper()
	c := &fakeCluster{state: state}
	addrs, err := ports.ReserveAddrs(3) // no other test gets the port of a member that has stopped
	if err != nil {
		t.Fatal(err)
	}
	for i, addr := range addrs {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		m := &fakeMember{cluster: c, index: i, addr: l.Addr().String(), listen: l}
		m.server = grpc.NewServer(append(options, grpc.UnaryInterceptor(c.delay))...)
		metasrvpb.RegisterClusterServer(m.server, m)
		metasrvpb.RegisterCatalogServer(m.server, fakeCatalogService{m})
		metasrvpb.RegisterRouterServer(m.server, fakeRouter{m})
		metasrvpb.RegisterStoreServer(m.server, fakeStoreService{m})
		metasrvpb.RegisterMaintenanceServer(m.server, fakeMaintenance{fakeMember: m})
		metasrvpb.RegisterSchedulerServer(m.server, fakeScheduler{fakeMember: m})
		metasrvpb.RegisterAuditServer(m.server, fakeAudit{fakeMember: m})
		c.members = append(c.members, m)
		go func() {
			if err := m.server.Serve(l); err != nil && !errors.Is(err, grpc.ErrServerStopped) && !errors.Is(err, net.ErrClosed) {
				t.Errorf("serve: %v", err)
			}
		}()
	}
	return c
}

// endpoints returns the addresses of all members, as the value of --endpoints.
func (c *fakeCluster) endpoints() string {
	var addrs []string
	for _, m := range c.members {
		addrs = append(addrs, m.addr)
	}
	return strings.Join(addrs, ",")
}

func (c *fakeCluster) stop() {
	for _, m := range c.members {
		m.stop()
	}
}

// stop ends a member. From then on its port refuses connections, even if the server has not begun
// to serve.
func (m *fakeMember) stop() {
	m.gone.Store(true)
	m.listen.Close()
	m.server.Stop()
}

// delay blocks calls with a short deadline until they time out, if the cluster is slow.
func (c *fakeCluster) delay(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler,
) (any, error) {
	if d, ok := ctx.Deadline(); c.state == "slow" && ok && time.Until(d) < ctltest.Timeout/4 {
		<-ctx.Done()
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	return next(ctx, req)
}

func (m *fakeMember) leads() bool { return m.index == int(m.cluster.leads.Load()) }

func (c *fakeCluster) isHealthy() bool {
	states := []string{"healthy", "slow", "broken", "waiting", "fed", "young", "leased", "lost", "unserved", "deaf", "paused", "distant", "cut", "named"}
	return slices.Contains(states, c.state)
}

func (c *fakeCluster) hasLeader() bool { return c.state != "leaderless" && c.state != "bootstrapping" }

func (m *fakeMember) header() *metasrvpb.ResponseHeader {
	return &metasrvpb.ResponseHeader{ClusterId: 77, Revision: 42, Member: m.pb().Id}
}

// staleReadHeader returns a response header. For a stale read it contains the age of the response.
func (m *fakeMember) staleHeader(h *metasrvpb.RequestHeader) *metasrvpb.ResponseHeader {
	resp := m.header()
	if h.GetReadLevel() == metasrvpb.ReadLevel_READ_LEVEL_STALE {
		resp.AgeMs = proto.Uint64(1234)
	}
	return resp
}

func (m *fakeMember) pb() *metasrvpb.Member {
	member := &metasrvpb.Member{
		Id: []string{"m1", "m2", "m3"}[m.index], GrpcAddr: m.addr, Voter: m.index < 2, Version: "v0.1.0",
		RaftAddr: "10.0.0.1:3003", HttpAddr: "10.0.0.1:3004", Leader: m.leads() && m.cluster.hasLeader(),
	}
	if m.gone.Load() {
		member.SilentMs = 65_000
	}
	if m.cluster.state == "distant" {
		addLinks(member)
	}
	return member
}

// refuse returns the error for a request that only the metasrv leader serves. It returns nil on the
// metasrv leader.
func (m *fakeMember) refuse(h *metasrvpb.RequestHeader) error {
	stale := h.GetReadLevel() == metasrvpb.ReadLevel_READ_LEVEL_STALE
	switch {
	case !stale && m.leads() && m.cluster.state == "cut":
		return status.Error(codes.Unavailable, "connection timed out")
	case stale || m.leads() && m.cluster.isHealthy():
		return nil
	case m.leads() && m.cluster.state == "takeover":
		return ctltest.StatusOf(codes.Unavailable, metasrv.ErrNotReady.With("the metasrv leader m1 has not taken over yet"))
	}
	detail := &metasrvpb.NotLeader{}
	if m.cluster.hasLeader() {
		detail.Leader = m.cluster.members[m.cluster.leads.Load()].pb()
	}
	return ctltest.StatusOf(codes.FailedPrecondition, metasrv.ErrNotLeader.With("%s is not the metasrv leader", m.pb().Id), detail)
}

func (m *fakeMember) Status(context.Context, *metasrvpb.StatusRequest) (*metasrvpb.StatusResponse, error) {
	resp := &metasrvpb.StatusResponse{
		Header: m.header(), Member: m.pb(), Term: 3, AppliedIndex: 1200 - uint64(m.index), FlushedIndex: 1100,
		ImageBytes: 5 << 20, UptimeMs: 93_784_000, LeaderReady: m.leads() && m.cluster.isHealthy(),
	}
	if m.cluster.hasLeader() {
		resp.Leader = m.cluster.members[m.cluster.leads.Load()].pb()
	}
	if m.cluster.state == "fed" && m.leads() {
		resp.Notices = []string{"no good backup is known in /backups"}
	}
	if m.cluster.state == "deaf" && m.index == 1 {
		resp.Leader = nil
	}
	if m.cluster.state == "bootstrapping" {
		resp.Term, resp.WaitsFor = 0, "all initial members of the new cluster: m3 at 10.0.0.3:3003 does not respond"
		resp.JoinWait = &metasrvpb.JoinWait{MemberSilent: true}
	}
	if m.cluster.state == "leased" && m.leads() {
		resp.LeaseWaits = []string{"regions that node 3 leads wait until 14:05:10 UTC for its last lease"}
	}
	return resp, nil
}

func (m *fakeMember) ListMembers(
	_ context.Context, r *metasrvpb.ListMembersRequest,
) (*metasrvpb.ListMembersResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	resp := &metasrvpb.ListMembersResponse{Header: m.header()}
	for _, other := range m.cluster.members {
		resp.Members = append(resp.Members, other.pb())
	}
	return resp, nil
}

func (m *fakeMember) Stats(_ context.Context, r *metasrvpb.StatsRequest) (*metasrvpb.StatsResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	resp := &metasrvpb.StatsResponse{
		Header: m.header(), Catalogs: 1, Schemas: 2, Tables: 3, Regions: 8, LiveNodes: 2, DownNodes: 1,
		RcusPerSecond: 120.4, WcusPerSecond: 900,
	}
	if r.GetHeader().GetReadLevel() == metasrvpb.ReadLevel_READ_LEVEL_STALE { // as on a follower
		resp.LiveNodes, resp.DownNodes, resp.UnknownNodes = 0, 0, 3
		return resp, nil
	}
	switch m.cluster.state {
	case "lost", "named":
		resp.UnservedRegions, resp.LostRegions = 3, 1
		resp.LostRemedy = &metasrvpb.RegionRemedy{Step: metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE, Regions: 1, NodeId: 3, StorageUuid: "4f2a"}
		resp.UnservedRemedy = &metasrvpb.RegionRemedy{Step: metasrvpb.RegionStep_REGION_STEP_START_NODE, Regions: 1, NodeId: 2}
	case "unserved":
		resp.UnservedRegions, resp.UnknownNodes = 1, 2
	}
	return resp, nil
}

func (m *fakeMember) OpenSession(
	context.Context, *metasrvpb.OpenSessionRequest,
) (*metasrvpb.OpenSessionResponse, error) {
	if err := m.refuse(nil); err != nil {
		return nil, err
	}
	return &metasrvpb.OpenSessionResponse{Header: m.header(), Session: 1}, nil
}

func (m *fakeMember) CloseSession(
	context.Context, *metasrvpb.CloseSessionRequest,
) (*metasrvpb.CloseSessionResponse, error) {
	return &metasrvpb.CloseSessionResponse{Header: m.header()}, nil
}

func (m *fakeMember) ListNodes(
	_ context.Context, r *metasrvpb.ListNodesRequest,
) (*metasrvpb.ListNodesResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	nodes := slices.DeleteFunc(m.cluster.nodes(), func(n *metasrvpb.Node) bool {
		return r.Role != metasrvpb.NodeRole_NODE_ROLE_UNSPECIFIED && n.GetInfo().GetRole() != r.Role
	})
	return &metasrvpb.ListNodesResponse{Header: m.header(), Nodes: nodes}, nil
}

func (m *fakeMember) GetNode(_ context.Context, r *metasrvpb.GetNodeRequest) (*metasrvpb.GetNodeResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	for _, n := range m.cluster.nodes() {
		if n.Peer.Id == r.NodeId {
			return &metasrvpb.GetNodeResponse{Header: m.header(), Node: n}, nil
		}
	}
	return nil, ctltest.StatusOf(codes.NotFound, metasrv.ErrNodeNotFound.With("node %d is not registered", r.NodeId))
}

func (m *fakeMember) ListRegions(
	_ context.Context, r *metasrvpb.ListRegionsRequest,
) (*metasrvpb.ListRegionsResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	if r.GetOnlyProblems() {
		regions := fakeRegions()[:1]
		regions[0].Problem = "nobody leads it, nobody can write"
		return &metasrvpb.ListRegionsResponse{Header: m.staleHeader(r.Header), Regions: regions}, nil
	}
	return &metasrvpb.ListRegionsResponse{Header: m.staleHeader(r.Header), Regions: fakeRegions()}, nil
}

func (m *fakeMember) ListGroups(_ context.Context, r *metasrvpb.ListGroupsRequest) (*metasrvpb.ListGroupsResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	return &metasrvpb.ListGroupsResponse{Header: m.staleHeader(r.Header), Groups: fakeGroups()}, nil
}

func (m *fakeMember) ElectGroupWriter(
	_ context.Context, r *metasrvpb.ElectGroupWriterRequest,
) (*metasrvpb.ElectGroupWriterResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	info := fakeGroups()[0]
	info.Successor = &metasrvpb.Peer{Id: r.GetNodeId()}
	return &metasrvpb.ElectGroupWriterResponse{Header: m.header(), Group: info}, nil
}

// RecoverRegions can recover region 0 of a table. Region 1 is healthy, and region 2 is refused. All
// others were recovered before.
func (m *fakeMember) RecoverRegions(_ context.Context, r *metasrvpb.RecoverRegionsRequest) (*metasrvpb.RecoverRegionsResponse, error) {
	resp := &metasrvpb.RecoverRegionsResponse{Header: m.header()}
	for _, id := range r.RegionIds {
		outcomes := []*metasrvpb.RegionRecovery{
			{RegionId: id, Recovered: r.AcceptDataLoss, NodeId: 2, KeptWrites: 40, LostWrites: 7, MissingNodeIds: []uint64{1, 3}},
			{RegionId: id, NotNeeded: true},
			{RegionId: id, Refusal: "no running datanode has a usable replica"},
			{RegionId: id, NodeId: 2, KeptWrites: 70, ReturningWrites: new(uint64(60)), LossUnknown: new(true)},
		}
		resp.Regions = append(resp.Regions, outcomes[min(metasrv.RegionID(id).Number(), 3)])
	}
	return resp, m.refuse(r.Header)
}

// fakeGroups returns one group that can be written, and one that can't.
func fakeGroups() []*metasrvpb.GroupInfo {
	member := func(id uint64, inSync bool) *metasrvpb.GroupMember {
		return &metasrvpb.GroupMember{Peer: &metasrvpb.Peer{Id: id}, InSync: inSync}
	}
	return []*metasrvpb.GroupInfo{
		{
			Status: &metasrvpb.GroupStatus{
				Name: "shard-1", Epoch: 3, Version: 9, Writer: &metasrvpb.Peer{Id: 1, Addr: "10.0.0.1:4001"},
				Members: []*metasrvpb.GroupMember{member(1, true), member(2, true), member(5, false)},
			},
			LeaseLeftMs: 2600, Writing: true,
		},
		{
			Status: &metasrvpb.GroupStatus{
				Name: "shard-2", Epoch: 1, Version: 4, Writer: &metasrvpb.Peer{Id: 3, Addr: "10.0.0.1:4003"},
				Members: []*metasrvpb.GroupMember{member(3, true), member(4, false)},
			},
			Problem: "its writer, node 3, sends no heartbeats, and none of the others that are in sync is live and keeps leases",
		},
	}
}

func (m *fakeMember) ListCatalogs(
	_ context.Context, r *metasrvpb.ListCatalogsRequest,
) (*metasrvpb.ListCatalogsResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	return &metasrvpb.ListCatalogsResponse{Header: m.header(), Catalogs: []*metasrvpb.CatalogInfo{fakeCatalog}}, nil
}

func (m *fakeMember) GetCatalog(
	_ context.Context, r *metasrvpb.GetCatalogRequest,
) (*metasrvpb.GetCatalogResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	if r.CatalogName != fakeCatalog.Name {
		return nil, ctltest.StatusOf(codes.NotFound, metasrv.ErrCatalogNotFound.With("catalog %q does not exist", r.CatalogName))
	}
	return &metasrvpb.GetCatalogResponse{Header: m.header(), Catalog: fakeCatalog}, nil
}

func (m *fakeMember) ListSchemas(
	_ context.Context, r *metasrvpb.ListSchemasRequest,
) (*metasrvpb.ListSchemasResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	return &metasrvpb.ListSchemasResponse{Header: m.header(), Schemas: []*metasrvpb.SchemaInfo{fakeSchema}}, nil
}

func (m *fakeMember) GetSchema(
	_ context.Context, r *metasrvpb.GetSchemaRequest,
) (*metasrvpb.GetSchemaResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	if r.CatalogName != fakeSchema.CatalogName || r.SchemaName != fakeSchema.SchemaName {
		return nil, ctltest.StatusOf(codes.NotFound,
			metasrv.ErrSchemaNotFound.With("schema %s.%s does not exist", r.CatalogName, r.SchemaName))
	}
	return &metasrvpb.GetSchemaResponse{Header: m.header(), Schema: fakeSchema}, nil
}

func (m *fakeMember) ListTables(
	_ context.Context, r *metasrvpb.ListTablesRequest,
) (*metasrvpb.ListTablesResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	tables := slices.DeleteFunc(fakeTables(), func(t *metasrvpb.Table) bool {
		return !r.AllStates && t.State != metasrvpb.TableState_TABLE_STATE_PUBLIC ||
			r.CatalogName != "" && t.TableName.CatalogName != r.CatalogName ||
			r.SchemaName != "" && t.TableName.SchemaName != r.SchemaName
	})
	return pageOfTables(&metasrvpb.ListTablesResponse{Header: m.header(), Tables: tables}, r), nil
}

func (m *fakeMember) GetTable(_ context.Context, r *metasrvpb.GetTableRequest) (*metasrvpb.GetTableResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	t, err := findTable(r.TableName)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.GetTableResponse{Header: m.header(), Table: t}, nil
}

func (m *fakeMember) Route(_ context.Context, r *metasrvpb.RouteRequest) (*metasrvpb.RouteResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	t, err := findTable(r.TableNames[0])
	if err != nil {
		return nil, err
	}
	return m.route(t), nil
}

func (m *fakeMember) Delete(_ context.Context, r *metasrvpb.DeleteRequest) (*metasrvpb.RouteResponse, error) {
	if err := m.refuse(nil); err != nil {
		return nil, err
	}
	t, err := findTable(r.TableName)
	if err != nil {
		return nil, err
	}
	if r.Header.GetRequestId() == nil {
		return nil, status.Error(codes.InvalidArgument, "a drop without a request id could be executed twice")
	}
	m.cluster.dropped = append(m.cluster.dropped, describe.TableName(r.TableName))
	return m.route(t), nil
}

func (m *fakeMember) route(t *metasrvpb.Table) *metasrvpb.RouteResponse {
	route := &metasrvpb.TableRoute{Table: t, RouteVersion: 5}
	for i := range describe.RegionCount(t.PartitionRule) {
		route.RegionRoutes = append(route.RegionRoutes, &metasrvpb.RegionRoute{
			Region:          &metasrvpb.Region{Id: regionAt(t.Id, i), PartitionNumber: uint32(i)},
			LeaderPeerIndex: i % 2, FollowerPeerIndexes: []uint64{(i + 1) % 2},
			LeaderEpoch: 1 + i, ConfVersion: 2, LeaderReplicaId: 2*i + 1, FollowerReplicaIds: []uint64{2*i + 2},
		})
	}
	return &metasrvpb.RouteResponse{
		Header: m.header(), TableRoutes: []*metasrvpb.TableRoute{route},
		Peers: []*metasrvpb.Peer{fakeNodes()[0].Peer, fakeNodes()[1].Peer},
	}
}

func findTable(name *metasrvpb.TableName) (*metasrvpb.Table, error) {
	for _, t := range fakeTables() {
		if describe.TableName(t.TableName) == describe.TableName(name) {
			return t, nil
		}
	}
	return nil, ctltest.StatusOf(codes.NotFound, metasrv.ErrTableNotFound.With("table %s does not exist", describe.TableName(name)))
}
