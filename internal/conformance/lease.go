package conformance

import (
	"fmt"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// leaseDelay is below the heartbeat interval, so delayed responses don't queue up.
const leaseDelay = heartbeatInterval * 3 / 4

// changeLeases applies change to all later leases of n, and waits for the end of the earlier ones.
// metasrv still gets the heartbeats of n, so it elects no other leader.
func (c *cluster) changeLeases(n *node, change func(*metasrvpb.HeartbeatResponse)) {
	var end time.Time
	c.relay.with(n.id, func(l *link) { l.changeLease, end = change, l.leaseEnd })
	c.awaitLease(n)
	c.sleep(time.Until(end))
}

// mustNotServe breaks the rule Lease if leader serves any request during the length of a lease.
func (t *table) mustNotServe(leader target, although string) {
	for began := time.Now(); time.Since(began) < leaseLength; t.c.sleep(pollInterval) {
		t.mustRefuse(Lease, leader, although)
		t.mustRefuseRead(Lease, leader, although)
	}
}

// ungrant leaves the leader out of the leases of its node, and returns it.
func (t *table) ungrant() target {
	leader := t.inSync(3)[0]
	t.c.changeLeases(leader.node, func(response *metasrvpb.HeartbeatResponse) {
		response.Ungranted = append(response.Ungranted, &metasrvpb.ReplicaRef{RegionId: leader.route.GetRegionId(), ReplicaId: leader.route.GetReplicaId()})
	})
	return leader
}

func checkUngranted(c *cluster) {
	const although = "its leases name the replica in ungranted"
	t, unclean := c.createDefaultTable("t"), c.createUncleanTable()
	unclean.mustNotServe(unclean.ungrant(), although)
	t.mustRefuse(Lease, t.ungrant(), although) // the followers may still confirm a read
}

func checkLateLease(c *cluster) {
	t := c.createUncleanTable()
	leader := t.inSync(3)[0]
	c.changeLeases(leader.node, func(response *metasrvpb.HeartbeatResponse) {
		response.LeaseMs = uint64(leaseDelay.Milliseconds())
		time.Sleep(leaseDelay)
	})
	t.mustNotServe(leader, "each lease had ended when it arrived: a lease counts from the sending of its request")
}

// checkLeaseFree checks condition C3 of heartbeat/LEASE_FREE.md.
func checkLeaseFree(c *cluster) {
	t := c.createDefaultTable("t")
	all := t.inSync(3)
	leader, follower := all[0], all[1]
	c.relay.intercept(dropInSyncChanges)
	c.awaitLease(leader.node) // and the lease policy of the table
	c.changeLeases(leader.node, func(response *metasrvpb.HeartbeatResponse) { response.LeaseMs = 0 })
	if t.tryWrite(leader, attemptTimeout) != nil {
		c.remark = "writes stop without a lease, which is allowed"
		return
	}
	follower.kill()
	c.startNodes(follower.node)
	t.mustNotServe(leader, fmt.Sprintf("it has no lease, and its follower on node %d has restarted since the last one", follower.id))
}
