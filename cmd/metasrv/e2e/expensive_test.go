package e2e

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// refusals are the results of requests that a member may serve or refuse. Other codes mean that a
// request is wrong, and was no load.
var refusals = []codes.Code{codes.OK, codes.ResourceExhausted, codes.Unavailable, codes.DeadlineExceeded, codes.Canceled}

// greptimeRoute is the method Route of the GreptimeDB protocol.
const greptimeRoute = "/greptime.v1.meta.Router/Route"

// expensiveLoad sends the requests of TestExpensiveRequests to one member.
type expensiveLoad struct {
	conn  *grpc.ClientConn
	m     *member
	scale int
}

// Clients send the requests that cost the member most, all at the same time. Each is served or
// refused, and the member goes on. Afterwards it starts again with its state, and sends the state
// to another member. The test logs the p99 of small requests, and its ratio to the idle p99.
//
// OVERLOAD is a factor for the numbers of clients, nodes, and regions of each node. With 50, there
// are a million regions. CGROUP is a folder of a cgroup for the member, such as one with limited
// memory. With ONLY_READS=1, all expensive requests are reads.
func TestExpensiveRequests(t *testing.T) {
	e := expensiveLoad{scale: overloadFactor(t)}
	c := prepareCluster(t, t.TempDir())
	c.members = c.members[:1]
	c.members[0].group = os.Getenv("CGROUP")
	other := cloneCgroup(t, c.members[0].group)
	c.startAll()
	e.m = c.members[0]
	e.m.knowsItsLimit(t)
	e.fill(t)
	filled := peakMemory(t, e.m.PID())
	cl := c.client()
	probes := newProbes(t, cl, e.m.conn)
	idle := probes.measure(t, func() { time.Sleep(time.Duration(min(e.scale, 10)) * time.Second) })
	probes.report(t, idle, probes.measure(t, func() { e.runProcess(t) }))
	e.check(t, cl, "after the requests")
	t.Logf("peak memory %d MB, %d MB before the requests", peakMemory(t, e.m.PID())>>20, filled>>20)

	c.kill(e.m)
	began := time.Now()
	c.start(e.m)
	c.leader()
	t.Logf("the member answers %s after its next start", time.Since(began).Round(time.Millisecond))
	e.check(t, cl, "after a restart")

	joined := c.newcomer("m2")
	joined.group = other
	c.start(joined)
	c.connect(joined)
	if _, err := cl.Maintenance().AddMember(t.Context(), &metasrvpb.AddMemberRequest{Id: joined.ID, RaftAddr: joined.Raft}); err != nil {
		t.Fatal(err)
	}
	promote(t, cl, joined.ID)
	e.check(t, cl, "after another member has joined")
	t.Logf("peak memory %d MB since the restart, %d MB of the member that got the state",
		peakMemory(t, e.m.PID())>>20, peakMemory(t, joined.PID())>>20)
}

// check fails the test if the member has ended, or accepts no write.
func (e expensiveLoad) check(t *testing.T, cl *client.Client, when string) {
	t.Helper()
	select {
	case <-e.m.Done():
		t.Fatalf("%s, the member has ended: %v", when, e.m.State())
	default:
	}
	if _, err := cl.Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte("after"), Value: []byte("it")}); err != nil {
		t.Fatalf("a put %s: %v", when, err)
	}
}

// expensiveLoadVar makes the test binary send the expensive requests. It has the member's gRPC and
// HTTP addresses, and the scale.
const expensiveLoadVar = "E2E_EXPENSIVE_LOAD"

// runProcess sends the requests from another process, so that their goroutines don't delay the
// probes. In a measurement, that process has a low priority: real clients have their own machines.
func (e expensiveLoad) runProcess(t *testing.T) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	if e.scale > 1 {
		cmd = exec.CommandContext(t.Context(), "nice", "-n", "10", os.Args[0])
	}
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s %s %d", expensiveLoadVar, e.m.GRPC, e.m.HTTP, e.scale))
	out, err := cmd.CombinedOutput()
	t.Logf("expensive requests:\n%s", out)
	if err != nil {
		t.Error(err)
	}
}

