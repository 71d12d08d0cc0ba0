package regionsim

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// imageAge is enough for a heartbeat, and for storing its watermarks.
const imageAge = 4 * time.Second

// cutPower stops metasrv and all datanodes at once. Only metasrv starts again.
func (c *scenario) cutPower() {
	defer c.stopMetasrv()()
	for _, n := range c.nodes {
		n.kill()
	}
	c.nodes[0].change(func() { c.neverShrink = false }) // a leader on an image tries to go on alone
}

// After a power cut, one node starts on an image. The region must wait for the other node.
func TestOldDiskIsRecognizedByLaterMetasrvLeaders(t *testing.T) {
	for name, test := range map[string]struct {
		node    int
		prepare func(*datanode)
	}{
		"leader":            {0, func(*datanode) {}},
		"follower":          {1, func(*datanode) {}},
		"released datanode": {1, func(n *datanode) { n.oldRelease = true }},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
				c.join(test.prepare)
				c.join(test.prepare)
				region := c.table("t", 1, 2)[0]
				leader, followers, _ := c.roles(region)
				nodes := []*datanode{leader, followers[0]}
				old := nodes[test.node].backup()
				time.Sleep(imageAge)
				c.cutPower()
				nodes[test.node].mount(old)
				for range 2 {
					c.wantNoWrites(region)
					c.awaitProblem("its disk was set back")
					c.changeLeader()
				}
				nodes[1-test.node].start()
				c.awaitWrites(region)
				c.awaitReplicated([]uint64{region}, 2, 0)
			})
		})
	}
}

// A disk usually fails, or is missing, for some time before somebody restores its image.
func TestWatermarksOutliveReportsWithoutTheReplica(t *testing.T) {
	for name, fail := range map[string]func(*datanode){
		"read-only":           func(n *datanode) { n.change(func() { n.readOnly = true }) },
		"read-only, released": func(n *datanode) { n.change(func() { n.readOnly, n.countsUnlisted = true, true }) },
		"not mounted":         func(n *datanode) { n.mount(newDisk("empty")) },
		"not opened":          func(n *datanode) { n.restartClosed() },
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
				region, n := c.table("t", 1, 1)[0], c.node(1)
				old := n.backup()
				time.Sleep(imageAge)
				fail(n)
				for range 2 {
					time.Sleep(5 * lease)
					c.changeLeader()
				}
				n.kill()
				n.change(func() { n.readOnly, n.openDelay = false, 0 })
				n.mount(old)
				c.wantNoWrites(region)
				c.awaitProblem("its disk was set back")
			})
		})
	}
}

func TestWatermarksEndWithTheirReplicas(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 1)[0]
		replica := &storagepb.ReplicaRecord{NodeId: 1, ReplicaId: c.node(1).replicaID(region)}
		c.within(imageAge, "the watermark is stored", func() bool { return c.storedLogLength(replica) > 0 })
		c.bringDown(c.node(1))
		c.quorum.executed.Store(new(func(_ context.Context, p state.Proposal) {
			if p.Kind == storagepb.CommandKind_COMMAND_KIND_STORE_WATERMARKS {
				t.Error("unchanged watermarks are stored again")
			}
		}))
		time.Sleep(5 * imageAge)
		c.quorum.executed.Store(nil)
		c.dropTable("t")
		c.node(1).start()
		c.eventually("the watermark is deleted", func() bool { return c.storedLogLength(replica) == 0 })
	})
}

func TestGroupOnAnOldDiskWaitsForAnOperator(t *testing.T) {
	for i := range 2 {
		runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
			writer, follower := c.group()
			n := []*datanode{writer, follower}[i]
			time.Sleep(interval)
			old := n.backup()
			time.Sleep(imageAge)
			c.cutPower()
			n.mount(old)
			c.wantNoWrites(groupLog)
			c.awaitGroupProblem("--lose-writes")
			c.giveUpWrites(groupLog, old)
			must(c.api().ElectGroupWriter(c.ctx, &metasrvpb.ElectGroupWriterRequest{Group: groupName, NodeId: n.id, LoseWrites: true}))(c)
			c.changeLeader()
			c.awaitWrites(groupLog)
		})
	}
}

// restoreOnImages restores a backup, and starts only the nodes in images, on these disks.
func (c *scenario) restoreOnImages(backup *machine.View, images map[*datanode]*disk) {
	for _, n := range c.nodes {
		n.kill()
	}
	c.restore(backup, time.Second)
	for n, image := range images {
		n.mount(image.clone())
	}
}

