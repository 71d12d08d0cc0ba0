package raftfsm

import (
	"context"
	"fmt"
	"time"
)

// A member that bootstraps a cluster alone has nobody to ask. Its data folder may be lost, or its
// volume may not be mounted, so it may have been part of a cluster before. The other members of
// that cluster still dial it. So it waits a moment for them.

// checkSingle returns an error if a cluster has this member already. While that is not known yet,
// waiting says what the member waits for.
func (bs *bootstrap) checkSingle(ctx context.Context) (waiting string, err error) {
	if bs.cfg.AloneAfter == 0 {
		return "", nil
	}
	if bs.singleSince.IsZero() {
		bs.singleSince = time.Now()
	}
	for _, addr := range bs.seedAddrs() {
		resp := bs.peers.askHistory(ctx, addr)
		switch {
		case resp.GetKnown():
			return "", bs.self.errDataLost(resp.GetMemberId(), replaceAdvice(bs.cfg.MemberID, bs.self.raftAddr()))
		case resp.GetRaftAddr() != "":
			return "", fmt.Errorf("member %s was started to bootstrap a new cluster, but cluster %d has already added it. Start it with --initial-cluster-state existing",
				bs.cfg.MemberID, resp.GetClusterId())
		}
	}
	if time.Since(bs.singleSince) < bs.cfg.AloneAfter {
		return fmt.Sprintf("members that may already know this member. If none is found within %v, it bootstraps the cluster", bs.cfg.AloneAfter), nil
	}
	return "", nil
}
