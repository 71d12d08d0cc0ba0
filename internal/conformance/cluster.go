package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

const (
	heartbeatInterval = 200 * time.Millisecond
	leaseLength       = 2 * time.Second
	pollInterval      = 25 * time.Millisecond
)

// cluster is the member and the datanodes of one scenario.
type cluster struct {
	Config
	// ctx ends with the first failure.
	ctx      context.Context
	fail     context.CancelCauseFunc
	cleanups []func()
	remark   string

	memberConfig server.Config
	stopMember   func()
	relay        *relay
	admin        *client.Client
	frontend     *frontend.Frontend
	nodes        []*node
	// store is nil without Config.Shared.
	store *objectStore
	// processes counts the results of storageOf.
	processes int
}

// node is one copy of the program.
type node struct {
	datanodepb.DatanodeClient
	id        uint64
	addr, dir string
	bucket    string
	process   *proc.Process
	// kill ends the process like kill -9. It can be repeated.
	kill func()
}

// must ends the scenario if err is not nil, or if the scenario has failed, as testing.T.Fatal does.
func (c *cluster) must(err error) {
	if err != nil || c.ctx.Err() != nil {
		c.fail(err)
		runtime.Goexit()
	}
}

func (c *cluster) closeLater(closer io.Closer) {
	c.cleanups = append(c.cleanups, func() { closer.Close() })
}

func (c *cluster) sleep(d time.Duration) {
	select {
	case <-c.ctx.Done():
		c.must(nil)
	case <-time.After(d):
	}
}

// await waits until check returns nil. A timeout breaks rule.
func (c *cluster) await(rule Rule, what string, check func() error) {
	for began := time.Now(); ; c.sleep(pollInterval) {
		err := check()
		if err == nil {
			return
		}
		if time.Since(began) > c.Timeout {
			c.must(rule.broken("waited %s until %s: %v%s", c.Timeout, what, err, c.relay.lastInstructionError()))
		}
	}
}

func (c *cluster) start() {
	addrs, err := ports.ReserveAddrs(8)
	c.must(errors.Join(err, os.MkdirAll(c.Dir, 0o750)))
	log, err := os.Create(filepath.Join(c.Dir, "metasrv.log"))
	c.must(err)
	c.closeLater(log)
	cfg := server.Default()
	cfg.NodeID, cfg.DataDir, cfg.Logger = "check", filepath.Join(c.Dir, "metasrv"), slog.New(slog.NewTextHandler(log, nil))
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr, cfg.AdvertiseGRPCAddr = addrs[0], addrs[1], addrs[2], addrs[3]
	cfg.HeartbeatInterval, cfg.RegionLease = heartbeatInterval, leaseLength
	cfg.Timing = raftfsm.DefaultTiming().WithElection(50 * time.Millisecond)
	c.memberConfig = cfg
	c.startRelay(addrs[4])
	c.startMember()
	c.admin, err = client.New(client.Config{Endpoints: addrs[3:4], CallTimeout: c.Timeout, Logger: cfg.Logger})
	c.must(err)
	c.closeLater(c.admin)
	c.frontend = frontend.New(c.admin)
	c.cleanups = append(c.cleanups, c.frontend.Close)
	for i, addr := range addrs[5:] {
		n := &node{DatanodeClient: datanodepb.NewDatanodeClient(c.dial(addr)), id: uint64(i + 1), addr: addr, bucket: mainBucket}
		n.dir, c.nodes = filepath.Join(c.Dir, fmt.Sprint("node-", n.id)), append(c.nodes, n)
	}
	if c.Shared {
		c.startStore()
	}
	c.startNodes(c.nodes...)
}

func (c *cluster) dial(addr string) *grpc.ClientConn {
	redial := backoff.Config{BaseDelay: pollInterval, Multiplier: 1, MaxDelay: pollInterval}
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: redial, MinConnectTimeout: c.Timeout}))
	c.must(err)
	c.closeLater(conn)
	return conn
}

func (c *cluster) startMember() {
	member, err := server.Start(c.memberConfig)
	if err == nil {
		c.stopMember = sync.OnceFunc(func() { _ = member.Close() }) // its data is thrown away
		c.cleanups, err = append(c.cleanups, c.stopMember), member.WaitReady(c.ctx)
	}
	c.must(err)
}

// startNodes starts the program on nodes, and waits for their first leases.
func (c *cluster) startNodes(nodes ...*node) {
	for _, n := range nodes {
		c.must(os.MkdirAll(n.dir, 0o750))
		c.relay.expectProcess(n.id, c.storageOf(n))
		c.supervise(n, c.startProcess(n, fmt.Sprint("node-", n.id)))
	}
	for _, n := range nodes {
		c.awaitLease(n)
	}
}

