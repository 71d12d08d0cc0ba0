package conformance

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/config"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server"
)

func checkCreation(c *cluster) {
	t := c.createDefaultTable("t")
	t.verify(API)
	all := t.inSync(3)
	t.mustRefuse(Route, all[1], "it is a follower")
	for field, wrong := range all[0].wrongRoutes() {
		t.mustRefuse(Route, wrong, "its route has another "+field)
	}
	c.await(API, "CreateReplica can be repeated", t.tryCreateAgain)
	t.verify(KeepData)
	_, err := c.admin.Router().Delete(c.ctx, &metasrvpb.DeleteRequest{TableName: t.name, Purge: true})
	c.must(err)
	c.awaitDropped(c.nodes...)
}

func checkRestart(c *cluster) {
	t := c.createDefaultTable("t")
	c.sleep(leaseLength / 2) // for work in the background, such as a snapshot
	c.restartAll()
	t.verify(Durability)
	t.writeSome(Durability)
}

func checkFollower(c *cluster) {
	t := c.createDefaultTable("t")
	all := t.inSync(3)
	c.slowClock(all[0].node)
	c.setCut(true, c.nodes...)
	for _, follower := range all[1:] {
		all[1].signal(syscall.SIGCONT)
		c.pause(follower.node)
		t.mustRefuse(InSync, all[0], fmt.Sprintf("the in-sync follower on node %d was paused", follower.id))
	}
	c.setCut(false, c.nodes...)
	t.writeSome(CatchUp)
	all[2].signal(syscall.SIGCONT)
	t.whileWriting(func() { t.inSync(3) })
	t.verifyOn(CatchUp, all[2].node)
}

func checkFailover(c *cluster) {
	t := c.createDefaultTable("t")
	old := t.inSync(3)[0]
	c.setCut(true, old.node)
	for _, n := range c.others(old.node) {
		n.kill()
	}
	if t.tryWrite(old, time.Second) == nil {
		c.must(InSync.broken("node %d acknowledged a write, although its in-sync followers were dead", old.id))
	}
	old.kill()
	c.startNodes(c.others(old.node)...)
	t.awaitSuccessor(old)
	t.writeSome(CatchUp)
	t.verify(Durability)
	c.startNodes(old.node)
	t.inSync(3)
	t.verifyOn(CatchUp, old.node)
}

func checkFencing(c *cluster) {
	t := c.createDefaultTable("t")
	old := t.inSync(3)[0]
	c.slowClock(old.node)
	c.isolate(old.node)
	next := t.awaitSuccessor(old)
	t.mustRefuse(Epoch, old, fmt.Sprintf("node %d leads in a later epoch, and must refuse to store the write", next.id))
	t.writeSome(CatchUp)
	outdated := target{next.node, proto.CloneOf(next.route)}
	outdated.route.LeaderEpoch = old.route.GetLeaderEpoch()
	t.mustRefuse(Epoch, outdated, "its route has an old leader_epoch")

	// The relay notices if the node obeys these late instructions.
	config, replica := t.created.GetConfig(), next.route.GetReplicaId()
	for _, i := range []*metasrvpb.Instruction{
		{Instruction: &metasrvpb.Instruction_CatchUpRegion{CatchUpRegion: &metasrvpb.CatchUpRegion{ReplicaId: replica, Config: config}}},
		{Instruction: &metasrvpb.Instruction_DropRegion{DropRegion: &metasrvpb.DropRegion{
			RegionId: config.GetRegionId(), ReplicaId: replica + 10, LeaderEpoch: math.MaxInt32, ConfVersion: math.MaxInt32,
		}}},
	} {
		payload, err := proto.Marshal(i)
		c.must(err)
		c.relay.with(next.id, func(l *link) { l.inject = append(l.inject, payload) })
		c.awaitLease(next.node)
	}
	c.sleep(missingTimeout + 2*heartbeatInterval)
	t.verify(Epoch)
}

