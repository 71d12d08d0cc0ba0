// Package local runs a whole cluster on loopback, with one process per member, datanode and
// frontend. It is the shared harness of the demo and the chaos test.
package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/localcluster"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Binaries holds the paths of the executables.
type Binaries struct{ Metasrv, Metactl, TSDB string }

// Check verifies that the executables exist, except those listed in unused. The error mentions the
// flag that sets the missing path.
func (b Binaries) Check(unused ...string) error {
	for _, f := range []struct{ name, path string }{
		{"metasrv", b.Metasrv}, {"metactl", b.Metactl}, {"tsdb", b.TSDB},
	} {
		if _, err := os.Stat(f.path); err != nil && !slices.Contains(unused, f.name) {
			return fmt.Errorf("-%s: %w", f.name, err)
		}
	}
	return nil
}

// ClusterSize is the number of processes of each kind.
type ClusterSize struct{ Members, Datanodes, Frontends int }

// Cluster is a set of local processes. The fields of a Member, Datanode or Frontend may be changed
// before it is started.
type Cluster struct {
	Dir       string
	Bin       Binaries
	Members   []*Member
	Datanodes []*Datanode
	Frontends []*Frontend
	// Platform is the autoscaler that starts and stops datanodes. It is nil unless UsePlatform was
	// called.
	Platform *Platform
	// certDir is the folder with the certificates, or "" without TLS.
	certDir string
	// mu guards Member.DialGRPC, which SetAdvertisedAddr changes.
	mu sync.Mutex
}

// firstFrontendID is the node id of the first frontend. The ids of datanodes begin at 1.
const firstFrontendID = 101

// New returns a cluster that stores its data in dir. It starts no processes.
func New(dir string, bin Binaries, size ClusterSize) (*Cluster, error) {
	addrs, err := ports.ReserveAddrs(size.Datanodes + 2*size.Frontends)
	if err != nil {
		return nil, err
	}
	take := func() (addr string) {
		addr, addrs = addrs[0], addrs[1:]
		return addr
	}
	c := &Cluster{Dir: dir, Bin: bin}
	for i := range size.Members {
		m, err := localcluster.NewMember(dir, fmt.Sprint("m", i+1))
		if err != nil {
			return nil, err
		}
		m.DialGRPC, m.DialRaft = m.GRPC, m.Raft
		c.Members = append(c.Members, &Member{Member: m, Machine: m.ID})
	}
	for i := range size.Datanodes {
		d := &Datanode{ID: uint64(i + 1), Addr: take(), Dir: filepath.Join(dir, fmt.Sprintf("datanode-%d", i+1))}
		d.DialAddr = d.Addr
		c.Datanodes = append(c.Datanodes, d)
	}
	for i := range size.Frontends {
		c.Frontends = append(c.Frontends, &Frontend{ID: uint64(firstFrontendID + i), MySQL: take(), HTTP: take()})
	}
	return c, nil
}

// AddDatanode adds a datanode to the cluster. It starts no process.
func (c *Cluster) AddDatanode(id uint64) (*Datanode, error) {
	addrs, err := ports.ReserveAddrs(1)
	if err != nil {
		return nil, err
	}
	d := &Datanode{ID: id, Addr: addrs[0], DialAddr: addrs[0], Dir: filepath.Join(c.Dir, fmt.Sprintf("datanode-%d", id))}
	c.Datanodes = append(c.Datanodes, d)
	return d, nil
}

// Endpoints returns the advertised gRPC addresses of all members.
func (c *Cluster) Endpoints() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []string
	for _, m := range c.Members {
		all = append(all, m.DialGRPC)
	}
	return all
}

// SetAdvertisedAddr sets the advertised gRPC address of m, which must be stopped.
func (c *Cluster) SetAdvertisedAddr(m *Member, addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m.DialGRPC = addr
}

func (c *Cluster) joinedEndpoints() string { return strings.Join(c.Endpoints(), ",") }

// StartMember starts the process of a member. args are added to its command line.
func (c *Cluster) StartMember(m *Member, args ...string) error {
	var initialMembers []string
	for _, f := range c.Members {
		initialMembers = append(initialMembers, f.Machine+"="+f.DialRaft)
	}
	flags := slices.Concat(c.memberFlags(m), c.Platform.memberFlags(), args)
	cmd := m.Command(cmp.Or(m.ReleaseBinary, c.Bin.Metasrv), initialMembers, flags...)
	return m.Start(cmd, proc.Config{Name: "metasrv-" + m.ID, Pipe: true})
}

// StartMembers calls StartMember for each member.
func (c *Cluster) StartMembers(args ...string) (err error) {
	for _, m := range c.Members {
		err = errors.Join(err, c.StartMember(m, args...))
	}
	return err
}

// StartDatanode starts the process of a datanode.
func (c *Cluster) StartDatanode(d *Datanode) (err error) {
	id := fmt.Sprint(d.ID)
	args := []string{
		"datanode", "--node-id", id, "--listen", d.Addr, "--advertise", d.DialAddr, "--metasrv", c.joinedEndpoints(), "--data-dir", d.Dir,
	}
	if d.Zone != "" {
		args = append(args, "--zone", d.Zone)
	}
	if d.Speed > 0 {
		args = append(args, "--speed", fmt.Sprint(d.Speed))
	}
	if d.Journal != "" {
		args = append(args, "--journal", d.Journal)
	}
	args = append(args, c.ClientFlags("datanode-"+id)...)
	d.Process, err = Start(c.Dir, "datanode-"+id, cmp.Or(d.ReleaseBinary, c.Bin.TSDB), d.Environment, args...)
	return err
}

