package zones

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/hosts"
	"github.com/metasrv/metasrv/internal/devtools/keyhttp"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/localcluster"
	"github.com/metasrv/metasrv/internal/proc"
)

// clientAddr is where the client process of a zone serves, on its own host.
const clientAddr = "127.0.0.1:4100"

// layout describes a cluster.
type layout struct {
	// members is 3 by default.
	members int
	// With regions, each zone has datanodes, and each region of the table has a replica in each
	// zone.
	regions uint32
	// datanodes is 3 by default.
	datanodes int
	// roundTrip is the delay between any two zones, 2 ms by default.
	roundTrip time.Duration
	tls       bool
	// tsdb runs the example database in place of examples/kv.
	tsdb bool
}

// cluster is a running cluster on its own network.
type cluster struct {
	layout
	t *testing.T
	// dir has the logs, and dataDir the data folders.
	dir, dataDir string
	net          *hosts.Network
	// operator is the host from which the test watches, and api is its client.
	operator *hosts.Host
	api      *client.Client
	members  []*member
	// nodes has the host of each datanode, by its id minus 1.
	nodes   hosts.Group
	clients map[string]*zoneClient
	// processes are the processes that must run.
	processes []*proc.Process
}

type member struct {
	localcluster.Member
	host *hosts.Host
}

// zoneClient makes requests from the client host of a zone.
type zoneClient struct {
	host           *hosts.Host
	metadata, rows keyhttp.Store
}

// start starts a cluster until the test ends, and waits until it is healthy. m1 is its metasrv
// leader.
func start(t *testing.T, l layout) *cluster {
	if *binDir == "" {
		t.Skip("make zones runs it")
	}
	t.Parallel()
	began := time.Now()
	l.members = cmp.Or(l.members, 3)
	l.datanodes = cmp.Or(l.datanodes, 3)
	l.roundTrip = cmp.Or(l.roundTrip, 2*time.Millisecond)
	c := &cluster{layout: l, t: t, net: hosts.New(seed.ForSingleRun(t)), clients: map[string]*zoneClient{}}
	t.Cleanup(func() { c.must(c.net.Close()) })
	c.addHosts()
	var err error
	c.dir, err = os.MkdirTemp("", "zones-")
	c.must(err)
	c.dataDir, err = os.MkdirTemp(MemoryDir(), "zones-data-")
	c.must(err)
	t.Cleanup(c.close)
	if l.tls {
		c.createCertificates()
	}
	c.connect()
	for _, m := range c.members {
		c.startMember(m)
	}
	c.awaitHealthy()
	c.moveLeadership(c.members[0])
	if l.regions > 0 {
		c.startDatabase()
	}
	c.startClients()
	c.awaitHealthy()
	c.logf("the cluster has started in %s", since(began))
	return c
}

func (c *cluster) addHosts() {
	topology, err := NewTopology(c.net, c.layout.members, c.datanodes, c.roundTrip)
	if errors.Is(err, hosts.ErrRefused) {
		fmt.Printf("skipped: %s, which needs root or user namespaces: %v\n", c.t.Name(), err)
		c.t.SkipNow()
	}
	c.must(err)
	c.operator = topology.Operator
	c.nodes = topology.Datanodes
	for _, host := range topology.Members {
		c.members = append(c.members, &member{Member: MemberOn(host), host: host})
	}
	for zone, host := range topology.Clients {
		c.clients[zone] = &zoneClient{host: host}
	}
}

// others returns the hosts of the two other zones.
func (c *cluster) others(zone string) hosts.Group {
	return c.net.Zones(zoneNames...).Without(c.net.Zones(zone))
}

func (c *cluster) endpoints() (addrs []string) {
	for _, m := range c.members {
		addrs = append(addrs, m.GRPC)
	}
	return addrs
}

// connect makes the operator's client.
func (c *cluster) connect() {
	cfg := client.Config{Endpoints: c.endpoints(), TLS: c.certificate(c.operator), DialOptions: []grpc.DialOption{DialFrom(c.operator)}}
	if !c.tls {
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithTransportCredentials(insecure.NewCredentials()))
	}
	var err error
	c.api, err = client.New(cfg)
	c.must(err)
}

func program(name string) string { return filepath.Join(*binDir, name) }

