package sim

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/server"
)

// clients is the host on which all clients run.
const clients = "clients"

// cluster is a simulated network in this process, with machines and the members that run on them.
type cluster struct {
	t        *testing.T
	net      memnet.Net
	dir      string
	schedule schedule
	members  []*member
	library  *client.Client
	operator *operator
	// transferring is held while the leadership is transferred.
	transferring lock
	// crashing is held while a member crashes: only one goroutine may wait until no other runs.
	crashing lock
	// zombies waits for crashed processes that are still closing. supervisors waits for the
	// goroutines that run supervise.
	zombies, supervisors sync.WaitGroup
	ended                chan struct{}
	logs                 logMatching
	began                time.Time

	problemsMu sync.Mutex
	problems   []string
}

// member is a machine, with the cluster member that runs on it.
type member struct {
	// ip is the address of the machine. It is not a name, because gRPC would ask the operating
	// system for its address.
	ip string
	// port is the raft port. It changes when the member gets another address.
	port int
	// mu guards id and restarts. They change only while busy is held, so its holder reads them
	// without mu.
	mu sync.Mutex
	// id is the id of the member, "" while the machine has none.
	id string
	// restarts counts the earlier processes of the member.
	restarts int
	// exits counts the processes on the machine that have ended by themselves.
	exits int
	// server is nil while the member isn't running.
	server *server.Server
	config server.Config
	host   *memnet.Host
	conn   *grpc.ClientConn
	disk   *disk
	// busy is held while a fault affects the member. It isn't a sync.Mutex, because simulated time
	// stands still while a goroutine waits for one.
	busy lock
}

// lock is a mutex that is made of a channel.
type lock chan struct{}

func (l lock) Lock()   { l <- struct{}{} }
func (l lock) Unlock() { <-l }

// TryLock takes the lock if it is free.
func (l lock) TryLock() bool {
	select {
	case l <- struct{}{}:
		return true
	default:
		return false
	}
}

// newCluster starts the members. Their data folders are in dir.
func newCluster(t *testing.T, s schedule, dir string) *cluster {
	c := &cluster{t: t, dir: dir, schedule: s, began: time.Now(), ended: make(chan struct{}), transferring: make(lock, 1), crashing: make(lock, 1)}
	c.operator = newOperator(c)
	for i, usual := range s.disks {
		m := &member{ip: fmt.Sprintf("10.0.0.%d", i+1), port: 2, busy: make(lock, 1), disk: newDisk(s.seed, uint64(i), usual)}
		c.members = append(c.members, m)
		m.conn = c.dial(m.grpc())
	}
	c.setLinks()
	for _, m := range c.members[:s.initialMembers] {
		c.operator.assignMember(m, initial)
	}
	for i := range s.initialMembers {
		c.start(i)
	}
	c.library = c.newLibrary()
	return c
}

// dial returns a connection from the clients' host to a member, for single requests.
func (c *cluster) dial(addr string) *grpc.ClientConn {
	conn, err := grpc.NewClient(addr, c.dialOptions()...)
	if err != nil {
		c.t.Fatal(err)
	}
	return conn
}

func (c *cluster) dialOptions() []grpc.DialOption {
	host := c.net.Host(clients)
	return []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(host.Dial),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1.5, MaxDelay: 200 * time.Millisecond},
			MinConnectTimeout: 500 * time.Millisecond,
		}),
	}
}

// newLibrary returns a client that knows all members.
func (c *cluster) newLibrary() *client.Client {
	var endpoints []string
	for _, m := range c.members {
		endpoints = append(endpoints, m.grpc())
	}
	return c.newLibraryOf(endpoints...)
}

