package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/query"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/ports"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	// waitLimit is the timeout for everything that must succeed.
	waitLimit = time.Minute
	// shortTimeout is the timeout for everything that a test waits out. Other calls must complete
	// within it, also on a busy machine.
	shortTimeout = 10 * time.Second
)

// fakeDatanode is a fake datanode that fails on demand. It is registered with a real member.
type fakeDatanode struct {
	tsdbpb.UnimplementedDatanodeServer
	task *client.HeartbeatTask

	mu sync.Mutex
	// creates, writes and queries have the errors for the next calls. nil means success. After the
	// last entry, all calls succeed.
	creates, writes, queries []error
	// leave ends the heartbeats, so that another process may take the node id.
	leave context.CancelFunc
	// stuck makes writes wait until their callers give up.
	stuck bool
	// broken has regions that take no writes, and what happens to the writes.
	broken map[metasrv.RegionID]func(context.Context) error
	// midway is an error that ends queries after their first batch.
	midway error
	// stored, if not nil, is the result of each query.
	stored *tsdbpb.RowBatch
	// released makes queries omit routing.UpToDateHeader. stalled makes them hang after the header.
	released, stalled bool
	// frozen makes queries wait without a response until it is closed.
	frozen chan struct{}
	// waiting counts the queries that frozen has held.
	waiting  int
	writeIDs []string
	rows     int
	asked    int
}

// refuses returns a function that refuses a write for the given reason.
func refuses(reason string) func(context.Context) error {
	return func(context.Context) error {
		refusal, err := status.New(codes.Unavailable, "scripted").WithDetails(
			&errdetails.ErrorInfo{Reason: reason}, &errdetails.RetryInfo{RetryDelay: durationpb.New(500 * time.Millisecond)})
		return errors.Join(err, refusal.Err())
	}
}

