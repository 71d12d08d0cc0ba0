package observed

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/nodehealth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// failedPromotions returns the elements of unled whose leader promotion has failed or timed out,
// keyed by the leader's replica id. The timeout doubles with each failure of the node.
func failedPromotions(t *heartbeat.Tracker, unled []heartbeat.PendingPromotion, now time.Time) map[metasrv.ReplicaID]heartbeat.PendingPromotion {
	found := map[metasrv.ReplicaID]heartbeat.PendingPromotion{}
	for _, u := range unled {
		timeout := t.InstructionTimeout(u.Node, succession.PromotionTimeoutLeases*t.Config().Lease, now)
		if t.Suspects().IsOverloaded(u.Node) {
			timeout *= nodehealth.OverloadFactor
		}
		if u.Refusal != "" || u.For >= timeout {
			found[u.Replica] = u
		}
	}
	return found
}

// IgnoreFailoverTimeouts adds replicas to c.Absent and c.Unable without waiting for the failover
// timeouts, so that the health status shows problems early. It also notes the expired leases,
// because a metasrv leader that is behind declares nodes failed late. Nodes must be called first,
// and Tracker must be set.
func (c *Cluster) IgnoreFailoverTimeouts() {
	for _, a := range c.Tracker.MissingOrUnopenedReplicas() {
		c.Absent[a.Replica] = a
	}
	for _, u := range c.Unled {
		if u.Overdue {
			c.Unable[u.Replica] = u
		}
	}
	c.failing, c.differences = c.FailingRegions(), c.Tracker.Hashes().Differences()
	c.expiredLeases = map[metasrv.NodeID]bool{}
	for id := range c.nodes {
		if r, _ := c.Registration(id); r.KeepsLeases && !c.Now.Before(c.Tracker.LeaseEnd(id)) {
			c.expiredLeases[id] = true
		}
	}
}

// OmitsReplicaReport reports whether the given node sends heartbeats that omit its replica report.
func (c *Cluster) OmitsReplicaReport(node uint64) bool {
	return c.Tracker != nil && OmitsReplicaReport(c.nodes[metasrv.NodeID(node)], c.Tracker.Config())
}

// OmitsReplicaReport reports whether the node sends heartbeats, but has omitted its replica report
// for at least cfg.SuspectAfter.
func OmitsReplicaReport(s heartbeat.NodeStatus, cfg heartbeat.Config) bool {
	return s.Heard && s.Age < cfg.SuspectAfter && s.Unreported >= cfg.SuspectAfter
}

// HasFailedPromotion reports whether the promotion of replica to region leader has failed or timed
// out.
func (c *Cluster) HasFailedPromotion(replica *storagepb.ReplicaRecord) bool {
	_, is := c.Unable[metasrv.ReplicaID(replica.GetReplicaId())]
	return is
}
