package observed

import (
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/statehash"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// PlanVerification returns the verification of a region, before its leader has started the hash.
// Its Error says why the leader must not be asked. Tracker must be set.
func (c *Cluster) PlanVerification(region *storagepb.RegionRecord) *metasrvpb.RegionVerification {
	v := &metasrvpb.RegionVerification{RegionId: region.RegionId}
	if leader := Replica(region, region.LeaderReplicaId); leader == nil {
		v.Error = "it has no leader"
	} else if why := c.whyNoHash(leader); why != "" {
		v.Error = "its leader can't start the hash: " + why
	}
	for _, r := range region.Replicas {
		node := metasrv.NodeID(r.NodeId)
		if c.Tracker.LacksHashes(node) { // it may not even understand the log entry
			v.Error = fmt.Sprintf("node %d can't hash replicas: its program is too old, or lacks the feature", node)
		}
		v.Replicas = append(v.Replicas, &metasrvpb.ReplicaVerification{
			ReplicaId: r.ReplicaId, NodeId: r.NodeId, Incarnation: uint64(c.Node(node).Incarnation), Error: c.whyNoHash(r),
		})
	}
	return v
}

// whyNoHash returns why nobody should wait for a hash of r, or "".
func (c *Cluster) whyNoHash(r *storagepb.ReplicaRecord) string {
	switch {
	case r == nil:
		return "a replica was removed meanwhile"
	case c.Tracker.HasFailed(metasrv.NodeID(r.NodeId), c.Now):
		return fmt.Sprintf("node %d sends no heartbeats", r.NodeId)
	case c.Damage(r) != "":
		return c.Damage(r)
	case c.IsBlocked(r):
		return c.WhyBlocked(r)
	case IsMissing(c.Condition(r)):
		return fmt.Sprintf("node %d doesn't have its replica", r.NodeId)
	case !r.InSync: // it may skip the entry with a snapshot
		return fmt.Sprintf("the replica on node %d is not in sync", r.NodeId)
	}
	return ""
}

// UpdateVerification adds the reported hashes to v, and sets its Result. Tracker must be set.
func (c *Cluster) UpdateVerification(v *metasrvpb.RegionVerification) error {
	id := metasrv.RegionID(v.RegionId)
	region, err := c.Region(id)
	if region == nil {
		v.Error = "it was split, merged or dropped meanwhile"
	}
	if v.Error != "" {
		v.Result, v.Replicas = metasrvpb.RegionVerification_RESULT_INCOMPLETE, nil
		return err
	}
	hashes, votes, voters := c.Tracker.Hashes().Last(id), map[string]int{}, 0
	for _, r := range v.Replicas {
		if r.Sum == "" {
			c.updateReplicaVerification(r, Replica(region, r.ReplicaId), hashes.Of(metasrv.ReplicaID(r.ReplicaId)), v.LogSequence)
		}
		if r.Sum != "" {
			votes[r.Sum]++
			voters++
		}
	}
	pending := false
	for _, r := range v.Replicas {
		r.Differs = r.Sum != "" && 2*votes[r.Sum] <= voters
		pending = pending || r.Sum == "" && r.Error == ""
	}
	switch {
	case pending:
		v.Result = metasrvpb.RegionVerification_RESULT_PENDING
	case len(votes) > 1:
		v.Result = metasrvpb.RegionVerification_RESULT_DIFFERENT
	case voters < max(1, len(v.Replicas)):
		v.Result = metasrvpb.RegionVerification_RESULT_INCOMPLETE
	default:
		v.Result = metasrvpb.RegionVerification_RESULT_EQUAL
	}
	return nil
}

// updateReplicaVerification gives v the sum at the entry seq, or says why none is expected.
func (c *Cluster) updateReplicaVerification(v *metasrvpb.ReplicaVerification, r *storagepb.ReplicaRecord, last statehash.Hash, seq uint64) {
	switch {
	case last.Seq == seq && last.Failure != nil:
		v.Error = fmt.Sprintf("the hash has failed on node %d: %s", v.NodeId, *last.Failure)
	case last.Seq == seq:
		v.Sum, v.Error = fmt.Sprintf("%016x", last.Sum), ""
	case v.Error != "":
	case last.Seq > seq:
		v.Error = fmt.Sprintf("a later verification has replaced the hash on node %d", v.NodeId)
	case r != nil && uint64(c.Node(metasrv.NodeID(r.NodeId)).Incarnation) != v.Incarnation:
		v.Error = fmt.Sprintf("node %d has restarted meanwhile", v.NodeId)
	default:
		v.Error = c.whyNoHash(r)
	}
}