// newLibraryOf returns a client with these endpoints.
func (c *cluster) newLibraryOf(endpoints ...string) *client.Client {
	cl, err := client.New(client.Config{
		Endpoints: endpoints, DialOptions: c.dialOptions(), AttemptTimeout: 200 * time.Millisecond, MaxBackoff: 100 * time.Millisecond,
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return cl
}

// processName returns the name of a member's current process.
func (m *member) processName() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return fmt.Sprintf("%s%d", m.id, m.restarts)
}

func (m *member) grpc() string { return m.ip + ":1" }
func (m *member) raft() string { return fmt.Sprintf("%s:%d", m.ip, m.port) }

// folder returns the data folder of a member's current process.
func (c *cluster) folder(m *member) string { return filepath.Join(c.dir, m.processName()) }

// start starts a member with the data in its folder.
func (c *cluster) start(i int) {
	m := c.members[i]
	m.host = c.net.Host(m.ip)
	cfg := server.Default()
	cfg.NodeID, cfg.DataDir = m.id, c.folder(m)
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = m.grpc(), m.raft(), m.ip+":3"
	cfg.Insecure = true
	cfg.Zone = fmt.Sprint("zone-", i)
	if c.schedule.hidesAddresses {
		cfg.AdvertiseGRPCAddr = fmt.Sprintf("172.17.0.%d:1", i+1)
		c.net.Hold(clients, cfg.AdvertiseGRPCAddr)
	}
	cfg.Logger = logger()
	if !c.schedule.detectsFailures {
		cfg.SuspectAfter, cfg.DownAfter, cfg.RepairAfter = time.Hour, 2*time.Hour, 0
	}
	cfg.ShutdownTimeout = time.Second
	cfg.Network, cfg.Listen = m.host, m.host.Listen
	cfg.Timing, cfg.Log, cfg.LogStore = c.schedule.timing[i], c.schedule.retention, c.schedule.logStore
	cfg.SessionTTL = c.schedule.sessionTTL
	if c.schedule.hasPriorities {
		cfg.LeaderPriority = new(uint32(i % 3))
	}
	if c.schedule.large {
		cfg.LogCacheBytes = 1
	}
	cfg.Disk, cfg.LogDisk = m.disk.write, c.logDisk(m)
	cfg.InitialClusterState, cfg.InitialCluster = c.operator.initialCluster(m)
	s, err := server.Start(cfg)
	for err != nil && strings.Contains(err.Error(), "advertises the address") && c.operator.moved(m) {
		// The member has another address than before, and no other member has confirmed it yet.
		time.Sleep(100 * time.Millisecond)
		s, err = server.Start(cfg)
	}
	switch {
	case c.operator.mayEnd(m.id, err):
		c.logf("member %s does not start: %v", m.processName(), err)
		return
	case err != nil:
		c.problem("member %s does not start: %v", m.processName(), err)
		return
	}
	m.server, m.config = s, cfg
	c.supervisors.Go(func() { c.supervise(i, s) })
}

// logDisk returns the function that makes the calls to a member's log. It compares each write with
// the logs of the other members.
func (c *cluster) logDisk(m *member) func(logstore.Call, func() error) error {
	folder, name := c.folder(m), m.processName()
	return func(call logstore.Call, do func() error) error {
		err := m.disk.call(call, do)
		if err != nil {
			return err
		}
		if wrong := c.logs.note(folder, call); wrong != "" {
			c.problem("the log of member %s doesn't match the logs of other members: %s", name, wrong)
		}
		return nil
	}
}

// supervise restarts a member that has ended by itself.
func (c *cluster) supervise(i int, s *server.Server) {
	m := c.members[i]
	select {
	case <-s.Done():
	case <-c.ended:
		return
	}
	m.busy.Lock()
	defer m.busy.Unlock()
	if m.server != s {
		return // a fault has stopped the member first
	}
	err := s.Node().Err()
	c.logf("member %s ended by itself: %v", m.processName(), err)
	removed := c.operator.mayEnd(m.id, err)
	if !mayExit(err) && !removed {
		c.problem("member %s has failed: %v", m.processName(), err)
	}
	c.crash(m)
	if m.exits++; m.exits > maxExits {
		c.problem("member %s ends by itself again and again: %v", m.processName(), err)
		return
	}
	if !removed {
		c.start(i)
	}
}

// maxExits is how often a member is restarted after it has ended by itself. If a fault ends each of
// its processes at once, no simulated time would pass, and the schedule would never end.
const maxExits = 20

// mayExit reports whether a member may stop with err. There is only one such error for members with
// undamaged data.
func mayExit(err error) bool {
	return err != nil && strings.Contains(err.Error(), "raft can't go on from there without a restart")
}

// crash ends a member like kill -9. Its next process finds everything that was written.
func (c *cluster) crash(m *member) {
	c.crashing.Lock()
	defer c.crashing.Unlock()
	c.net.Crash(m.host)
	// No goroutine runs now, so the files don't change while they are copied.
	synctest.Wait()
	old, server := c.folder(m), m.server
	m.server = nil
	m.mu.Lock()
	m.restarts++
	m.mu.Unlock()
	if err := copyFolder(c.folder(m), old); err != nil {
		c.t.Error(err)
	}
	c.logs.copied(c.folder(m), old)
	// The old process can't reach any other, and its folder isn't used any more.
	c.zombies.Go(func() { _ = server.Close() })
}

// stop stops a member in an orderly way.
func (c *cluster) stop(m *member) {
	if err := m.server.Close(); err != nil && !mayExit(err) && !c.operator.mayEnd(m.id, err) {
		c.problem("member %s does not end in order: %v", m.processName(), err)
	}
	m.server = nil
	old := c.folder(m)
	m.mu.Lock()
	m.restarts++
	m.mu.Unlock()
	if err := os.Rename(old, c.folder(m)); err != nil {
		c.t.Error(err)
	}
	c.logs.copied(c.folder(m), old)
}

// end stops all members and clients.
func (c *cluster) end() {
	close(c.ended)
	_ = c.library.Close()
	c.supervisors.Wait()
	for _, m := range c.members {
		_ = m.conn.Close()
		if m.server != nil {
			c.stop(m)
		}
	}
	c.zombies.Wait()
}

// problem records a fault that clients don't see.
func (c *cluster) problem(format string, args ...any) {
	c.problemsMu.Lock()
	defer c.problemsMu.Unlock()
	c.problems = append(c.problems, fmt.Sprintf(format, args...))
}

func logger() *slog.Logger {
	if os.Getenv("METASRV_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
}
