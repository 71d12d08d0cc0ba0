package regionsim

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/moves"
)

// Only a group manages the replicas of its regions. Procedures must not move, add or rebuild them,
// and must not put other replicas on the nodes of a group. Such requests must be refused.
func TestProceduresLeaveGroupsAlone(t *testing.T) {
	runScenario(t, 2, repairing, func(t *testing.T, c *scenario) {
		lonely := c.table("a", 1, 2)[0]
		writer, reader := c.join(inGroup), c.join(inGroup)
		c.eventually("the group has a writer, and both nodes are in sync", func() bool {
			g := must(c.api().ListGroups(c.ctx, &metasrvpb.ListGroupsRequest{}))(c).GetGroups()[0]
			return g.GetWriting() && !slices.ContainsFunc(g.GetStatus().GetMembers(), func(m *metasrvpb.GroupMember) bool { return !m.GetInSync() })
		})
		regions := c.table("g", 3, 0, func(r *metasrvpb.CreateRequest) { r.Group = "g" })
		region, before := regions[0], c.layout(regions[0])
		for _, request := range []*metasrvpb.StartProcedureRequest{
			drain(writer.id), drain(reader.id), migrate(region, writer.id, 1), migrate(region, reader.id, 1), transfer(region, 0),
			transfer(region, reader.id), add(region, 1), setReplicas("g", 3),
		} {
			if s := c.wantRefused(request, keepsNoLease); !contains(s, "group") {
				t.Errorf("%v is refused with %q", request, s)
			}
		}
		c.awaitPage(fmt.Sprint("nodes/", writer.id), "in group g")
		c.awaitPage(fmt.Sprint("actions/drain?id=", writer.id), "3 replicas", "is in a group")
		c.awaitPage("tables/g", fmt.Sprint("nodes/", writer.id), fmt.Sprint("nodes/", reader.id))
		c.wantRefused(add(lonely, writer.id), keepsNoLease)
		_, followers, _ := c.roles(lonely)
		c.awaitBlocked(c.start(drain(followers[0].id)), "can't be moved", "no datanode can take a replica beside")

		reader.kill()
		time.Sleep(repairing.repairAfter + 3*moves.RepairPeriod)
		if got := c.layout(region); !reflect.DeepEqual(got, before) {
			t.Errorf("the region is %+v, was %+v", got, before)
		}

		// The silent node can be removed by force.
		c.run(removeNode(reader.id, true, false))
		for _, region := range regions {
			c.wantLayout(region, writer)
		}
	})
}

// Silent nodes of groups must not stop repairs, because repairs never rebuild their replicas.
func TestSilentGroupStopsNoRepair(t *testing.T) {
	runScenario(t, 3, repairing, func(_ *testing.T, c *scenario) {
		regions := c.table("a", 1, 2)
		for range 5 {
			c.join(inGroup).kill()
		}
		_, followers, _ := c.roles(regions[0])
		followers[0].kill()
		c.awaitReplicated(regions, 2, followers[0].id)
	})
}

// group starts a group of two nodes, and clients that write to it.
func (c *scenario) group() (writer, follower *datanode) {
	c.t.Helper()
	writer, follower = c.join(inGroup), c.join(inGroup)
	c.configure(setMaxFailed(100))
	c.writeToGroup()
	c.awaitWrites(groupLog)
	c.eventually("both nodes are in sync", func() bool { return len(c.healthStatus().Problems) == 0 })
	if follower.hasLease(groupLog) {
		return follower, writer
	}
	return writer, follower
}

// awaitGroupProblem waits until the health status names a problem of the group that contains all
// parts.
func (c *scenario) awaitGroupProblem(parts ...string) {
	c.t.Helper()
	c.eventually("the status says: "+strings.Join(parts, " … "), func() bool {
		return slices.ContainsFunc(c.healthStatus().Problems, func(p string) bool { return contains(p, append(parts, "group "+groupName)...) })
	})
}

// A writer that sends heartbeats, but can't write, must be replaced.
func TestWriterOfAGroupThatCannotWriteIsReplaced(t *testing.T) {
	for name, disable := range map[string]func(*datanode){
		"it can't report":  func(n *datanode) { n.collectFails = true },
		"its disk is full": func(n *datanode) { n.full = true },
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
				writer, follower := c.group()
				writer.change(func() { disable(writer) })
				c.eventually("the other node writes", func() bool { return follower.hasLease(groupLog) })
				c.mu.Lock()
				c.neverShrink = false
				c.mu.Unlock()
				c.awaitWrites(groupLog)
			})
		})
	}
}

// The successor of a writer dies before it writes. The first writer comes back with all
// acknowledged writes, and must write again.
func TestWriterOfAGroupStaysInSyncUntilItsSuccessorWrites(t *testing.T) {
	for name, fail := range map[string]func(writer *datanode, elected func()){
		"it was dead": func(writer *datanode, elected func()) {
			writer.kill()
			elected()
		},
		"its disk was not mounted": func(writer *datanode, elected func()) {
			own := writer.mount(newDisk("not mounted"))
			elected()
			writer.mount(own)
		},
		"it was dead, and then not mounted": func(writer *datanode, elected func()) {
			writer.kill()
			elected()
			own := writer.mount(newDisk("not mounted"))
			time.Sleep(lease)
			writer.mount(own)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
				writer, follower := c.group()
				follower.change(func() { follower.refuses = errNoSpace })
				fail(writer, func() {
					c.eventually("the follower is elected", func() bool { return c.groupRecord().GetLeaderReplicaId() == follower.id })
					c.bringDown(follower)
					c.awaitGroupProblem("can't be written")
				})
				writer.start()
				c.awaitWrites(groupLog)
			})
		})
	}
}

// Both nodes of a group stop, and one starts on an older copy of its disk. It must not write.
func TestNodeOfAGroupOnAnOldDiskDoesNotWrite(t *testing.T) {
	for i := range 2 {
		runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
			writer, follower := c.group()
			nodes := []*datanode{writer, follower}
			old := nodes[i].backup()
			time.Sleep(10 * interval)
			c.bringDown(nodes...)
			nodes[i].mount(old)
			c.wantNoWrites(groupLog)
			c.awaitGroupProblem("can't be written")
			nodes[1-i].start()
			c.awaitWrites(groupLog)
		})
	}
}

// Routes have all nodes of a group as in sync. Only the group's record knows better.
func TestLastInSyncNodeOfAGroupIsNotRemoved(t *testing.T) {
	for name, otherDisk := range map[string]func(*datanode) *disk{
		"other storage": func(*datanode) *disk { return newDisk("new") },
		"set back":      (*datanode).backup,
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
				writer, follower := c.group()
				c.table("g", 1, 0, func(r *metasrvpb.CreateRequest) { r.Group = groupName })
				other := otherDisk(writer)
				time.Sleep(lease)
				c.bringDown(writer, follower)
				writer.mount(other)
				time.Sleep(lease)
				c.wantRefused(removeNode(follower.id, true, false), lastReplica)
				c.run(removeNode(follower.id, true, true))
			})
		})
	}
}
