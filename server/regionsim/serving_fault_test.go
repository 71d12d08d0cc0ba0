package regionsim

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxUnnamed is how long a region may be unwritable because of a servingFault before the health
// status must name it.
const maxUnnamed = 30 * time.Second

// servingFault is a fault of a datanode that doesn't stop its heartbeats.
type servingFault string

const (
	diskHangs    servingFault = "disk-hangs"
	diskIsSlow   servingFault = "slow-disk"
	diskLags     servingFault = "slightly-slow-disk"
	filesAreSlow servingFault = "slow-files"
	filesFail    servingFault = "files-fail"
	filesHang    servingFault = "files-hang"
	folderGone   servingFault = "folder-gone"
	crashLoop    servingFault = "crash-loop"
	portClosed   servingFault = "port-closed"
	cutFromPeers servingFault = "cut-from-peers"
	// newFilesAreDamaged damages each replica that the node creates.
	newFilesAreDamaged servingFault = "new-files-damaged"
)

func (s servingFault) isOfOneRegion() bool {
	return s == filesFail || s == filesHang || s == filesAreSlow
}

// kind returns the kind of event that causes the fault. Unlike others, it always ends.
func (s servingFault) kind() faultKind {
	return faultKind{name: string(s), make: func(f *fault) {
		region := f.region().id
		n, done := f.reserveNode()
		if n == nil {
			return
		}
		defer done()
		if n.group != "" {
			return
		}
		n.suffer(s, region)
		f.pause(f.duration)
		n.suffer("", 0)
		f.pause(slack) // for the last restart
	}}
}

// suffer replaces the node's servingFault. A fault of files affects the given region.
func (n *datanode) suffer(fault servingFault, region uint64) {
	n.change(func() {
		n.fault, n.faultyRegion, n.faultChanged = fault, region, time.Now()
		n.c.event("node %d: fault %q (region %d)", n.id, fault, region)
	})
}

// damageReplica damages a replica. If it is not rebuilt, a restart opens it again.
func (f *fault) damageReplica() {
	region := f.region().id
	n, done := f.reserveNode()
	if n == nil {
		return
	}
	defer done()
	id := n.replicaID(region)
	if n.group != "" || id == 0 {
		return
	}
	n.damage(region)
	f.pause(f.duration)
	if n.replicaID(region) == id {
		f.note("node %d restarts", n.id)
		n.kill()
		n.start()
	}
}

// damage makes the node's process find damage in its replica of a region.
func (n *datanode) damage(region uint64) {
	n.change(func() {
		if r := n.disk.replicas[region]; r != nil {
			r.damagedIn = n.process
			n.c.event("node %d: region %d is damaged", n.id, region)
		}
	})
}

// damageOf returns the damage of the replica of a region, or nil. c.mu is held.
func (p *process) damageOf(region uint64) error {
	if r := p.disk.replicas[region]; r != nil && r.damagedIn == p {
		return errDamaged
	}
	return nil
}

// hadServingFault reports whether a node has such a fault, or had one just now. c.mu is held.
func (c *cluster) hadServingFault() bool {
	return slices.ContainsFunc(c.nodes, func(n *datanode) bool { return n.fault != "" || time.Since(n.faultChanged) < slack })
}

// faultIn returns the node's fault if it affects region, which is 0 for a test write.
func (p *process) faultIn(region uint64) servingFault {
	p.n.c.mu.Lock()
	defer p.n.c.mu.Unlock()
	if p.n.fault.isOfOneRegion() && (region == 0 || p.n.faultyRegion != region) {
		return ""
	}
	return p.n.fault
}

// sync takes the time of a synced write to the files of a region.
func (p *process) sync(region uint64) error {
	for {
		switch p.faultIn(region) {
		case diskHangs, filesHang:
			if sleep.For(p.ctx, 200*time.Millisecond) {
				continue
			}
		case diskIsSlow, filesAreSlow:
			sleep.For(p.ctx, time.Second)
		case diskLags:
			sleep.For(p.ctx, 120*time.Millisecond)
		case filesFail:
			return syscall.EIO
		}
		return p.ctx.Err()
	}
}

// syncRows is like sync. In a crash loop, it ends the process, and a supervisor starts another one.
func (p *process) syncRows(region uint64) error {
	if p.faultIn(region) != crashLoop {
		return p.sync(region)
	}
	p.crashed.Do(func() { p.n.c.work.Go(p.restart) })
	<-p.ctx.Done()
	return errUnreachable
}

func (s modelStore) TestWrite() error { return s.sync(0) }

func (s modelStore) CheckFiles(metasrv.RegionID) error { return nil }

func (s modelStore) Ping(_ context.Context, to *metasrvpb.Peer) error {
	if err := s.awaitResume(); err != nil {
		return err
	}
	_, err := s.dial(to)
	return err
}

func (p controlPlane) HealthAdvice() *metasrvpb.HealthAdvice { return p.task.HealthAdvice() }

// Ping implements kit.Pinger for the frontend.
func (c *cluster) Ping(_ context.Context, to *metasrvpb.Peer) error {
	if c.dialFromFrontend(to.GetId()) == nil {
		return errUnreachable
	}
	return nil
}

// dialFromFrontend returns the process of a node, or nil if the frontend can't reach it.
func (c *cluster) dialFromFrontend(node uint64) *process {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.node(node); n.fault != portClosed && !n.hiddenFromFrontend {
		return n.process
	}
	return nil
}
