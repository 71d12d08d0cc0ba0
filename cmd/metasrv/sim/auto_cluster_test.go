package sim

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/server"
)

// autoCluster is five machines whose members share one configuration with raftfsm.ClusterAuto.
type autoCluster struct {
	t *testing.T
	// base provides the network and clients. It has no members.
	base cluster
	dir  string
	// config is the configuration of the next starts.
	config   server.Config
	machines [8]autoMachine
	// dnsDown makes the name in Config.Peers unresolvable.
	dnsDown atomic.Bool
	// staleAddr is a raft address whose dials hang, or nil.
	staleAddr atomic.Pointer[string]
	zombies   sync.WaitGroup
}

type autoMachine struct {
	folder string
	host   *memnet.Host
	// server is nil while no member runs.
	server *server.Server
	inDNS  atomic.Bool
}

// staleNetwork drops the dials to one address.
type staleNetwork struct {
	*memnet.Host
	staleAddr *atomic.Pointer[string]
}

func (n staleNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if stale := n.staleAddr.Load(); stale != nil && *stale == addr {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return n.Host.Dial(ctx, addr)
}

func ipOf(machine int) string { return fmt.Sprintf("10.0.0.%d", machine+1) }

// inAutoCluster runs a test in simulated time. The first three machines are the initial members.
func inAutoCluster(t *testing.T, test func(t *testing.T, c *autoCluster)) {
	dir := filepath.Join(root, t.Name())
	defer os.RemoveAll(dir)
	synctest.Test(t, func(t *testing.T) {
		c := &autoCluster{t: t, base: cluster{t: t}, dir: dir, config: server.Default()}
		c.check(os.MkdirAll(dir, 0o700))
		c.config.Insecure, c.config.Logger, c.config.MinFreeDisk = true, logger(), 0
		c.config.InitialClusterState, c.config.ReplaceLostMember = raftfsm.ClusterAuto, true
		c.config.Peers, c.config.LookupHost = []string{"members:2"}, c.lookupHost
		c.setInitialMembers(3)
		c.wipe(c.allMachines()...)
		defer c.zombies.Wait()
		defer c.kill(c.allMachines()...)
		test(t, c)
	})
}

func (c *autoCluster) allMachines() (all []int) {
	for i := range c.machines {
		all = append(all, i)
	}
	return all
}

func (c *autoCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *autoCluster) setInitialMembers(count int) {
	c.config.InitialCluster = nil
	for i := range count {
		c.config.InitialCluster = append(c.config.InitialCluster, raftfsm.Server{ID: fmt.Sprint("m", i), RaftAddr: ipOf(i) + ":2"})
	}
}

func (c *autoCluster) lookupHost(context.Context, string) (ips []string, _ error) {
	if c.dnsDown.Load() {
		return nil, errors.New("no such host")
	}
	for i := range c.machines {
		if c.machines[i].inDNS.Load() {
			ips = append(ips, ipOf(i))
		}
	}
	return ips, nil
}

func (c *autoCluster) newFolder() string {
	dir, err := os.MkdirTemp(c.dir, "")
	c.check(err)
	return dir
}

func (c *autoCluster) tryStart(i int) (err error) {
	m, cfg := &c.machines[i], c.config
	m.host = c.base.net.Host(ipOf(i))
	m.inDNS.Store(true)
	cfg.NodeID, cfg.DataDir = fmt.Sprint("m", i), m.folder
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = ipOf(i)+":1", ipOf(i)+":2", ipOf(i)+":3"
	cfg.Network, cfg.Listen, cfg.DialMember = staleNetwork{m.host, &c.staleAddr}, m.host.Listen, m.host.Dial
	m.server, err = server.Start(cfg)
	return err
}

// start starts members. It kills those that run.
func (c *autoCluster) start(machines ...int) {
	c.t.Helper()
	c.kill(machines...)
	for _, i := range machines {
		c.check(c.tryStart(i))
	}
}

// kill ends members like kill -9.
func (c *autoCluster) kill(machines ...int) {
	for _, i := range machines {
		m := &c.machines[i]
		if m.server == nil {
			continue
		}
		c.base.net.Crash(m.host)
		synctest.Wait()
		killed, folder := m.server, m.folder
		m.server, m.folder = nil, c.newFolder()
		m.inDNS.Store(false)
		c.check(os.CopyFS(m.folder, os.DirFS(folder)))
		c.zombies.Go(func() { _ = killed.Close() })
	}
}

// wipe kills members, and gives them empty folders.
func (c *autoCluster) wipe(machines ...int) {
	c.kill(machines...)
	for _, i := range machines {
		c.machines[i].folder = c.newFolder()
	}
}

func (c *autoCluster) node(i int) server.Node { return c.machines[i].server.Node() }

func (c *autoCluster) id(i int) string { return c.machines[i].server.MemberID() }

// leader returns the machine of the metasrv leader, or -1.
func (c *autoCluster) leader() int {
	for i := range c.machines {
		if c.machines[i].server == nil {
			continue
		}
		if _, leads := c.node(i).Leadership(); leads {
			return i
		}
	}
	return -1
}

// voters returns the ids of the voters that the metasrv leader knows.
func (c *autoCluster) voters() []string {
	if i := c.leader(); i >= 0 {
		return c.votersKnownTo(i)
	}
	return nil
}

func (c *autoCluster) votersKnownTo(i int) (ids []string) {
	for _, m := range c.node(i).Members() {
		if m.Voter {
			ids = append(ids, m.Record.GetId())
		}
	}
	return ids
}

func (c *autoCluster) await(what string, done func() bool) {
	c.t.Helper()
	for began := time.Now(); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) < 2*time.Minute {
			continue
		}
		for i := range c.machines {
			if c.machines[i].server != nil {
				c.t.Logf("%s waits for %q, and has the error %v", c.id(i), c.node(i).Status().Waiting, c.node(i).Err())
			}
		}
		c.t.Fatalf("waited in vain for %s; the voters are %v", what, c.voters())
	}
}