// run starts a process on a host. Its log has the given name.
func (c *cluster) run(host *hosts.Host, name string, cmd *exec.Cmd) *proc.Process {
	p, err := proc.Start(cmd, proc.Config{Dir: c.dir, Name: name, Start: func() error { return host.Start(cmd) }})
	c.must(err)
	c.processes = append(c.processes, p)
	return p
}

func (c *cluster) startMember(m *member) {
	var peers []string
	for _, peer := range c.members {
		peers = append(peers, peer.Peer())
	}
	m.Dir = filepath.Join(c.dataDir, m.ID)
	flags := append(c.memberSecurityFlags(m), "--http-probes-only")
	m.Process = c.run(m.host, m.ID, m.Command(program("metasrv"), peers, flags...))
}

// stopMember stops a member in an orderly way.
func (c *cluster) stopMember(m *member) {
	c.processes = slices.DeleteFunc(c.processes, func(p *proc.Process) bool { return p == m.Process })
	c.must(m.Stop())
}

// clientFlags are the flags with which a process on the host reaches metasrv.
func (c *cluster) clientFlags(host *hosts.Host) []string {
	return append(c.certificateFlags(host), "--metasrv", strings.Join(c.endpoints(), ","))
}

// clientProcess returns the command that calls runClient.
func (c *cluster) clientProcess(host *hosts.Host, flags ...string) *exec.Cmd {
	self, err := os.Executable()
	c.must(err)
	return exec.Command(self, slices.Concat([]string{clientCommand}, c.clientFlags(host), flags)...)
}

// startClients starts the client process of each zone, and waits until they serve.
func (c *cluster) startClients() {
	for _, z := range c.clients {
		c.run(z.host, z.host.Name, c.clientProcess(z.host))
		caller := c.httpClient(z.host)
		z.metadata = keyhttp.Client{HTTP: caller, URL: "http://" + clientAddr + "/metadata"}
		z.rows = keyhttp.Client{HTTP: caller, URL: "http://" + clientAddr + "/rows"}
		if c.tsdb {
			z.rows = keyhttp.Client{HTTP: caller, URL: "http://" + keyClientAddr + "/rows"}
		}
	}
	c.awaitWrites(zoneNames...)
}

// awaitWrites waits until the clients of the zones can write.
func (c *cluster) awaitWrites(zones ...string) {
	for _, zone := range zones {
		z := c.clients[zone]
		c.await("the client in zone "+zone+" writes", setupTimeout, func(ctx context.Context) error {
			if err := z.metadata.Write(ctx, "probe", zone); err != nil || c.regions == 0 {
				return err
			}
			return z.rows.Write(ctx, "probe", zone)
		})
	}
}

func (c *cluster) httpClient(from *hosts.Host) *http.Client {
	caller := &http.Client{Transport: &http.Transport{DialContext: from.Dial, MaxIdleConnsPerHost: 16}}
	c.t.Cleanup(caller.CloseIdleConnections)
	return caller
}

func (c *cluster) checkRunning() (err error) {
	for _, p := range c.processes {
		err = errors.Join(err, p.CheckRunning())
	}
	return err
}

// close kills the processes. If the test has failed, it first describes the cluster, and keeps the
// logs.
func (c *cluster) close() {
	if err := c.checkRunning(); err != nil {
		c.t.Error(err)
	}
	var busy time.Duration
	for _, p := range c.processes {
		used, _ := proc.CPUTime(p.PID())
		busy += used
	}
	c.logf("the processes have used %s of CPU time, and the machine has delayed a packet by up to %s", busy, c.net.Lateness().Round(time.Millisecond))
	keepsLogs := c.t.Failed() || *keep
	if keepsLogs {
		c.logf("%s", c.metactl("status").output)
		c.logf("%s", c.metactl("events").output)
		c.logf("the logs are in %s", c.dir)
	}
	for _, p := range c.processes {
		p.Kill()
	}
	if c.api != nil {
		_ = c.api.Close()
	}
	c.must(os.RemoveAll(c.dataDir))
	if !keepsLogs {
		c.must(os.RemoveAll(c.dir))
	}
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// logf logs with the time, for a comparison with the logs of the processes.
func (c *cluster) logf(format string, args ...any) {
	c.t.Helper()
	c.t.Logf("%s %s", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

func since(t time.Time) time.Duration { return time.Since(t).Round(10 * time.Millisecond) }
