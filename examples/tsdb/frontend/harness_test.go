package frontend_test

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server"

	"github.com/metasrv/metasrv/examples/tsdb/datanode"
	"github.com/metasrv/metasrv/examples/tsdb/frontend"
	"github.com/metasrv/metasrv/examples/tsdb/internal/security"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/links"
	"github.com/metasrv/metasrv/internal/ports"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/golang/glog.(*loggingT).flushDaemon"),
		goleak.IgnoreAnyFunction("github.com/dlclark/regexp2/v2.runClock"), // ends with the last timeout
		goleak.IgnoreAnyFunction("github.com/dolthub/vitess/go/mysql.init.0.func1"))
}

// waitLimit is the timeout for every condition that a test waits for.
const waitLimit = time.Minute

// logger returns a logger that writes to standard error if TSDB_TEST_LOG is set.
func logger() *slog.Logger {
	if os.Getenv("TSDB_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// system has a metasrv member, datanodes and a frontend in the test process. They use real sockets
// and files. Tests with a system are not parallel, because the SQL engine keeps state in package
// variables.
type system struct {
	t       testing.TB
	metasrv *server.Server
	client  *client.Client
	nodes   map[uint64]*runner
	db      *sql.DB
	http    string
	sqlAddr string
	// ca signs the certificate of the metasrv member. If it is nil, the member has no TLS.
	ca *certstest.CA
	// files returns the certificate of a datanode or a frontend. If it is nil, they have none.
	files func(name, role string) client.TLSFiles
	// allowPlaintext is a setting of the member, the frontend and the datanodes.
	allowPlaintext bool
	// anyone has the files of the frontend's clients.
	anyone client.TLSFiles
	// timeout is the timeout of the frontend for writes and reads. The default is waitLimit.
	timeout time.Duration
	// zone is the zone of the frontend. Datanode n is in "zone-n".
	zone string
	// network, if set, has the proxy "dN" in front of datanode N.
	network *links.ProxyNetwork
	// defaultTimes keeps metasrv's default heartbeat interval and lease.
	defaultTimes bool
	// dirs, if set, has the data folders of the first datanodes.
	dirs []string
	// frontendNumber tells apart frontends that run at the same time.
	frontendNumber metasrv.NodeID
	// stopFrontend stops the frontend, so that startFrontend can start another one.
	stopFrontend func()
	// heartbeatInterval replaces the short interval of the tests, unless it is 0.
	heartbeatInterval time.Duration
}

// runner is a server that runs until it is stopped.
type runner struct {
	stop context.CancelFunc
	done chan error
	addr string
	dir  string
}

func (r *runner) end(t testing.TB) {
	t.Helper()
	r.stop()
	if err := <-r.done; err != nil {
		t.Error(err)
	}
}

func start(t *testing.T, datanodes int) *system {
	t.Helper()
	return startSystem(&system{t: t}, datanodes)
}

func startSystem(s *system, datanodes int) *system {
	t := s.t
	t.Helper()
	s.nodes = map[uint64]*runner{}
	s.startMetasrv()
	addrs, err := ports.ReserveAddrs(datanodes) // nobody else takes them while a datanode is away
	if err != nil {
		t.Fatal(err)
	}
	for i, addr := range addrs {
		if i == len(s.dirs) {
			s.dirs = append(s.dirs, t.TempDir())
		}
		s.startDatanode(uint64(i+1), addr, s.dirs[i])
	}
	s.startFrontend()
	s.eventually("all nodes are live", func() bool { return s.live() == datanodes+1 })
	return s
}

// clientConfig returns the certificate of a datanode or a frontend.
func (s *system) clientConfig(name, role string) client.Config {
	if s.files == nil {
		return client.Config{}
	}
	return client.Config{TLS: s.files(name, role)}
}

// shortTimeout is the length of leases and timeouts whose end a test waits for. A pause of a busy
// machine must not end them.
const shortTimeout = 10 * time.Second

func (s *system) startMetasrv() {
	s.t.Helper()
	cfg := membertest.SocketConfig(s.t)
	cfg.Logger = logger()
	if !s.defaultTimes {
		cfg.HeartbeatInterval, cfg.RegionLease = cmp.Or(s.heartbeatInterval, 100*time.Millisecond), shortTimeout
		cfg.SuspectAfter, cfg.DownAfter = shortTimeout, 2*shortTimeout
	}
	var admin client.TLSFiles
	if s.ca != nil {
		cfg.TLS, admin = s.ca.Member("m1"), s.ca.Client("alice", "admin")
		cfg.AllowPlaintext, cfg.Auth = s.allowPlaintext, !s.allowPlaintext
	}
	s.metasrv = membertest.Start(s.t, cfg)
	s.client = membertest.Connect(s.t, s.metasrv, client.Config{TLS: admin, CallTimeout: waitLimit})
	// On a slow machine, a move by the balancer would lock a region that a test wants to change.
	off := &metasrvpb.PolicySetting{Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, Mode: metasrvpb.PolicyMode_POLICY_MODE_OFF}
	request := &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Policy{Policy: off}}
	if _, err := s.client.Scheduler().ConfigureScheduler(s.t.Context(), request); err != nil {
		s.t.Fatal(err)
	}
}

func (s *system) startDatanode(id uint64, listen, dir string) {
	s.t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	r := &runner{stop: stop, done: make(chan error, 1), dir: dir}
	listening := make(chan string, 1)
	own := s.clientConfig(fmt.Sprintf("dn%d", id), "datanode")
	var advertise string
	if s.network != nil {
		var err error
		if advertise, err = s.network.StartProxy(fmt.Sprint("d", id), listen); err != nil {
			s.t.Fatal(err)
		}
	}
	go func() {
		r.done <- datanode.Run(ctx, datanode.Config{
			NodeID: metasrv.NodeID(id), Listen: listen, Advertise: advertise, DataDir: dir, Metasrv: []string{s.metasrv.GRPCAddr()},
			Client: own, AllowPlaintext: s.allowPlaintext && s.files != nil,
			Zone: fmt.Sprint("zone-", id), Logger: logger(), OnListen: func(addr string) { listening <- addr },
		})
	}()
	select {
	case r.addr = <-listening:
	case err := <-r.done:
		s.t.Fatalf("datanode %d: %v", id, err)
	}
	s.nodes[id] = r
	s.t.Cleanup(func() {
		if s.nodes[id] == r {
			r.end(s.t)
		}
	})
}

// stopDatanode stops a datanode. startDatanode can restart it with the same address and folder.
func (s *system) stopDatanode(id uint64) *runner {
	s.t.Helper()
	r := s.nodes[id]
	delete(s.nodes, id)
	r.end(s.t)
	return r
}

func (s *system) startFrontend() {
	s.t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	r := &runner{stop: stop, done: make(chan error, 1)}
	listening := make(chan [2]string, 1)
	own := s.clientConfig("frontend", "frontend")
	go func() {
		r.done <- frontend.Run(ctx, frontend.Config{
			NodeID: frontend.DefaultNodeID + s.frontendNumber, MySQLListen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0", Timeout: cmp.Or(s.timeout, waitLimit),
			Metasrv: []string{s.metasrv.GRPCAddr()}, Logger: logger(), Zone: s.zone,
			Client: own, AllowPlaintext: s.allowPlaintext && s.files != nil,
			OnListen: func(mysqlAddr, httpAddr string) { listening <- [2]string{mysqlAddr, httpAddr} },
		})
	}()
	select {
	case addrs := <-listening:
		s.sqlAddr, s.http = addrs[0], "http://"+addrs[1]
	case err := <-r.done:
		s.t.Fatalf("frontend: %v", err)
	}
	if !s.anyone.IsZero() {
		s.http = "https" + strings.TrimPrefix(s.http, "http")
	}
	db := s.openSQL(s.anyone)
	s.db = db
	s.stopFrontend = sync.OnceFunc(func() {
		_ = db.Close()
		http.DefaultClient.CloseIdleConnections()
		r.end(s.t)
	})
	s.t.Cleanup(s.stopFrontend)
}

// openSQL returns a pool of connections to the frontend. With files, they are encrypted.
func (s *system) openSQL(files client.TLSFiles) *sql.DB {
	s.t.Helper()
	connector, err := security.NewMySQLConnector(s.sqlAddr, "public", files)
	if err != nil {
		s.t.Fatal(err)
	}
	return sql.OpenDB(connector)
}

func (s *system) live() int {
	resp, err := s.client.Cluster().ListNodes(s.t.Context(), &metasrvpb.ListNodesRequest{})
	if err != nil {
		s.t.Fatal(err)
	}
	n := 0
	for _, node := range resp.GetNodes() {
		// A new cluster records abilities only after it has raised its version.
		if node.GetState() == metasrvpb.NodeState_NODE_STATE_LIVE && len(node.GetInfo().GetAbilities()) > 0 {
			n++
		}
	}
	return n
}

func (s *system) eventually(what string, holds func() bool) {
	s.t.Helper()
	testwait.Poller{Timeout: waitLimit, Interval: 5 * time.Millisecond}.Until(s.t, what, holds)
}

func (s *system) exec(statement string) {
	s.t.Helper()
	if _, err := s.db.Exec(statement); err != nil {
		s.t.Fatalf("%s: %v", statement, err)
	}
}

// query returns the rows of a query. Each row is a line, and its values are separated by "|".
func (s *system) query(statement string) string {
	s.t.Helper()
	rows, err := tryQuery(s.db, statement)
	if err != nil {
		s.t.Fatalf("%s: %v", statement, err)
	}
	return strings.Join(rows, "\n")
}

func tryQuery(db *sql.DB, statement string) ([]string, error) {
	rows, err := db.Query(statement)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	columns, err := rows.Columns()
	if err != nil {
		return nil, err
	}
	var lines []string
	for rows.Next() {
		values := make([]sql.NullString, len(columns))
		into := make([]any, len(columns))
		for i := range values {
			into[i] = &values[i]
		}
		if err := rows.Scan(into...); err != nil {
			return nil, err
		}
		fields := make([]string, len(columns))
		for i, v := range values {
			fields[i] = "NULL"
			if v.Valid {
				fields[i] = v.String
			}
		}
		lines = append(lines, strings.Join(fields, "|"))
	}
	return lines, rows.Err()
}

// post sends line protocol. It returns the status and the body of the response.
func (s *system) post(query, body string) (int, string) {
	s.t.Helper()
	resp, err := http.Post(s.http+"/write"+query, "text/plain", strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}