// StartFrontend starts the process of a frontend. args are added to its command line.
func (c *Cluster) StartFrontend(f *Frontend, args ...string) (err error) {
	id := fmt.Sprint(f.ID)
	f.Process, err = Start(c.Dir, "frontend-"+id, cmp.Or(f.ReleaseBinary, c.Bin.TSDB), nil, slices.Concat([]string{
		"frontend", "--node-id", id, "--mysql-listen", f.MySQL, "--http-listen", f.HTTP, "--metasrv", c.joinedEndpoints(),
	}, c.ClientFlags("frontend-"+id), args)...)
	return err
}

// StartAll starts a cluster with one frontend and no TLS, and waits until it serves.
// frontendArgs are added to the command line of the frontend.
func (c *Cluster) StartAll(ctx context.Context, frontendArgs ...string) error {
	err := errors.Join(c.StartMembers(), c.StartFrontend(c.Frontends[0], frontendArgs...))
	for _, d := range c.Datanodes {
		err = errors.Join(err, c.StartDatanode(d))
	}
	if err != nil {
		return err
	}
	cl, err := client.New(client.Config{Endpoints: c.Endpoints()})
	if err != nil {
		return err
	}
	defer func() { _ = cl.Close() }()
	return c.Wait(ctx, "live datanodes and a frontend", func() bool {
		return CountLiveDatanodes(ctx, cl) == len(c.Datanodes) && c.Frontends[0].Healthy(ctx)
	})
}

// Start starts a program with additional environment variables. Its log is a file in dir.
func Start(dir, name, bin string, environment []string, args ...string) (*proc.Process, error) {
	cmd := exec.Command(bin, args...)
	cmd.Env = append(os.Environ(), environment...)
	return proc.Start(cmd, proc.Config{Dir: dir, Name: name, Pipe: true})
}

// Processes returns all started processes in the order in which Stop stops them.
func (c *Cluster) Processes() []*proc.Process {
	var all []*proc.Process
	add := func(p *proc.Process) {
		if p != nil {
			all = append(all, p)
		}
	}
	for _, f := range c.Frontends {
		add(f.Process)
	}
	for _, d := range c.Datanodes {
		add(d.Process)
	}
	if c.Platform != nil {
		add(c.Platform.Process)
	}
	for _, m := range c.Members {
		add(m.Process)
	}
	return all
}

// Stop gracefully stops the processes one at a time.
func (c *Cluster) Stop() error {
	var errs []error
	for _, p := range c.Processes() {
		errs = append(errs, p.Stop())
	}
	return errors.Join(errs...)
}

// Kill kills all processes.
func (c *Cluster) Kill() {
	for _, p := range c.Processes() {
		p.Kill()
	}
}

// CheckRunning returns an error if a process has exited unexpectedly.
func (c *Cluster) CheckRunning() error {
	for _, p := range c.Processes() {
		if err := p.CheckRunning(); err != nil {
			return err
		}
	}
	return nil
}

// Leader returns the metasrv leader, or nil if no leader is ready.
func (c *Cluster) Leader(ctx context.Context) *Member {
	for _, m := range c.Members {
		asking, cancel := context.WithTimeout(ctx, time.Second)
		leads := m.Leads(asking)
		cancel()
		if leads {
			return m
		}
	}
	return nil
}

// versionWithoutAbilities is the version that the datanodes of all releases up to 0.3.0 report.
const versionWithoutAbilities = "0.1.0"

// CountLiveDatanodes returns how many datanodes are live according to metasrv. It returns 0 if
// metasrv doesn't respond.
//
// A datanode of this release counts only with its abilities. If it registers before a new cluster
// has raised its version, it has none until it registers again, and new tables avoid it meanwhile.
func CountLiveDatanodes(ctx context.Context, cl *client.Client) int {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	nodes, err := cl.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE})
	if err != nil {
		return 0
	}
	live := 0
	for _, n := range nodes.GetNodes() {
		registered := n.GetInfo().GetVersion() == versionWithoutAbilities || len(n.GetInfo().GetAbilities()) > 0
		if registered && n.GetState() == metasrvpb.NodeState_NODE_STATE_LIVE {
			live++
		}
	}
	return live
}

const (
	waitTimeout  = 60 * time.Second
	pollInterval = 20 * time.Millisecond
)

// AllReplicasInSync reports whether every replica of every region is in the in-sync set.
func AllReplicasInSync(ctx context.Context, cl *client.Client) bool {
	resp, err := cl.Cluster().ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
	if err != nil {
		return false
	}
	for _, r := range resp.GetRegions() {
		for _, p := range r.GetReplicas() {
			if !p.GetInSync() {
				return false
			}
		}
	}
	return true
}

// Wait waits until condition returns true. It returns an error after waitTimeout, or if a process
// ends unexpectedly.
func (c *Cluster) Wait(ctx context.Context, what string, condition func() bool) error {
	deadline := time.Now().Add(waitTimeout)
	for !condition() {
		if err := c.CheckRunning(); err != nil {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("not within %s: %s; logs are in %s", waitTimeout, what, c.Dir)
		}
		if !sleep.For(ctx, pollInterval) {
			return ctx.Err()
		}
	}
	return nil
}
