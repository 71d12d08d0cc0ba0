package client

import (
	"cmp"
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ClusterID returns the cluster that the node belongs to. This is HeartbeatConfig.ClusterID or, if
// that is 0, the first cluster that responded. ClusterID returns 0 before the first response.
// HeartbeatConfig.OnRegistered may call it.
func (t *HeartbeatTask) ClusterID() uint64 { return cmp.Or(t.cfg.ClusterID, t.learnedClusterID.Load()) }

// IncarnationStamp is Client.IncarnationStamp with this node as the sender.
func (t *HeartbeatTask) IncarnationStamp() *metasrvpb.IncarnationStamp {
	return t.client.IncarnationStamp(t.sender)
}

// belongsToRehearsal returns HeartbeatRequest.rehearsal. For a node with a shared store only the
// store counts, because a rehearsal on the original's store would lock the original out.
func (t *HeartbeatTask) belongsToRehearsal() *bool {
	if t.cfg.NodeInfo.GetSharedStoreId() != 0 {
		return new(t.cfg.RehearsalStore)
	}
	if known := t.client.identities.current.Load(); known != nil {
		return new(known.rehearsal)
	}
	return nil
}

// expectedClusterID returns the cluster that heartbeats name. The client may know its cluster
// before the first heartbeat, and the node must not register in another one.
func (t *HeartbeatTask) expectedClusterID() uint64 {
	return cmp.Or(t.ClusterID(), t.client.identities.clusterID())
}

// checkClusterID returns metasrv.ErrClusterMismatch if a member responded with a nonzero cluster id
// that differs from the node's. If the node has no cluster id yet, it adopts the id from the
// response, and learned is true.
func (t *HeartbeatTask) checkClusterID(member string, responded uint64) (learned bool, err error) {
	if responded == 0 {
		return false, nil
	}
	learned = t.cfg.ClusterID == 0 && t.learnedClusterID.CompareAndSwap(0, responded)
	if own := t.ClusterID(); own != responded {
		return false, errOtherCluster(member, responded, own)
	}
	return learned, nil
}

// diagnoseClusterMismatch asks a member that has rejected a heartbeat for its cluster id. It
// returns an otherClusterError if the id differs from the node's or is unavailable. Otherwise it
// returns the original error, refusal.
func (t *HeartbeatTask) diagnoseClusterMismatch(ctx context.Context, member string, refusal error) error {
	ctx, cancel := context.WithTimeout(ctx, t.client.cfg.AttemptTimeout)
	defer cancel()
	cc, release, err := t.client.conns.acquire(member)
	if err != nil {
		return refusal
	}
	defer release()
	response, err := metasrvpb.NewHeartbeatClient(cc).AskLeader(ctx, &metasrvpb.AskLeaderRequest{
		Header: &metasrvpb.RequestHeader{MemberId: t.cfg.Peer.GetId()},
	})
	switch id := response.GetHeader().GetClusterId(); {
	case err != nil || id == 0:
		return &otherClusterError{error: refusal}
	case id != t.expectedClusterID():
		return &otherClusterError{errOtherCluster(member, id, t.expectedClusterID()), response.GetHeader().GetClusterIncarnation() != 0}
	}
	return refusal
}

// awaitsOwnCluster reports whether the node keeps trying after err, although only another cluster
// responds. See HeartbeatConfig.AwaitOwnCluster.
func (t *HeartbeatTask) awaitsOwnCluster(err error) bool {
	other, ok := errors.AsType[*otherClusterError](err)
	// A client that is bound to the other cluster would never accept the node's own.
	if !ok || !t.cfg.AwaitOwnCluster || t.ClusterID() != t.client.ClusterID() {
		return false
	}
	return !other.restored || t.cfg.NodeInfo.GetRole() != metasrvpb.NodeRole_NODE_ROLE_FRONTEND
}

// otherClusterError wraps metasrv.ErrClusterMismatch when an address leads to another cluster. It
// is retryable, because other addresses may still lead to the right cluster.
type otherClusterError struct {
	error
	// restored is true if the other cluster is known to come from a restore or a recovery.
	restored bool
}

func (e *otherClusterError) Unwrap() error { return e.error }

func errOtherCluster(member string, responded, own uint64) error {
	return &otherClusterError{error: metasrv.ErrClusterMismatch.With("metasrv at %s belongs to cluster %d, not to cluster %d", member, responded, own)}
}
