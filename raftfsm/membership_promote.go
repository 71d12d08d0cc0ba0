package raftfsm

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

const (
	// promoteTimeout is how long a promotion waits for the member to catch up.
	promoteTimeout = 3 * time.Second
	// promotePollInterval is the time between two checks whether the member has caught up.
	promotePollInterval = 50 * time.Millisecond
)

// promote implements Node.PromoteMember.
func (ms *membership) promote(ctx context.Context, id string, change MemberChangeOptions) (uint64, error) {
	c, unlock, err := ms.beginChange(ctx)
	if err != nil {
		return 0, err
	}
	defer unlock()
	s, err := c.member(id)
	switch {
	case err != nil:
		return 0, err
	case isVoter(s):
		return c.index, nil
	}
	if err := ms.awaitCaughtUp(ctx, s); err != nil {
		return 0, err
	}
	if err := ms.checkMemberDiskSpace(ctx, s); err != nil {
		return 0, err
	}
	return c.commit(ctx, change, func(prev uint64) raft.IndexFuture {
		return ms.group.raft.AddVoter(s.ID, s.Address, prev, configChangeTimeout)
	})
}

// awaitCaughtUp waits until the non-voter s has applied all entries committed before the call, and
// has published its member record. The record proves that s once had data, so the cluster can
// reject s if it returns with an empty disk.
func (ms *membership) awaitCaughtUp(ctx context.Context, s raft.Server) error {
	timeout := promoteTimeout
	if deadline, ok := ctx.Deadline(); ok { // leave time to respond before the caller's deadline
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	goal := ms.group.commitIndex()
	var last *peerpb.HistoryResponse
	for {
		resp := ms.peers.fetchClusterInfo(ctx, string(s.Address))
		if ctx.Err() == nil { // ignore a request that the timeout interrupted
			last = resp
		}
		_, published := ms.group.publishedRecord(string(s.ID))
		switch {
		case resp != nil && resp.GetMemberId() != string(s.ID):
			return metasrv.ErrMemberNotCaughtUp.With("%s is the address of member %s, not of %s", s.Address, resp.GetMemberId(), s.ID)
		case resp.GetClusterId() != 0 && resp.GetClusterId() != ms.self.identity().Cluster:
			return metasrv.ErrMemberNotCaughtUp.With("member %s at %s belongs to cluster %d, but this is cluster %d. Start the member with an empty data folder "+
				"and --initial-cluster-state existing", s.ID, s.Address, resp.GetClusterId(), ms.self.identity().Cluster)
		case resp != nil && resp.GetAppliedIndex() >= goal && published:
			return nil
		}
		select {
		case <-time.After(promotePollInterval):
		case <-ctx.Done():
			if cause := ms.peers.tlsError(string(s.Address)); cause != nil {
				return metasrv.ErrMemberNotCaughtUp.With("TLS with member %s fails: %v. For the next step, see: metactl status", s.ID, cause)
			}
			if cause := last.GetTlsError(); cause != "" {
				return metasrv.ErrMemberNotCaughtUp.With("member %s can't connect to the metasrv leader: %s. For the next step, see: metactl status", s.ID, cause)
			}
			return errNotCaughtUp(s, last, goal)
		}
	}
}

// errNotCaughtUp returns an error that reports how far member s is behind targetIndex. last is the
// member's latest response, or nil.
func errNotCaughtUp(s raft.Server, last *peerpb.HistoryResponse, targetIndex uint64) error {
	if last == nil {
		return metasrv.ErrMemberNotCaughtUp.With("member %s does not answer at its raft address %s. Start it, or correct the address "+
			"with: metactl member update %s. Then try again", s.ID, s.Address, memberArgs(string(s.ID), "HOST:PORT"))
	}
	applied := last.GetAppliedIndex()
	if applied >= targetIndex {
		return metasrv.ErrMemberNotCaughtUp.With("member %s has caught up, but has not published its addresses yet. Try again", s.ID)
	}
	return metasrv.ErrMemberNotCaughtUp.With("member %s has applied %d of %d entries, so %d are missing. Try again when it has caught up",
		s.ID, applied, targetIndex, targetIndex-applied)
}