// sendExpensiveLoad is the main function of the process that runProcess starts.
func sendExpensiveLoad() (err error) {
	e := expensiveLoad{m: &member{}}
	if _, err := fmt.Sscan(os.Getenv(expensiveLoadVar), &e.m.GRPC, &e.m.HTTP, &e.scale); err != nil {
		return err
	}
	e.conn, err = grpc.NewClient(e.m.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30), grpc.MaxCallSendMsgSize(1<<30)))
	if err != nil {
		return err
	}
	defer func() { _ = e.conn.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	var sending errgroup.Group
	reads := map[string]func(context.Context) error{
		"a table named 200,000 times":       e.route,
		"lists that nobody waits for":       e.abandonLists,
		"lists without a limit":             e.listAll,
		"the routes of all tables":          e.routeAll,
		"questions about the whole cluster": e.scan,
	}
	kinds := map[string]func(context.Context) error{
		"waiters for one lock":              e.lock,
		"results that nobody acknowledges":  e.keepResults,
		"registrations with other ids":      e.register,
		"tables that are never committed":   e.create,
		"bodies that are sent byte by byte": e.sendSlowBodies,
	}
	if os.Getenv("ONLY_READS") != "" {
		clear(kinds)
	}
	maps.Copy(kinds, reads)
	for name, send := range kinds {
		sending.Go(func() error {
			began := time.Now()
			err := send(ctx)
			fmt.Printf("%s: %s, last refusal: %v\n", name, time.Since(began).Round(time.Millisecond), err)
			if !slices.Contains(refusals, status.Code(err)) {
				return fmt.Errorf("%s: this is no refusal because of load: %w", name, err)
			}
			return nil
		})
	}
	return sending.Wait()
}

// fill creates nodes and tables, and keeps the nodes alive until the test ends.
func (e expensiveLoad) fill(t *testing.T) {
	t.Helper()
	size := strconv.Itoa(20 * e.scale)
	cmd := exec.CommandContext(t.Context(), metactl, "bench", "heartbeat", "--nodes", size, "--regions", size, "--regions-per-table", "10",
		"--warmup", "0", "--duration", "1h", "--keep", "--timeout", waitLimit.String(), "--endpoints", e.m.GRPC)
	says, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	late := time.AfterFunc(time.Duration(e.scale)*waitLimit, func() { _ = cmd.Process.Kill() })
	defer late.Stop()
	lines, said := bufio.NewScanner(says), []string(nil)
	for lines.Scan() {
		if said = append(said, lines.Text()); strings.Contains(lines.Text(), "measuring") {
			go func() {
				for lines.Scan() { // otherwise the program would wait for a reader
				}
			}()
			return
		}
	}
	t.Fatalf("no regions: %s", strings.Join(said, "\n"))
}

// each calls send in n goroutines, and returns the last error.
func each(n int, send func(i int) error) error {
	var last atomic.Pointer[error]
	var sending sync.WaitGroup
	for i := range n {
		sending.Go(func() {
			if err := send(i); err != nil {
				last.Store(&err)
			}
		})
	}
	sending.Wait()
	if err := last.Load(); err != nil {
		return *err
	}
	return nil
}

func (e expensiveLoad) route(ctx context.Context) error {
	tables, err := metasrvpb.NewCatalogClient(e.conn).ListTables(ctx, &metasrvpb.ListTablesRequest{Limit: 1})
	if err != nil {
		return err
	}
	ids := slices.Repeat([]uint64{tables.GetTables()[0].GetId()}, 200_000)
	names := slices.Repeat([]*metasrvpb.TableName{tables.GetTables()[0].GetTableName()}, 20_000)
	return each(10*e.scale, func(i int) error {
		if i%10 == 0 {
			return e.conn.Invoke(ctx, greptimeRoute, &metasrvpb.RouteRequest{TableNames: names}, &emptypb.Empty{})
		}
		_, err := metasrvpb.NewRouterClient(e.conn).Route(ctx, &metasrvpb.RouteRequest{TableIds: ids})
		return err
	})
}

// routeAll asks for the largest responses that are sent, in both protocols: the routes of all
// tables, and of half of them.
func (e expensiveLoad) routeAll(ctx context.Context) error {
	tables, err := metasrvpb.NewCatalogClient(e.conn).ListTables(ctx, &metasrvpb.ListTablesRequest{View: metasrvpb.TableView_TABLE_VIEW_NAME})
	if err != nil {
		return err
	}
	var ids []uint64
	for _, table := range tables.GetTables() {
		ids = append(ids, table.GetId())
	}
	methods := []string{metasrvpb.Router_Route_FullMethodName, greptimeRoute}
	return each(4, func(i int) error {
		// An empty message keeps the response undecoded, so that this process needs little memory.
		return e.conn.Invoke(ctx, methods[i%2], &metasrvpb.RouteRequest{TableIds: ids[:len(ids)/(1+i/2)]}, &emptypb.Empty{})
	})
}

