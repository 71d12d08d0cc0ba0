package raftfsm

import (
	"context"
	"fmt"
	"time"
)

// A member that bootstraps a single-member cluster has no peers to ask whether it is really new.
// Its data folder may be empty only because a volume is lost or not mounted. In that case its
// former peers still dial it, so it waits briefly for them before it bootstraps.

// checkSingleMemberBootstrap returns an error if this member is about to bootstrap a single-member
// cluster, but a peer reports that it already belongs to a cluster. To give peers time to connect,
// it returns a reason to wait until Config.AloneAfter has elapsed.
func (bs *bootstrapper) checkSingleMemberBootstrap(ctx context.Context) (waiting string, err error) {
	if bs.cfg.AloneAfter == 0 {
		return "", nil
	}
	if bs.singleMemberWaitStart.IsZero() {
		bs.singleMemberWaitStart = time.Now()
	}
	for _, addr := range bs.seedAddrs() {
		resp := bs.peers.fetchClusterInfo(ctx, addr)
		switch {
		case resp.GetKnown():
			return "", bs.self.errDataLost(resp.GetMemberId(), bs.cfg.memberReplacementAdvice(bs.self.raftAddr()))
		case resp.GetRaftAddr() != "":
			return "", fmt.Errorf("member %s was started to bootstrap a new cluster, but cluster %d has already added it. Start it with --initial-cluster-state existing",
				bs.cfg.MemberID, resp.GetClusterId())
		}
	}
	if time.Since(bs.singleMemberWaitStart) < bs.cfg.AloneAfter {
		return fmt.Sprintf("members that may already know this member. If none is found within %v, it bootstraps the cluster", bs.cfg.AloneAfter), nil
	}
	return "", nil
}