// hangs waits until the caller gives up.
func hangs(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func next(list *[]error) error {
	if len(*list) == 0 {
		return nil
	}
	err := (*list)[0]
	*list = (*list)[1:]
	return err
}

func (s *fakeDatanode) CreateRegion(context.Context, *tsdbpb.CreateRegionRequest) (*tsdbpb.CreateRegionResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &tsdbpb.CreateRegionResponse{Incarnation: s.task.Incarnation()}, next(&s.creates)
}

func (s *fakeDatanode) Write(ctx context.Context, r *tsdbpb.WriteRequest) (*tsdbpb.WriteResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stuck {
		s.mu.Unlock()
		<-ctx.Done()
		s.mu.Lock()
		return nil, ctx.Err()
	}
	s.writeIDs = append(s.writeIDs, string(r.GetWriteId()))
	if fail := s.broken[metasrv.RegionID(r.GetRoute().GetRegionId())]; fail != nil {
		s.mu.Unlock()
		defer s.mu.Lock()
		return nil, fail(ctx)
	}
	err := next(&s.writes)
	if err == nil {
		s.rows += int(r.GetRows().GetRowCount())
	}
	return &tsdbpb.WriteResponse{}, err
}

func (s *fakeDatanode) Query(_ *tsdbpb.QueryRequest, stream grpc.ServerStreamingServer[tsdbpb.QueryResponse]) error {
	s.mu.Lock()
	frozen := s.frozen
	if frozen != nil {
		s.waiting++
	}
	s.mu.Unlock()
	if frozen != nil {
		<-frozen
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked++
	if err := next(&s.queries); err != nil {
		return err
	}
	var header metadata.MD
	if !s.released {
		header = metadata.Pairs(routing.UpToDateHeader, "1")
	}
	if err := stream.SendHeader(header); err != nil {
		return err
	}
	if s.stalled {
		return hangs(stream.Context())
	}
	if s.stored != nil {
		return stream.Send(&tsdbpb.QueryResponse{Rows: s.stored})
	}
	for range 2 {
		if err := stream.Send(&tsdbpb.QueryResponse{Rows: &tsdbpb.RowBatch{RowCount: 2}}); err != nil {
			return err
		}
		if s.midway != nil {
			return s.midway
		}
	}
	return nil
}

func (s *fakeDatanode) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

type fixture struct {
	*cluster.Cluster
	client *client.Client
	member *server.Server
	nodes  []*fakeDatanode
}

// begin starts a member, fake datanodes and a Cluster.
func begin(t *testing.T, nodes int) *fixture {
	t.Helper()
	cfg := membertest.SocketConfig(t)
	cfg.GRPCAddr = freeAddr(t)
	m := membertest.Start(t, cfg)
	b := &fixture{client: membertest.Connect(t, m, client.Config{CallTimeout: waitLimit}), member: m}
	b.Cluster = b.another(t, cluster.Config{
		Timeout: waitLimit, AnswerTimeout: waitLimit, ConnectTimeout: waitLimit, SchemaAge: time.Nanosecond,
		Hedge: query.HedgeConfig{AcceptDelay: waitLimit, ResultDelay: waitLimit},
	})
	for i := range nodes {
		b.nodes = append(b.nodes, startFakeDatanode(t, b.client, uint64(i+1)))
	}
	return b
}

// freeAddr returns an address that no other test takes.
func freeAddr(t *testing.T) string {
	t.Helper()
	addrs, err := ports.ReserveAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	return addrs[0]
}

// another returns another Cluster. The default for its client is the client of the fixture.
func (b *fixture) another(t *testing.T, cfg cluster.Config) *cluster.Cluster {
	t.Helper()
	cfg.Client = cmp.Or(cfg.Client, b.client)
	c := cluster.New(cfg)
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// withShortTimeout returns another Cluster with a short timeout. It knows the route of the table.
func (b *fixture) withShortTimeout(t *testing.T, table *cluster.Table) *cluster.Cluster {
	t.Helper()
	c := b.another(t, cluster.Config{Timeout: shortTimeout})
	if _, err := c.Table(t.Context(), table.Name); err != nil {
		t.Fatal(err)
	}
	return c
}

func startFakeDatanode(t *testing.T, c *client.Client, id uint64, abilities ...metasrvpb.Ability) *fakeDatanode {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &fakeDatanode{}
	registered := make(chan struct{}, 1)
	var keeper *client.RegionKeeper
	if len(abilities) > 0 { // they need leases
		keeper = client.NewRegionKeeper()
	}
	s.task = client.NewHeartbeatTask(c, client.HeartbeatConfig{
		Keeper:       keeper,
		Peer:         &metasrvpb.Peer{Id: id, Addr: listener.Addr().String()},
		NodeInfo:     &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, StorageUuid: "script", Abilities: abilities},
		OnRegistered: func(uint64) { registered <- struct{}{} },
	})
	g := grpc.NewServer()
	tsdbpb.RegisterDatanodeServer(g, s)
	ctx, cancel := context.WithCancel(context.Background())
	beating, leave := context.WithCancel(ctx)
	s.leave = leave
	var running sync.WaitGroup
	running.Go(func() { _ = g.Serve(listener) })
	running.Go(func() {
		if err := s.task.Run(beating); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		cancel()
		g.Stop()
		running.Wait()
	})
	select {
	case <-registered:
	case <-time.After(waitLimit):
		t.Fatalf("datanode %d is not registered", id)
	}
	return s
}

func newTable(b *fixture, regions, replicas uint32) *cluster.NewTable {
	return &cluster.NewTable{
		Name: b.Name("public", "t"), Replicas: replicas,
		Schema: &metasrvpb.TableSchema{
			Columns: []*metasrvpb.Column{
				{Name: "k", Type: metasrvpb.DataType_DATA_TYPE_INT64},
				{Name: "v", Type: metasrvpb.DataType_DATA_TYPE_STRING, Nullable: true},
			},
			PrimaryKey: []string{"k"},
		},
		Rule: &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{
			Hash: &metasrvpb.HashRule{Columns: []string{"k"}, Partitions: regions},
		}},
	}
}

func create(t *testing.T, b *fixture, regions, replicas uint32) *cluster.Table {
	t.Helper()
	if err := b.CreateTable(t.Context(), newTable(b, regions, replicas)); err != nil {
		t.Fatal(err)
	}
	table, err := b.Table(t.Context(), b.Name("public", "t"))
	if err != nil {
		t.Fatal(err)
	}
	return table
}

var unavailable = status.Error(codes.Unavailable, "scripted")

func invalidRoute(version uint64) error {
	return (&routing.InvalidRouteError{Message: "scripted", RouteVersion: version}).GRPCStatus().Err()
}

func rows(n int) [][]any {
	out := make([][]any, n)
	for i := range out {
		out[i] = []any{int64(i), "x"}
	}
	return out
}

// TestCreateRepeats checks that transient errors are retried. After any other error, the creation
// is aborted and the name is free.
func TestCreateRepeats(t *testing.T) {
	t.Parallel()
	b := begin(t, 2)
	b.nodes[0].set(func() { b.nodes[0].creates = []error{unavailable, unavailable} })
	create(t, b, 4, 2)
	if err := b.DropTable(t.Context(), b.Name("public", "t")); err != nil {
		t.Fatal(err)
	}
	b.nodes[1].set(func() { b.nodes[1].creates = []error{status.Error(codes.Internal, "disk is full")} })
	err := b.CreateTable(t.Context(), newTable(b, 4, 2))
	if err == nil || !strings.Contains(err.Error(), "disk is full") {
		t.Errorf("failed creation: %v", err)
	}
	if _, err := b.Table(t.Context(), b.Name("public", "t")); !errors.Is(err, metasrv.ErrTableNotFound) {
		t.Errorf("table of a failed creation: %v", err)
	}
	create(t, b, 4, 2) // the name is free at once
}

// TestWriteRepeats checks that a write is repeated with the same id if it was refused or got no
// response. Rows of other regions are not sent again.
func TestWriteRepeats(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string][]error{
		"unavailable":            {unavailable, unavailable},
		"route is older":         {invalidRoute(0)},
		"route version is named": {invalidRoute(1 << 40)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := begin(t, 1)
			table := create(t, b, 2, 1)
			n := b.nodes[0]
			n.set(func() { n.writes = fault })
			if err := b.Write(t.Context(), cluster.Insert{Table: table, Rows: rows(100)}); err != nil {
				t.Fatal(err)
			}
			n.mu.Lock()
			defer n.mu.Unlock()
			ids := map[string]bool{}
			for _, id := range n.writeIDs {
				ids[id] = true
			}
			if n.rows != 100 || len(ids) != 2 || len(n.writeIDs) != 2+len(fault) {
				t.Errorf("%d rows by %d ids in %d requests, want 100 by 2 in %d", n.rows, len(ids), len(n.writeIDs), 2+len(fault))
			}
		})
	}
}

