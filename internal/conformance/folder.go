package conformance

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/metasrv/metasrv/internal/ports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// checkFolderLock creates no table, because the locks of a replica's files could hide the fault.
func checkFolderLock(c *cluster) {
	addrs, err := ports.ReserveAddrs(1)
	c.must(err)
	first := c.nodes[0]
	second := &node{id: first.id, addr: addrs[0], dir: first.dir}
	c.relay.intercept(func(request *metasrvpb.HeartbeatRequest) error {
		if request.GetPeer().GetAddr() == second.addr {
			return Identity.broken("a second process sends heartbeats from the folder of node %d, which still runs", first.id)
		}
		return nil
	})
	second.process = c.startProcess(second, "second-process")
	c.cleanups = append(c.cleanups, func() {
		second.signal(syscall.SIGKILL)
		<-second.process.Done()
	})
	select {
	case <-second.process.Done():
	case <-c.ctx.Done():
	case <-time.After(c.Timeout):
		c.remark = "the second process waits, which is allowed"
	}
	c.awaitLease(first)
}

// checkOldDisk hides the last writes from metasrv, so only the followers can reveal the old copy.
func checkOldDisk(c *cluster) {
	t := c.createDefaultTable("t")
	leader := t.freeze()[0]
	image := leader.dir + "-image"
	c.pause(leader.node)
	c.must(os.CopyFS(image, os.DirFS(leader.dir)))
	leader.signal(syscall.SIGCONT)
	c.await(Lease, "the leader acknowledges a write under its lease", func() error { return t.tryWrite(leader, attemptTimeout) })
	leader.kill()
	c.must(os.Rename(leader.dir, leader.dir+"-lost"))
	c.must(os.Rename(image, leader.dir))

	c.relay.intercept(dropInSyncChanges)
	c.startNodes(leader.node)
	const although = "it runs on an old copy of its folder, and its followers have more entries"
	c.await(CatchUp, fmt.Sprintf("node %d notices the old copy of its folder", leader.id), func() (err error) {
		t.mustRefuseRead(CatchUp, leader, although)
		c.relay.with(leader.id, func(l *link) {
			if r := l.replicas[leader.route.GetReplicaId()]; r != nil && r.GetRole() == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER && !r.GetDemoted() {
				err = errors.New("it doesn't report itself as demoted")
			}
		})
		return err
	})
	t.mustRefuse(CatchUp, leader, although)
	c.relay.intercept(nil)
	c.setCut(false, c.nodes...)
	t.writeSome(CatchUp)
	t.verify(CatchUp)
}
