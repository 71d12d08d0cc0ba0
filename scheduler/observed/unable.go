package observed

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// failedToLead returns the unled regions whose nodes can't lead them, by the id of the replica that
// should lead. Such a node has reported an error, or has taken too long. That time doubles with
// each failure of the node.
func failedToLead(t *heartbeat.Tracker, unled []heartbeat.UnledRegion, now time.Time) map[metasrv.ReplicaID]heartbeat.UnledRegion {
	found := map[metasrv.ReplicaID]heartbeat.UnledRegion{}
	for _, u := range unled {
		if u.Refusal != "" || u.For >= t.InstructionTimeout(u.Node, succession.LeadLeases*t.Config().Lease, now) {
			found[u.Replica] = u
		}
	}
	return found
}

// IgnoreFailoverTimeouts also marks replicas as absent or unable whose failover timeout has not
// expired yet. The health status uses it. Nodes must be called first, and Tracker must be set.
func (c *Cluster) IgnoreFailoverTimeouts() {
	for _, a := range c.Tracker.Unopened() {
		c.Absent[a.Replica] = a
	}
	for _, u := range c.Unled {
		if u.For >= c.Tracker.Config().Lease {
			c.Unable[u.Replica] = u
		}
	}
}

// IsUnreporting reports whether the heartbeats of a node lack a report of its replicas.
func (c *Cluster) IsUnreporting(node uint64) bool {
	return c.Tracker != nil && IsUnreporting(c.nodes[metasrv.NodeID(node)], c.Tracker.Config())
}

// IsUnreporting reports whether the heartbeats of a node lack a report of its replicas.
func IsUnreporting(s heartbeat.NodeStatus, cfg heartbeat.Config) bool {
	return s.Heard && s.Age < cfg.SuspectAfter && s.Unreported >= cfg.SuspectAfter
}

// IsUnable reports whether the node of a replica can't lead with the replica.
func (c *Cluster) IsUnable(replica *storagepb.ReplicaRecord) bool {
	_, is := c.Unable[metasrv.ReplicaID(replica.GetReplicaId())]
	return is
}