// TestWriteMoves checks that a write to a node that hangs ends when its region has another leader.
// It must not wait for its timeout, which is longer than the test.
func TestWriteMoves(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	c := withLongTimeout(t, b)
	ctx, cancel := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	watching.Go(func() { _ = c.Run(ctx) })
	t.Cleanup(watching.Wait)
	t.Cleanup(cancel)
	table := create(t, b, 1, 1)
	n := b.nodes[0]
	hung, leave := context.WithCancel(t.Context())
	defer leave()
	n.set(func() {
		n.broken = map[metasrv.RegionID]func(context.Context) error{metasrv.NewRegionID(table.ID, 0): func(ctx context.Context) error {
			leave()
			return hangs(ctx)
		}}
	})
	written := make(chan error, 1)
	go func() { written <- c.Write(ctx, cluster.Insert{Table: table, Rows: rows(1)}) }()
	select {
	case <-hung.Done():
	case err := <-written:
		t.Fatalf("the write has not reached the node that hangs: %v", err)
	}
	n.leave()
	moved := startFakeDatanode(t, b.client, 1)
	select {
	case err := <-written:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(waitLimit):
		t.Fatal("the write still waits for the node that hangs")
	}
	moved.set(func() {
		if moved.rows != 1 {
			t.Errorf("%d rows on the node at its new address", moved.rows)
		}
	})
}

// TestWriteFails checks that a write without an acknowledgement fails in time. The error must say
// that the outcome is unknown.
func TestWriteFails(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	table := create(t, b, 1, 1)
	n := b.nodes[0]
	n.set(func() {
		for range 1000 {
			n.writes = append(n.writes, unavailable)
		}
	})
	if err := b.withShortTimeout(t, table).Write(t.Context(), cluster.Insert{Table: table, Rows: rows(1)}); !errors.Is(err, metasrv.ErrOutcomeUnknown) {
		t.Errorf("write: %v", err)
	}
	// The last attempt of the first write may still arrive, and take one of the errors.
	n.set(func() { n.writes = slices.Repeat([]error{status.Error(codes.InvalidArgument, "column k")}, 2) })
	if err := b.Write(t.Context(), cluster.Insert{Table: table, Rows: rows(1)}); err == nil || !strings.Contains(err.Error(), "column k") {
		t.Errorf("refused write: %v", err)
	}
}

