package regionsim

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/sleep"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/server"
)

// operatorHost is the host of operators and frontends.
const operatorHost = "10.0.2.1"

// endpoints are the client addresses of the members.
var endpoints = []string{"10.0.0.1:1", "10.0.0.2:1"}

// cluster has two members of metasrv, some datanodes, and clients that write to each region.
type cluster struct {
	t      *testing.T
	net    memnet.Net
	quorum *quorum
	// members are replaced by a restore, while leading is held.
	members  []*member
	timeouts timeouts
	// loadWindow is the members' Config.LoadWindow, or 0 for the default.
	loadWindow time.Duration
	// operator is the client of operators and frontends.
	operator *client.Client
	// frontend reports the failing writes.
	frontend *frontend.Frontend
	began    time.Time
	ctx      context.Context
	work     sync.WaitGroup
	// leading is held while the metasrv leader changes.
	leading chan struct{}
	// longOutages counts the faults of that kind, under leading.
	longOutages  int
	inLongOutage atomic.Bool
	// latency is the duration of a write to disk, and the delay of a response in the network.
	latency time.Duration
	// broken is the name of the guard that the datanodes lack, or "" for none.
	broken string
	constraints
	// pki is nil without TLS and roles. lacksAuth is a member that starts without --auth.
	pki       *pki
	lacksAuth string

	// mu guards the fields below, the datanodes and their disks. It must not be held during a wait.
	mu      sync.Mutex
	nodes   []*datanode
	severed map[[2]uint64]bool
	// requestsPass has the severed pairs that lose only their responses.
	requestsPass map[[2]uint64]bool
	// cutOff is the client address of a member that no datanode reaches, or "".
	cutOff string
	// unreached is the last time at which that member was seen to be the metasrv leader.
	unreached time.Time
	// neverShrink is set if region leaders never ask to remove a replica from an in-sync set.
	neverShrink bool
	// hasHashes is true once a log has a record of StartHash.
	hasHashes bool
	regions   []*region
	shared    sharedStorage
	// tables has the names of all tables. backups has earlier states, the oldest first.
	tables    []string
	backups   []*machine.View
	schemas   schemaHistory
	deletions map[uint64]*deletions // by table
	// restored is the time of the latest restore, or zero.
	restored time.Time
	// problems has the violations that the checks have found.
	problems []string
	// leases has the settings of the lease length, oldest first.
	leases []leaseSetting
	// countdownFrom is the highest longest_lease_ms of the current countdown, with margin.
	countdownFrom time.Duration
	// disks is the number of replaced disks.
	disks int
	// copyLimits has the limits of copies that metasrv has accepted, or nil.
	copyLimits *metasrvpb.SchedulerLimits
	// events is the log that a failed test prints.
	events []string
}

// newCluster starts the members. The first one is the metasrv leader.
func newCluster(ctx context.Context, t *testing.T, s *schedule) *cluster {
	lease := leaseSetting{length: heartbeat.DefaultConfig().Lease, since: time.Now()}
	c := &cluster{
		t: t, ctx: ctx, began: time.Now(), quorum: newQuorum(cmp.Or(s.version, machine.EntryVersion)), timeouts: s.timeouts, loadWindow: s.loadWindow, latency: s.latency, broken: s.broken,
		constraints: s.constraints, leases: []leaseSetting{lease}, severed: map[[2]uint64]bool{}, leading: make(chan struct{}, 1),
		requestsPass: map[[2]uint64]bool{},
	}
	c.shared.dropped = map[metasrv.TableID]bool{}
	c.quorum.onUnknownField = func(release string, field protoreflect.FullName) {
		t.Errorf("seed %d: members of %s stop at %s", s.seed, release, field)
	}
	if s.secured {
		c.pki, c.lacksAuth = newPKI(t), s.lacksAuth
		c.work.Go(c.changeCAs)
	}
	c.members = []*member{c.startMember(0), c.startMember(1)}
	c.work.Go(c.transferLeaderships)
	var err error
	if c.operator, err = client.New(c.clientConfig(c.net.Host(operatorHost))); err != nil {
		t.Fatal(err)
	}
	c.frontend = frontend.NewWithConfig(c.operator, frontend.Config{Name: "f1", Pinger: c, Routes: client.NewRouteCache(c.operator)})
	if err := c.quorum.lead(c.members[0]); err != nil {
		t.Fatal(err)
	}
	for i, rate := range s.rates {
		n := c.addNode(rate)
		n.oldRelease = s.releasedNodes
		c.setZoneAndCapacity(n)
		if i >= s.nodes {
			inGroup(n)
		}
		n.start()
	}
	return c
}

