package regionsim

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// datanode is a machine with a disk, on which a process may run. c.mu guards it.
type datanode struct {
	c  *cluster
	id uint64
	ip string
	// rate is the speed of the clock that measures leases. It is at most 5 % too slow.
	rate float64

	disk    *disk
	process *process
	// asleep is closed when the process continues after a pause. It is nil while the process is not
	// paused.
	asleep chan struct{}
	// full and readOnly are faults of the disk. partitioned is set if the node can't reach metasrv.
	// collectFails is set if the process can't collect reports.
	full, readOnly, partitioned, collectFails bool
	// partitionKind applies while partitioned is set. linkDelay delays its replication requests.
	partitionKind partitionKind
	linkDelay     time.Duration
	// fault and faultyRegion were set by suffer, at faultChanged.
	fault        servingFault
	faultyRegion uint64
	faultChanged time.Time
	// hiddenFromFrontend is set if only the frontend can't reach the node.
	hiddenFromFrontend bool
	// onReserve is set if the disk is full, except for the space that the kit has reserved.
	onReserve bool
	// clockOffset is added to the node's wall clock, and leaderClockOffset to the time from
	// metasrv.
	clockOffset, leaderClockOffset time.Duration
	// expiresRows is set if the next process has the ability ttl.
	expiresRows bool
	// stalled is set if the replicas of the node stop catching up after their first records.
	stalled bool
	// misses, if set, reports whether an instruction is lost on its way to the node.
	misses func(*metasrvpb.Instruction) bool
	// refuses, if set, is the error with which each instruction fails.
	refuses error
	// refusesSchemas, if set, is the error with which storing a schema fails.
	refusesSchemas error
	// leaseless is set if the next process keeps no leases. group is the node's group, or "".
	leaseless bool
	group     string
	// build is the build of the next process. blocked has the regions whose replicas the node
	// reports as blocked, with what they need.
	build   string
	blocked map[uint64]*metasrvpb.BlockedReplica
	// zone and host are the node's labels, or "".
	zone, host string
	// oldRelease is set if the node can't describe its replicas, like those of earlier releases.
	oldRelease bool
	program    program
	// strip, if set, removes the fields from a heartbeat that an earlier release lacks.
	strip func(*metasrvpb.HeartbeatRequest)
	// name and port are the address of the next process. dead is set if the node never starts
	// again.
	name string
	port int
	dead bool
	// addressTaken is set while the node's address leads to a datanode of another cluster. reported
	// is when a connected node last reported that to metasrv.
	addressTaken bool
	reported     time.Time
	// unmounted is the node's own disk while it runs on another one, or nil.
	unmounted *disk
	// capacity is what the node can serve, or nil if the node reports neither that nor its load.
	capacity *metasrvpb.Capacity
	// leased is the end of the last lease that metasrv has granted to the node.
	leased time.Time
	// openDelay is how long a process takes to open a replica after its start.
	openDelay time.Duration
	// fillDelay slows each round of a fill, and fillDelayPerWrite each write that it catches up on.
	fillDelay, fillDelayPerWrite time.Duration
	// listsUnread is set if reports have the ids of replicas that are not open yet.
	listsUnread bool
	// countsUnlisted is set if reports have only the number of unlisted replicas, as in 04c172bf.
	countsUnlisted bool
	// removed is set after metasrv has refused the node for good.
	removed bool
	// refusal is the error with which metasrv has last ended a process.
	refusal error
	// lastReport is the time of the latest heartbeat with a report.
	lastReport time.Time
	// disturbed is the last time at which the node was seen unable to report its replicas.
	disturbed time.Time
	// undisturbed is the last time at which the node was not disturbed.
	undisturbed time.Time
	// busy is set while a fault restarts the node or keeps it down.
	busy bool
	// hasFailed is set once the node was disturbed or has failed. metasrv may then avoid it for
	// long.
	hasFailed bool
	// corrupt, if set, puts a wrong value into each heartbeat. corrupted counts these heartbeats
	// when they get a response, if they were sent after corruptSince.
	corrupt      func(*metasrvpb.HeartbeatRequest)
	corrupted    int
	corruptSince time.Time
}

// addNode adds a machine with an empty disk.
func (c *cluster) addNode(rate float64) *datanode {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := uint64(len(c.nodes) + 1)
	n := &datanode{c: c, id: id, ip: fmt.Sprintf("10.%d.1.%d", id/256, id%256), rate: rate, port: 1, disk: newDisk(fmt.Sprintf("disk-%d", id))}
	n.name = n.ip
	c.nodes = append(c.nodes, n)
	return n
}

// node returns a datanode by its id. c.mu is held.
func (c *cluster) node(id uint64) *datanode { return c.nodes[id-1] }

// addr returns the address of the node's next process. c.mu is held.
func (n *datanode) addr() string { return fmt.Sprintf("%s:%d", n.name, n.port) }

// labels returns the node's labels. c.mu is held.
func (n *datanode) labels() map[string]string {
	labels := map[string]string{"side": fmt.Sprint(n.id % 2)}
	if n.host != "" {
		labels["host"] = n.host
	}
	if n.zone != "" {
		labels["zone"] = n.zone
	}
	return labels
}

// start starts a process, unless one is running.
func (n *datanode) start() {
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if n.process != nil || n.removed || n.dead {
		return
	}
	p := &process{
		n: n, host: c.net.Host(n.ip), disk: n.disk, addr: n.addr(),
		opens: map[uint64]time.Time{}, writing: map[uint64]bool{}, written: map[uint64]uint64{},
	}
	p.ctx, p.stop = context.WithCancel(c.ctx)
	if n.group != "" && p.disk.replicas[groupLog] == nil {
		p.disk.replicas[groupLog] = &replica{region: groupLog, id: n.id, role: followerRole}
	}
	for region := range p.disk.replicas {
		p.opens[region] = time.Now().Add(n.openDelay)
	}
	began, rate := time.Now(), n.rate
	clock := func() time.Duration { return time.Duration(float64(time.Since(began)) * rate) }
	if p.keeper = client.NewRegionKeeperWithClock(clock); n.group != "" {
		p.writer = client.NewGroupKeeperWithClock(clock)
	}
	p.connect()
	n.process = p
	p.work.Go(p.beat)
	p.work.Go(p.watch)
}

// kill ends the process like kill -9.
func (n *datanode) kill() {
	c := n.c
	c.mu.Lock()
	p := n.process
	n.process, n.hasFailed = nil, true
	n.disturbed = time.Now() // watchSets would miss a quick restart
	c.mu.Unlock()
	if p == nil {
		return
	}
	c.net.Crash(p.host)
	p.stop()
	p.work.Wait()
}

// change changes the node or its disk, and makes a running process report the change.
func (n *datanode) change(change func()) {
	n.c.mu.Lock()
	change()
	p := n.process
	n.c.mu.Unlock()
	if p != nil {
		p.task.Beat()
	}
}

// sleep pauses the process like SIGSTOP, until wake is called.
func (n *datanode) sleep() {
	n.c.mu.Lock()
	if n.asleep == nil {
		n.asleep = make(chan struct{})
	}
	n.c.mu.Unlock()
	n.setPartitioned()
}

func (n *datanode) wake() {
	n.c.mu.Lock()
	if n.asleep != nil {
		close(n.asleep)
		n.asleep = nil
	}
	n.c.mu.Unlock()
	n.setPartitioned()
}