func checkPause(c *cluster) {
	t := c.createDefaultTable("t")
	old := t.inSync(3)[0]
	old.signal(syscall.SIGSTOP)
	c.isolate(old.node)
	t.awaitSuccessor(old)
	t.writeSome(CatchUp)
	old.signal(syscall.SIGCONT)
	_ = t.tryRead(Lease, old, t.keys) // a refusal is right
	t.mustRefuse(Epoch, old, "it was replaced during a pause")
	t.verify(Durability)
}

func checkOutage(c *cluster) {
	unclean, t := c.createUncleanTable(), c.createDefaultTable("t")
	uncleanLeader, leader := unclean.inSync(3)[0], t.inSync(3)[0]
	c.awaitLease(leader.node)
	c.setCut(true, c.nodes...)
	c.sleep(leaseLength + leaseLength/2)
	unclean.mustRefuse(Lease, uncleanLeader, "its lease has expired, and the table has unclean_failover")
	if unclean.tryRead(Durability, uncleanLeader, unclean.acknowledged[0]) == nil {
		c.must(Lease.broken("node %d served a read, although its lease has expired, and the table has unclean_failover", uncleanLeader.id))
	}
	leaseFree := false
	c.relay.with(leader.id, func(l *link) { leaseFree = l.leaseFree })
	if c.remark = "writes stop without metasrv, which is allowed"; !leaseFree {
		t.mustRefuse(Lease, leader, "its lease has expired, and it doesn't set lease_free_writes")
	} else if t.tryWrite(leader, attemptTimeout) == nil {
		c.remark = "writes go on without metasrv"
	}
	c.setCut(false, c.nodes...)
	unclean.writeSome(Heartbeat)
	t.verify(Durability)
}

func checkEmptyDisk(c *cluster) {
	t := c.createDefaultTable("t")
	old := t.inSync(3)[0]
	old.kill()
	old.dir += "-empty"
	c.startNodes(old.node)
	t.awaitSuccessor(old)
	t.writeSome(CatchUp)
	t.verify(Durability)
	t.whileWriting(func() { t.inSync(3) })
	t.verifyOn(CatchUp, old.node)
}

func checkDrain(c *cluster) {
	t := c.createTable(frontend.KeyValueTable("t", 1, 2))
	old := t.inSync(2)[0]
	t.whileWriting(func() { c.drain(old.node) })
	c.awaitDropped(old.node)
	for _, n := range c.others(old.node) {
		t.verifyOn(CatchUp, n)
	}
}

func (c *cluster) backUp() io.Reader {
	backup := &bytes.Buffer{}
	stream, err := c.admin.Maintenance().Snapshot(c.ctx, &metasrvpb.SnapshotRequest{})
	for part := (*metasrvpb.SnapshotResponse)(nil); err == nil; backup.Write(part.GetChunk()) {
		part, err = stream.Recv()
	}
	if !errors.Is(err, io.EOF) {
		c.must(err)
	}
	return backup
}

// restore replaces the member by one that starts from backup.
func (c *cluster) restore(backup io.Reader) {
	c.stopMember()
	c.memberConfig.DataDir += "-restored"
	_, err := server.RestoreFrom(&c.memberConfig, backup, "backup")
	c.must(err)
	c.startMember()
}

func checkRestore(c *cluster) {
	before := c.createDefaultTable("before")
	backup := c.backUp()
	before.verifyOn(Durability, before.inSync(3)[1].node)
	before.writeSome(Instruction)
	after := c.createDefaultTable("after")
	c.restore(backup)
	for _, n := range c.nodes {
		c.awaitLease(n)
	}
	c.sleep(missingTimeout + 2*heartbeatInterval)     // the relay notices dropped replicas
	c.Timeout += config.MaxExtendedLease(leaseLength) // without lease_sequence, metasrv waits so long
	for _, t := range []*table{before, after} {
		t.writeSome(Describe)
		t.verify(KeepData)
	}
}