// TestTableReplaced drops a table and creates it again. Rows for the old table must not be written
// to the new table.
func TestTableReplaced(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	old := create(t, b, 1, 1)
	other := b.another(t, cluster.Config{})
	if err := other.DropTable(t.Context(), old.Name); err != nil {
		t.Fatal(err)
	}
	if err := other.CreateTable(t.Context(), newTable(b, 2, 1)); err != nil {
		t.Fatal(err)
	}
	n := b.nodes[0]
	refusals := slices.Repeat([]error{invalidRoute(0)}, 1000) // a datanode also refuses the retries
	n.set(func() { n.writes, n.queries = refusals, refusals })
	err := b.Write(t.Context(), cluster.Insert{Table: old, Rows: rows(10)})
	n.set(func() {
		if !errors.Is(err, metasrv.ErrSchemaVersionChanged) || n.rows != 0 {
			t.Errorf("write by an old route: %v, %d rows stored", err, n.rows)
		}
	})
	if _, err := scanIter(b.Cluster, old); !errors.Is(err, metasrv.ErrSchemaVersionChanged) {
		t.Errorf("scan by an old route: %v", err)
	}
}

// scanIter counts the rows of a table.
func scanIter(c *cluster.Cluster, table *cluster.Table) (int, error) {
	return scanRows(context.Background(), c, table)
}

func scanRows(ctx context.Context, c *cluster.Cluster, table *cluster.Table) (int, error) {
	iter, err := c.Scan(ctx, table, cluster.Query{})
	if err != nil {
		return 0, err
	}
	defer iter.Close()
	for n := 0; ; n++ {
		if _, err := iter.Next(); errors.Is(err, io.EOF) {
			return n, nil
		} else if err != nil {
			return n, err
		}
	}
}

// TestScanFallsBack checks that a scan reads another replica if the first replica fails before its
// first row. This includes permanent errors.
func TestScanFallsBack(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]error{
		"unavailable": unavailable, "invalid route": invalidRoute(0), "damaged": status.Error(codes.Internal, "damage"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := begin(t, 2)
			table := create(t, b, 1, 2)
			for _, n := range b.nodes {
				n.set(func() { n.queries = []error{fault} })
				if rows, err := scanIter(b.Cluster, table); err != nil || rows != 4 {
					t.Errorf("%d rows, %v; want 4", rows, err)
				}
				n.set(func() { n.queries = nil })
			}
		})
	}
}

// TestScanLeavesAFrozenDatanode checks a datanode that doesn't respond to a query. The scan must
// read another replica.
func TestScanLeavesAFrozenDatanode(t *testing.T) {
	t.Parallel()
	b := begin(t, 2)
	table := create(t, b, 1, 2)
	c := b.another(t, cluster.Config{Timeout: waitLimit, AnswerTimeout: shortTimeout})
	for _, n := range b.nodes {
		frozen := make(chan struct{})
		n.set(func() { n.frozen = frozen })
		for range 2 { // so that each replica is asked first once
			if rows, err := scanIter(c, table); err != nil || rows != 4 {
				t.Errorf("%d rows, %v; want 4", rows, err)
			}
		}
		n.set(func() { n.frozen = nil })
		close(frozen)
	}
}

// TestScanIsWhole checks that a scan fails if a replica fails after its first rows. The scan is not
// repeated.
func TestScanIsWhole(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]error{"unavailable": unavailable, "invalid route": invalidRoute(0)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := begin(t, 2)
			table := create(t, b, 3, 2)
			for _, n := range b.nodes {
				n.set(func() { n.midway = fault })
			}
			if rows, err := scanIter(b.Cluster, table); !errors.Is(err, fault) {
				t.Errorf("%d rows, %v; want %v", rows, err, fault)
			}
			asked := 0
			for _, n := range b.nodes {
				n.set(func() { asked += n.asked })
			}
			if asked > 3 {
				t.Errorf("%d queries for 3 regions", asked)
			}
		})
	}
}