// storageOf names what the storage_uuid of the next process of n identifies.
func (c *cluster) storageOf(n *node) string {
	if !c.Shared {
		return n.dir
	}
	c.processes++
	return fmt.Sprintf("process %d (node %d)", c.processes, n.id)
}

// startProcess starts the program for n. name is the name of its log.
func (c *cluster) startProcess(n *node, name string) *proc.Process {
	values := strings.NewReplacer(
		"{id}", fmt.Sprint(n.id),
		"{addr}", n.addr,
		"{dir}", n.dir,
		"{metasrv}", c.memberConfig.AdvertiseGRPCAddr,
		"{store}", "s3://"+n.bucket,
	)
	cmd := exec.Command(c.Command[0])
	for _, arg := range c.Command[1:] {
		cmd.Args = append(cmd.Args, values.Replace(arg))
	}
	// The settings for the caller's own cluster must not lead the program there.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "METASRV_") || strings.HasPrefix(v, "METACTL_") })
	if c.Shared {
		cmd.Env = c.store.environment(cmd.Env, n.id)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	process, err := proc.Start(cmd, proc.Config{Dir: c.Dir, Name: name})
	if err != nil {
		c.must(err)
	}
	return process
}

// restartAll kills all nodes, and starts them again.
func (c *cluster) restartAll() {
	for _, n := range c.nodes {
		n.kill()
	}
	c.startNodes(c.nodes...)
}

// pause stops the process of n until SIGCONT, and gives the signal time to take effect.
func (c *cluster) pause(n *node) {
	n.signal(syscall.SIGSTOP)
	c.sleep(heartbeatInterval)
}

// supervise fails the scenario if the process of n ends before it is killed.
func (c *cluster) supervise(n *node, process *proc.Process) {
	var watching sync.WaitGroup
	var killed atomic.Bool
	watching.Go(func() {
		if <-process.Done(); !killed.Load() {
			c.fail(process.CheckRunning())
		}
	})
	n.process, n.kill = process, sync.OnceFunc(func() {
		killed.Store(true)
		n.signal(syscall.SIGKILL)
		watching.Wait()
	})
	c.cleanups = append(c.cleanups, n.kill)
}

// signal signals the whole process group, because the command may be a script.
func (n *node) signal(signal syscall.Signal) { _ = syscall.Kill(-n.process.PID(), signal) }

// killGroup ends a process that is not supervised, with its children.
func killGroup(process *proc.Process) {
	if !process.Exited() {
		_ = syscall.Kill(-process.PID(), syscall.SIGKILL) // it may just have ended
	}
	<-process.Done()
}

// awaitLease waits until n has got two more leases, so that it has taken at least one.
func (c *cluster) awaitLease(n *node) {
	leases := func() (count int) {
		c.relay.with(n.id, func(l *link) { count = l.leases })
		return count
	}
	before := leases()
	c.await(Heartbeat, fmt.Sprintf("node %d gets leases", n.id), func() (err error) {
		if leases() < before+2 {
			c.relay.with(n.id, func(l *link) { err = cmp.Or(l.streamErr, errors.New("no heartbeats with a report arrive")) })
		}
		return err
	})
}

// others returns all nodes except n.
func (c *cluster) others(n *node) []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(other *node) bool { return other == n })
}

// setCut cuts nodes off from metasrv, or connects them again.
func (c *cluster) setCut(cut bool, nodes ...*node) {
	for _, n := range nodes {
		c.relay.with(n.id, func(l *link) { l.cut = cut })
	}
}

// slowClock makes the lease of n last far longer than metasrv believes.
func (c *cluster) slowClock(n *node) {
	c.relay.with(n.id, func(l *link) { l.slowClock = true })
	c.awaitLease(n)
}

// isolate cuts n off from metasrv, and hides its address from later leaders. n still reaches them.
func (c *cluster) isolate(n *node) {
	c.relay.with(n.id, func(l *link) { l.cut, l.hidden = true, true })
}

// runProcedure starts a procedure, and waits for its success.
func (c *cluster) runProcedure(what string, request *metasrvpb.StartProcedureRequest) {
	var id uint64
	c.await(Instruction, what, func() error {
		if id == 0 {
			started, err := c.admin.Cluster().StartProcedure(c.ctx, request)
			if id = started.GetProcedure().GetProcedureId(); err != nil {
				return err
			}
		}
		got, err := c.admin.Cluster().GetProcedure(c.ctx, &metasrvpb.GetProcedureRequest{ProcedureId: id})
		if err == nil && got.GetProcedure().GetState() != metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
			err = fmt.Errorf("the procedure is: %v", got.GetProcedure())
		}
		return err
	})
}

func (c *cluster) drain(n *node) {
	c.runProcedure(fmt.Sprintf("node %d is drained", n.id), &metasrvpb.StartProcedureRequest{
		Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: n.id}},
	})
}