// Everything is restored from images. Later, somebody finds the newest disks.
func TestNewerDiskIsRefusedAfterARestoreOnImages(t *testing.T) {
	for name, changesLeader := range map[string]bool{"same leader": false, "next leader": true} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
				region, n := c.table("t", 1, 2)[0], c.node(1)
				backup, images := c.backUp(), c.images()
				time.Sleep(imageAge)
				newest := c.images()
				c.acceptLoss(region)
				c.restoreOnImages(backup, images)
				c.awaitLeases(region)
				c.confirm(false)
				if time.Sleep(imageAge); changesLeader {
					c.changeLeader()
				}
				compared, later := n.mount(newest[n].clone()), newest[n].replicas[region].log
				time.Sleep(5 * lease)
				n.change(func() {
					if !errors.Is(n.refusal, metasrv.ErrStaleIncarnation) || !slices.Equal(n.disk.replicas[region].log, later) {
						t.Errorf("the newest disk was changed, or not refused: %v", n.refusal)
					}
				})
				n.mount(compared)
				c.awaitReplicated([]uint64{region}, 2, 0)

				c.restoreOnImages(c.backUp(), newest)
				c.awaitLeases(region)
				if log := n.backup().replicas[region].log; len(log) < len(later) || !slices.Equal(log[:len(later)], later) {
					t.Error("the second restore lacks the later rows")
				}
			})
		})
	}
}

// The restore on an image doesn't know of a later node, which has the rows from after the image.
func TestLaterReplicaIsKeptAfterARestoreOnImages(t *testing.T) {
	for name, splits := range map[string]bool{"move": false, "split": true} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
				region := c.table("t", 1, 1)[0]
				backup, images, later := c.backUp(), c.images(), c.join()
				c.run(migrate(region, 1, later.id))
				if c.acceptLoss(region); splits {
					c.run(split(region))
				}
				time.Sleep(imageAge)
				replicas := len(later.backup().replicas)
				c.rollBack(tableOf(region), nil, 0) // only ends the checks
				c.restoreOnImages(backup, images)
				c.awaitLeases(region)
				c.confirm(false)
				later.start()
				time.Sleep(time.Minute)
				c.run(split(region))
				time.Sleep(time.Minute)
				if len(later.backup().replicas) != replicas {
					t.Fatal("the later rows were dropped")
				}
				c.awaitStatus("node 2 keeps a replaced replica", "restore again")
			})
		})
	}
}

// One node returns on an image. The restore must wait for the other one.
func TestRestoreOnOneImageWaitsForTheOtherReplica(t *testing.T) {
	for id := range uint64(2) {
		runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
			region, n := c.table("t", 1, 2)[0], c.node(1+id)
			backup, image := c.backUp(), n.backup()
			time.Sleep(imageAge)
			c.restoreOnImages(backup, map[*datanode]*disk{n: image})
			c.wantNoWrites(region)
			c.node(2 - id).start()
			c.awaitWrites(region)
		})
	}
}

// After a restore, a datanode is upgraded. An image from before the upgrade must be accepted.
func TestImageFromAfterARestoreIsAccepted(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		n := c.join(func(n *datanode) { n.oldRelease = true })
		c.join()
		region := c.table("t", 1, 2)[0]
		c.restore(c.backUp(), time.Second)
		c.awaitWrites(region)
		c.confirm(false)
		c.table("later", 1, 2)
		image := n.backup()
		n.kill()
		n.change(func() { n.oldRelease = false })
		n.start()
		time.Sleep(imageAge)
		n.mount(image)
		time.Sleep(5 * lease)
		c.awaitRegistered(n)
		c.awaitReplicated([]uint64{region}, 2, 0)
	})
}

// The writer of a group returns on an image, and asks to go on without its complete follower.
func TestWriterOnAnOldDiskKeepsItsFollowerInSync(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		writer, follower := c.group()
		time.Sleep(interval)
		old := writer.backup()
		time.Sleep(imageAge)
		c.cutPower()
		g := must(heartbeat.Group(c.quorum.View(), groupName))(c)
		writer.change(func() {
			writer.corrupt = func(r *metasrvpb.HeartbeatRequest) {
				r.IsLeader, r.ReplicaStats, r.Group.Epoch, r.Group.Version = true, nil, g.Epoch, g.Version
			}
		})
		writer.mount(old)
		c.wantNoWrites(groupLog)
		follower.start()
		c.awaitWrites(groupLog)
	})
}
