package router

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// syncState is the relation of a replica to the in-sync set.
type syncState uint8

const (
	outOfSync syncState = iota
	// An eligible replica has left a set that is below its minimum, as in Kafka's KIP-966. Its
	// record keeps InSync, so every rule that protects or elects a complete replica applies to it.
	eligible
	inSync
)

func syncStateOf(r *storagepb.ReplicaRecord) syncState {
	switch {
	case r.GetEligible():
		return eligible
	case r.GetInSync():
		return inSync
	}
	return outOfSync
}

// storeIn gives r the state s. A learner that enters the in-sync set becomes a follower.
func (s syncState) storeIn(r *storagepb.ReplicaRecord) {
	r.Learner = r.Learner && (r.InSync || s == outOfSync)
	r.InSync = s != outOfSync
	r.Eligible = s == eligible
}

// keepsLeaversEligible reports whether the replicas that cmd leaves out can still be elected. That
// needs a set below its minimum, the cluster's setting, and the ability on all nodes of the region.
func (r regionChange) keepsLeaversEligible(cmd *storagepb.SetInSync) (bool, error) {
	size := uint32(0)
	for _, replica := range r.region.Replicas {
		if r.syncStateAfter(cmd, replica, false) == inSync {
			size++
		}
	}
	if size >= r.route.MinInSyncReplicas {
		return false, nil
	}
	settings, err := config.Of(r.tx)
	if err != nil || !settings.EligibleLeaderReplicas {
		return false, err
	}
	for _, replica := range r.region.Replicas {
		id := metasrv.NodeID(replica.NodeId)
		if _, registered := r.registered(id); !registered {
			continue
		}
		node, err := heartbeat.Node(r.tx, id)
		if err != nil || !slices.Contains(node.Info.GetAbilities(), metasrvpb.Ability_ABILITY_ELIGIBLE_REPLICAS) {
			return false, err
		}
	}
	return true, nil
}