// scan sends small requests with small responses, for which the member looks at all nodes or
// regions.
func (e expensiveLoad) scan(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	cluster := metasrvpb.NewClusterClient(e.conn)
	return each(30*e.scale, func(i int) (err error) {
		switch i % 3 {
		case 0:
			_, err = cluster.Stats(ctx, &metasrvpb.StatsRequest{})
		case 1:
			_, err = cluster.ListNodes(ctx, &metasrvpb.ListNodesRequest{Limit: 1})
		case 2:
			_, err = cluster.ListRegions(ctx, &metasrvpb.ListRegionsRequest{OnlyProblems: true, Limit: 1})
		}
		return err
	})
}

func (e expensiveLoad) abandonLists(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	return each(10*e.scale, func(int) error { return e.list(ctx) })
}

func (e expensiveLoad) listAll(ctx context.Context) error {
	return each(4, func(int) error { return e.list(ctx) })
}

func (e expensiveLoad) list(ctx context.Context) error {
	_, err := metasrvpb.NewClusterClient(e.conn).ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
	return err
}

func (e expensiveLoad) lock(ctx context.Context) error {
	locks := metasrvpb.NewLockClient(e.conn)
	return each(20*e.scale, func(int) error {
		held, err := locks.Lock(ctx, &metasrvpb.LockRequest{Name: []byte("one"), ExpireSecs: 60})
		if err == nil {
			_, err = locks.Unlock(ctx, &metasrvpb.UnlockRequest{Key: held.GetKey()})
		}
		return err
	})
}

// keepResults sends small writes whose results have a large value.
func (e expensiveLoad) keepResults(ctx context.Context) error {
	store := metasrvpb.NewStoreClient(e.conn)
	if _, err := store.Put(ctx, &metasrvpb.PutRequest{Key: []byte("large"), Value: make([]byte, 800<<10)}); err != nil {
		return err
	}
	return each(2*e.scale, func(i int) error {
		session, err := metasrvpb.NewClusterClient(e.conn).OpenSession(ctx, &metasrvpb.OpenSessionRequest{})
		if err != nil {
			return err
		}
		for n := range uint64(20) {
			_, err = store.Txn(ctx, &metasrvpb.TxnRequest{
				Header: &metasrvpb.RequestHeader{RequestId: &metasrvpb.RequestId{Session: session.GetSession(), Sequence: n + 1}},
				Success: []*metasrvpb.TxnOp{
					{Op: &metasrvpb.TxnOp_Put{Put: &metasrvpb.PutRequest{Key: fmt.Appendf(nil, "small%d", i), Value: []byte("1")}}},
					{Op: &metasrvpb.TxnOp_Range{Range: &metasrvpb.RangeRequest{Key: []byte("large")}}},
				},
			})
		}
		return err
	})
}

func (e expensiveLoad) register(ctx context.Context) error {
	return each(20*e.scale, func(i int) error {
		var refused error
		for n := range 10 {
			ctx, cancel := context.WithCancel(ctx)
			stream, err := metasrvpb.NewHeartbeatClient(e.conn).Heartbeat(ctx)
			if err == nil {
				id := uint64(1_000_000 + 10*i + n)
				err = stream.Send(&metasrvpb.HeartbeatRequest{
					Peer: &metasrvpb.Peer{Id: id, Addr: fmt.Sprintf("127.0.0.1:%d", 10_000+id%10_000)}, Sequence: 1,
					Node: &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, StorageUuid: fmt.Sprint(id), RegistrationNonce: id, KeepsLeases: true},
				})
			}
			if err == nil {
				_, err = stream.Recv()
			}
			cancel()
			if err != nil {
				refused = err
			}
		}
		return refused
	})
}

func (e expensiveLoad) create(ctx context.Context) error {
	return each(20*e.scale, func(i int) error {
		_, err := metasrvpb.NewRouterClient(e.conn).Create(ctx, &metasrvpb.CreateRequest{
			TableName:  &metasrvpb.TableName{CatalogName: "greptime", SchemaName: "public", TableName: fmt.Sprintf("unfinished%d", i)},
			Partitions: []*metasrvpb.Partition{{}},
		})
		if status.Code(err) == codes.FailedPrecondition && strings.Contains(err.Error(), "datanode") {
			return nil // on a busy machine, the heartbeats of the datanodes are late
		}
		return err
	})
}

// sendSlowBodies sends requests to the HTTP port whose bodies never end.
func (e expensiveLoad) sendSlowBodies(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return each(20*e.scale, func(int) error {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", e.m.HTTP)
		if err != nil {
			return nil // the member may refuse the connection
		}
		defer func() { _ = conn.Close() }()
		_, err = fmt.Fprintf(conn, "POST /v1/health HTTP/1.1\r\nHost: m\r\nContent-Length: 1000000\r\n\r\n")
		for err == nil && ctx.Err() == nil {
			time.Sleep(time.Second)
			_, err = conn.Write([]byte("x"))
		}
		return nil // the member may close the connection
	})
}