// areVoters reports whether the members on the first count machines are the voters, and have
// caught up. A promotion that only the leader knows is lost with that leader, so all must know it.
func (c *autoCluster) areVoters(count int) bool {
	voters := c.voters()
	if len(voters) != count {
		return false
	}
	for i, id := range voters {
		if id != c.id(i) || !c.node(i).Status().CaughtUp || !slices.Equal(c.votersKnownTo(i), voters) {
			return false
		}
	}
	return true
}

func (c *autoCluster) awaitVoters(count int) {
	c.t.Helper()
	c.await(fmt.Sprint(count, " voters"), func() bool { return c.areVoters(count) })
}

// expectWait checks that members wait for reason, and still do so later.
func (c *autoCluster) expectWait(reason string, machines ...int) {
	c.t.Helper()
	time.Sleep(12 * time.Second)
	for _, i := range machines {
		c.await(reason, func() bool { return strings.Contains(c.node(i).Status().Waiting, reason) })
		c.check(c.node(i).Err())
	}
}

func (c *autoCluster) client() *client.Client {
	return c.base.newLibraryOf(ipOf(0)+":1", ipOf(1)+":1", ipOf(2)+":1")
}

// bootstrap starts count members, writes a key, and returns the id of the cluster.
func (c *autoCluster) bootstrap(count int) uint64 {
	c.t.Helper()
	for i := range count {
		c.start(i)
	}
	c.awaitVoters(count)
	cl := c.client()
	defer cl.Close()
	put(c.t, cl, "k")
	time.Sleep(time.Second) // all members have published their records
	return c.node(0).Status().ClusterID
}

// expectHealthy waits for count voters, and checks that they have the key of bootstrap.
func (c *autoCluster) expectHealthy(count int) {
	c.t.Helper()
	c.awaitVoters(count)
	cl := c.client()
	defer cl.Close()
	response, err := cl.Store().Range(c.t.Context(), &metasrvpb.RangeRequest{Key: []byte("k")})
	if len(response.GetKvs()) != 1 {
		c.t.Fatalf("the key is lost: %v, %v", response, err)
	}
}