// TestScanEndsWithItsContext checks a scan whose context ends before all regions were read. It must
// return an error, and not a partial result.
func TestScanEndsWithItsContext(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	table := create(t, b, 3, 1)
	if rows, err := scanIter(b.Cluster, table); err != nil || rows != 12 {
		t.Fatal(rows, err) // also caches the route
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	iter, err := b.Scan(ctx, table, cluster.Query{})
	if err == nil {
		_, err = iter.Next()
		iter.Close()
	}
	if !errors.Is(err, context.Canceled) {
		t.Errorf("%v, want canceled", err)
	}
}

// TestScanWaits checks that a scan retries while no replica responds.
func TestScanWaits(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	table := create(t, b, 1, 1)
	n := b.nodes[0]
	n.set(func() { n.queries = []error{unavailable, invalidRoute(0), unavailable} })
	if rows, err := scanIter(b.Cluster, table); err != nil || rows != 4 {
		t.Errorf("%d rows, %v; want 4", rows, err)
	}
	n.set(func() {
		for range 1000 {
			n.queries = append(n.queries, unavailable)
		}
	})
	if _, err := scanIter(b.withShortTimeout(t, table), table); status.Code(err) != codes.Unavailable {
		t.Errorf("a scan while no replica responds: %v, want UNAVAILABLE", err)
	}
}

// TestScanClose checks that Close ends a scan that was not read to its end.
func TestScanClose(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	table := create(t, b, 8, 1)
	iter, err := b.Scan(t.Context(), table, cluster.Query{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := iter.Next(); err != nil {
		t.Fatal(err)
	}
	iter.Close()
	iter.Close()
}

// TestMetasrvAway checks that known tables stay readable and writable while no member responds.
func TestMetasrvAway(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	table := create(t, b, 2, 1)
	for _, away := range []bool{false, true} {
		if away {
			if err := b.member.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if ok, err := hasSchema(b.Cluster, "public"); !ok || err != nil {
			t.Errorf("away %t: schema: %t, %v", away, ok, err)
		}
		if list, err := b.Schemas(t.Context()); len(list) != 1 || err != nil {
			t.Errorf("away %t: schemas: %v, %v", away, list, err)
		}
		if _, err := b.Table(t.Context(), table.Name); err != nil {
			t.Errorf("away %t: table: %v", away, err)
		}
		if err := b.Write(t.Context(), cluster.Insert{Table: table, Rows: rows(3)}); err != nil {
			t.Errorf("away %t: write: %v", away, err)
		}
		if n, err := scanIter(b.Cluster, table); n != 8 || err != nil {
			t.Errorf("away %t: scan: %d, %v", away, n, err)
		}
	}
}

// TestMetasrvAwayIsQuick checks that statements don't wait until a call of metasrv has timed out.
// This applies to existing and to missing schemas, because the SQL engine asks for both. If a call
// needs a member, its error must name the cause only once.
func TestMetasrvAwayIsQuick(t *testing.T) {
	t.Parallel()
	b := begin(t, 0)
	c := b.another(t, cluster.Config{Client: membertest.Connect(t, b.member, client.Config{CallTimeout: time.Hour}), SchemaAge: time.Nanosecond})
	if ok, err := hasSchema(c, "public"); !ok || err != nil {
		t.Fatal(ok, err)
	}
	if err := b.member.Close(); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"public": true, "mysql": false} {
		if ok, err := hasSchema(c, name); ok != want || err != nil {
			t.Errorf("schema %s: %t, %v", name, ok, err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), shortTimeout)
	defer cancel()
	_, err := c.TableNames(ctx, "public")
	if err == nil || strings.Count(err.Error(), "refused") != 1 || strings.Contains(err.Error(), "desc =") ||
		status.Code(err) == codes.OK || !strings.Contains(err.Error(), b.member.GRPCAddr()) {
		t.Errorf("tables: %v", err)
	}
}

// TestSchemasChangedHere checks that the Cluster knows its own changes of schemas at once, even if
// its list is cached for long.
func TestSchemasChangedHere(t *testing.T) {
	t.Parallel()
	b := begin(t, 0)
	c := b.another(t, cluster.Config{SchemaAge: time.Hour})
	for _, exists := range []bool{false, true, false} {
		if ok, err := hasSchema(c, "s"); ok != exists || err != nil {
			t.Errorf("want %t: %t, %v", exists, ok, err)
		}
		change := c.CreateSchema
		if exists {
			change = c.DropSchema
		}
		if err := change(t.Context(), "s"); err != nil {
			t.Fatal(err)
		}
	}
}

func hasSchema(c *cluster.Cluster, name string) (bool, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	_, err := c.FindSchema(ctx, name)
	if errors.Is(err, metasrv.ErrSchemaNotFound) {
		return false, nil
	}
	return err == nil, err
}
