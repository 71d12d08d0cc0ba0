package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
)

// clusterSize is the number of processes in a cluster.
const clusterSize = 3

// storeDriver abstracts how a benchmarked store (metasrv or etcd) is started and called.
type storeDriver interface {
	name() string
	// memberCommand returns the program and arguments of member i.
	memberCommand(c *cluster, i int) (bin string, args []string)
	// leaderIndex returns the index of the leader, or an error if no leader is ready.
	leaderIndex(ctx context.Context, c *cluster) (int, error)
	// runWorkload runs the workload l against the cluster, in a separate load generator process.
	runWorkload(ctx context.Context, c *cluster, l workload) (*loadgen.Report, error)
	// newKeyWriter returns put, which writes one key through the store's client library, and end,
	// which closes the client.
	newKeyWriter(c *cluster) (put func(context.Context) error, end func(), err error)
}

// workload holds the parameters of one benchmark workload.
type workload struct {
	op         string
	clients    int
	keys       uint64
	valueSize  int
	warmup     time.Duration
	duration   time.Duration
	count      uint64
	sequential bool
	rate       float64
	// extraArgs are additional arguments for metactl bench.
	extraArgs []string
	// triggers maps texts to functions. Each runs concurrently with the load, as soon as the load
	// generator has printed its text.
	triggers map[string]func()
	// reportOnCancel makes a cancelled metasrv workload return its results so far.
	reportOnCancel bool
}

// cluster is a running metasrv or etcd cluster of local processes.
type cluster struct {
	storeDriver
	dir string
	// cores is the CPU limit of each member. 0 means no limit.
	cores float64
	// client and peer are the client and raft addresses, indexed by member.
	client, peer []string
	processes    []*proc.Process
}

// newCluster starts a cluster in a new folder in dir, and waits until the cluster is ready.
func newCluster(ctx context.Context, k storeDriver, dir string, cores float64) (*cluster, error) {
	c := &cluster{storeDriver: k, cores: cores, processes: make([]*proc.Process, clusterSize)}
	var err error
	if c.dir, err = os.MkdirTemp(dir, k.name()+"-"); err != nil {
		return nil, err
	}
	addrs, err := ports.ReserveAddrs(2 * clusterSize)
	if err != nil {
		return nil, err
	}
	c.client, c.peer = addrs[:clusterSize], addrs[clusterSize:]
	for i := range clusterSize {
		if err := c.startMember(i); err != nil {
			c.close()
			return nil, err
		}
	}
	if _, err := c.awaitLeader(ctx); err != nil {
		err = fmt.Errorf("%w; the last lines of its first member:\n%s", err, c.processes[0].Tail())
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *cluster) memberID(i int) string { return fmt.Sprintf("m%d", i+1) }
func (c *cluster) dataDir(i int) string  { return filepath.Join(c.dir, c.memberID(i)) }

func (c *cluster) startMember(i int) error {
	bin, args := c.memberCommand(c, i)
	p, err := proc.Start(exec.Command(bin, args...), proc.Config{Dir: c.dir, Name: c.memberID(i)})
	if err != nil {
		return err
	}
	c.processes[i] = p
	if c.cores > 0 {
		return p.LimitCPU(c.cores)
	}
	return nil
}

func (c *cluster) killLeader(ctx context.Context) error {
	leader, err := c.awaitLeader(ctx)
	if err == nil {
		c.processes[leader].Kill()
	}
	return err
}

// restartAll kills all members, and starts them again.
func (c *cluster) restartAll() (err error) {
	for _, p := range c.processes {
		p.Kill()
	}
	for i := range clusterSize {
		err = errors.Join(err, c.startMember(i))
	}
	return err
}

// close kills the members, and removes their data.
func (c *cluster) close() {
	for _, p := range c.processes {
		if p != nil {
			p.Kill()
		}
	}
	_ = os.RemoveAll(c.dir)
}

// leaderWaitTimeout is the longest wait for a leader.
const leaderWaitTimeout = 60 * time.Second

var errNoLeader = errors.New("nobody leads")

func (c *cluster) awaitLeader(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderWaitTimeout)
	defer cancel()
	for {
		i, err := c.leaderIndex(ctx, c)
		if err == nil {
			return i, nil
		}
		select {
		case <-ctx.Done():
			return 0, fmt.Errorf("%s has no leader: %w", c.name(), err)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// pids returns the process ids of the members.
func (c *cluster) pids() []int {
	var pids []int
	for _, p := range c.processes {
		pids = append(pids, p.PID())
	}
	return pids
}
