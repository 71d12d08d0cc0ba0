package member

import (
	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// clusterIdentity identifies a cluster and its incarnation, which changes with each restore.
type clusterIdentity struct {
	id, incarnation, generation, restoredAtMs uint64
	rehearsal                                 bool
}

// clusterIdentity returns the identity of the cluster. Its id is 0 if this member doesn't know it
// yet.
func (m *Member) clusterIdentity() *clusterIdentity {
	if c := m.identity.Load(); c != nil {
		return c
	}
	status := m.Status()
	c := &clusterIdentity{status.ClusterID, status.Incarnation, status.Generation, status.RestoredAtMs, status.Rehearsal}
	if c.id != 0 {
		m.identity.Store(c)
	}
	return c
}

// CheckClusterID returns ErrClusterMismatch if h specifies a different cluster id or incarnation.
func (m *Member) CheckClusterID(h *metasrvpb.RequestHeader) error {
	c := m.clusterIdentity()
	switch id, incarnation := h.GetClusterId(), h.GetClusterIncarnation(); {
	case c.id == 0:
	case id != 0 && id != c.id:
		return metasrv.ErrClusterMismatch.With("the request is for cluster %d, this is cluster %d", id, c.id)
	case incarnation != 0 && incarnation != c.incarnation:
		return metasrv.ErrClusterMismatch.With("the request is for incarnation %016x of cluster %d; the cluster was restored or recovered since, and is in incarnation %016x",
			incarnation, c.id, c.incarnation)
	}
	return nil
}

// FillHeader sets the fields that all responses of this member share.
func (m *Member) FillHeader(h *metasrvpb.ResponseHeader) {
	c := m.clusterIdentity()
	h.ProtocolVersion, h.Member, h.MembersDigest = protocolVersion, m.id, m.announcer.digest.Load()
	h.ClusterId, h.ClusterIncarnation, h.ClusterGeneration, h.ClusterRestoredAtMs = c.id, c.incarnation, c.generation, c.restoredAtMs
	if c.rehearsal {
		h.ClusterRehearsal = new(true)
	}
}

// protocolVersion is the protocol version in each response header.
const protocolVersion = 1

// NewResponseHeader returns a response header with the revision of view.
func NewResponseHeader(view state.View) *metasrvpb.ResponseHeader {
	return &metasrvpb.ResponseHeader{Revision: view.Revision()}
}