func (c *cluster) startMember(i int) *member {
	ip := fmt.Sprintf("10.0.0.%d", i+1)
	host := c.net.Host(ip)
	cfg := server.Default()
	cfg.NodeID, cfg.DataDir = fmt.Sprintf("m%d", i+1), c.t.TempDir()
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = ip+":1", ip+":2", ip+":3"
	cfg.Insecure, cfg.HTTPAllowUnauthenticated, cfg.Logger = true, true, logger()
	cfg.Network, cfg.Listen, cfg.DialMember = host, host.Listen, host.Dial
	cfg.SuspectAfter, cfg.DownAfter, cfg.RepairAfter = c.timeouts.suspectAfter, c.timeouts.downAfter, c.timeouts.repairAfter
	cfg.LoadWindow = cmp.Or(c.loadWindow, cfg.LoadWindow)
	if c.pki != nil {
		c.pki.replacing.Lock()
		defer c.pki.replacing.Unlock()
		cfg.TLS, cfg.Auth = c.pki.files[certs.RoleMember], cfg.NodeID != c.lacksAuth
	}
	m := &member{
		Node: c.quorum.node(), quorum: c.quorum, host: host, done: make(chan struct{}),
		record: &storagepb.MemberRecord{Id: cfg.NodeID, GrpcAddr: cfg.GRPCAddr, HttpAddr: cfg.HTTPAddr, RaftAddr: cfg.RaftAddr, CommandVersion: machine.EntryVersion},
	}
	s, err := server.StartOn(cfg, func(duties server.Duties) (server.Node, error) {
		m.duties = duties
		return m, nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
	m.server = s
	c.quorum.members[i].Store(m)
	return m
}

// leader returns the member that is the metasrv leader, and the other member.
func (c *cluster) leader() (leader, other *member) {
	if c.members[1].leads() {
		return c.members[1], c.members[0]
	}
	return c.members[0], c.members[1]
}

// clientConfig returns the configuration for a client on a host.
func (c *cluster) clientConfig(host *memnet.Host) client.Config {
	cfg := client.Config{
		Logger: logger(), AttemptTimeout: 500 * time.Millisecond, MaxBackoff: 200 * time.Millisecond,
		DialOptions: []grpc.DialOption{
			grpc.WithTransportCredentials(c.pki.credentials("admin")),
			grpc.WithContextDialer(host.Dial),
			grpc.WithConnectParams(grpc.ConnectParams{
				Backoff:           backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1.5, MaxDelay: 200 * time.Millisecond},
				MinConnectTimeout: 500 * time.Millisecond,
			}),
		},
	}
	cfg.Endpoints = endpoints
	return cfg
}

// end stops the whole cluster.
func (c *cluster) end() {
	for _, n := range c.nodes {
		n.wake()
		n.kill()
	}
	for _, n := range c.shared.nodes {
		n.kill()
	}
	c.work.Wait()
	c.frontend.Close()
	_ = c.operator.Close()
	c.stopMembers()
}

func (c *cluster) stopMembers() {
	for _, m := range c.members {
		m.depose()
	}
	for _, m := range c.members {
		if err := m.server.Close(); err != nil {
			c.t.Errorf("member %s does not end in order: %v", m.record.GetId(), err)
		}
	}
}

// problem records a violation. c.mu is held.
func (c *cluster) problem(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	c.event("PROBLEM: %s", text)
	c.problems = append(c.problems, text)
}

// event adds a line to the log of events. c.mu is held.
func (c *cluster) event(format string, args ...any) {
	line := fmt.Sprintf("%9.3f s  %s", time.Since(c.began).Seconds(), fmt.Sprintf(format, args...))
	c.events = append(c.events, line)
}

// note is like event, for callers that don't hold c.mu.
func (c *cluster) note(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.event(format, args...)
}

// pause waits for d. It returns false if the cluster ends first.
func (c *cluster) pause(d time.Duration) bool { return sleep.For(c.ctx, d) }

func logger() *slog.Logger {
	if os.Getenv("METASRV_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
}
