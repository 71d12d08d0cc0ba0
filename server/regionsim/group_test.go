package regionsim

import (
	"reflect"
	"slices"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/moves"
)

// inGroup prepares a datanode of group g.
func inGroup(n *datanode) { n.group = "g" }

// Only a group manages the replicas of its regions. Procedures must not move, add or rebuild them,
// and must not put other replicas on the nodes of a group. Such requests must be refused.
func TestProceduresLeaveGroupsAlone(t *testing.T) {
	play(t, 2, repairing, func(t *testing.T, c *scenario) {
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
			if s := c.refused(request, keepsNoLease); !contains(s, "group") {
				t.Errorf("%v is refused with %q", request, s)
			}
		}
		c.refused(add(lonely, writer.id), keepsNoLease)
		_, followers, _ := c.roles(lonely)
		c.waits(c.start(drain(followers[0].id)), "can't be moved", "no datanode can take a replica beside")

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
	play(t, 3, repairing, func(_ *testing.T, c *scenario) {
		regions := c.table("a", 1, 2)
		for range 5 {
			c.join(inGroup).kill()
		}
		_, followers, _ := c.roles(regions[0])
		followers[0].kill()
		c.whole(regions, 2, followers[0].id)
	})
}
