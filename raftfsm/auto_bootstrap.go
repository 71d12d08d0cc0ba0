package raftfsm

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// inboundContactTTL is how long a request from a member with data prevents a bootstrap or a
// restore. Such a member asks again after removalCheckInterval.
const inboundContactTTL = 5 * removalCheckInterval

// tryWithoutCluster bootstraps or restores the cluster if that is safe. No response in polls names
// a cluster.
func (a *autoStarter) tryWithoutCluster(ctx context.Context, polls []peerPoll) (joinWait, error) {
	// The settings of any peer count, because members get a new configuration one after another.
	expected, restores := cmp.Or(a.self.identity().Cluster, a.cfg.ExpectedClusterID), a.cfg.Auto.Restore != nil
	for _, p := range polls {
		expected = cmp.Or(expected, p.info.GetEmpty().GetExpectedClusterId())
		restores = restores || p.info.GetEmpty().GetRestores()
	}
	if wait := a.checkAllEmpty(polls); wait.reason != "" {
		a.allEmptySince = time.Time{}
		if expected != 0 && !restores {
			wait.reason += ". It also waits for " + a.cfg.waitForLostCluster(expected).reason
		}
		return wait, nil
	}
	a.allEmptySince = cmp.Or(a.allEmptySince, time.Now())
	position := slices.Index(a.cfg.initialAddrs(), a.self.raftAddr())
	switch {
	case a.self.identity().Cluster != 0:
		return a.waitForEmptiedFolder(), nil
	case expected != 0 && !restores:
		return a.cfg.waitForLostCluster(expected), nil
	case restores && (position != 0 || a.cfg.Auto.Restore == nil):
		return waitForRestoreBy(polls[0].info), nil
	case position < 0:
		return joinWait{reason: "the members of --initial-cluster to bootstrap the cluster. This member is not among them, because its address is " +
			a.self.raftAddr()}, nil
	case time.Since(a.allEmptySince) < a.cfg.AloneAfter:
		return joinWait{reason: fmt.Sprintf("members with data that may dial it within %v", a.cfg.AloneAfter)}, nil
	case restores:
		return a.tryRestore(ctx, expected)
	}
	var members []*peerpb.InitialMember
	for _, p := range polls[:len(a.cfg.InitialCluster)] {
		members = append(members, &peerpb.InitialMember{Id: p.info.GetMemberId(), RaftAddr: p.addr, Nonce: p.info.GetEmpty().GetNonce()})
	}
	return joinWait{}, a.bootstrapWith(ctx, members)
}

// checkAllEmpty returns a wait unless each initial member and each peer has confirmed that it has
// no data. A silent member may be the last one with data.
func (a *autoStarter) checkAllEmpty(polls []peerPoll) (wait joinWait) {
	var obstacles []string
	add := func(obstacle string) { obstacles = append(obstacles, obstacle) }
	for i, p := range polls {
		empty, tlsErr := p.info.GetEmpty(), a.peers.tlsError(p.addr)
		switch {
		case p.optional:
		case p.lookupErr != nil:
			add(p.addr + " of --peers can't be resolved")
		case p.info == nil && tlsErr != nil:
			add("TLS with " + p.addr + " fails: " + tlsErr.Error())
		case p.info == nil:
			wait.memberSilent = true
			add(p.addr + " does not answer")
		case i >= len(a.cfg.InitialCluster):
		case empty == nil:
			add(p.addr + " was not started with --initial-cluster-state auto")
		case empty.GetRaftAddr() != p.addr:
			add(p.addr + " leads to the member at " + empty.GetRaftAddr())
		case !slices.Equal(empty.GetInitialAddrs(), a.cfg.initialAddrs()):
			add(p.addr + " was started with another --initial-cluster: " + strings.Join(empty.GetInitialAddrs(), ","))
		}
	}
	if contact := a.lastInbound.Load(); contact != nil && time.Since(contact.at) < inboundContactTTL {
		add(contact.addr + " has dialled this member, and has data")
	}
	if len(obstacles) > 0 {
		wait.reason = "a member of its cluster, or for all peers to confirm that they are empty: " + strings.Join(obstacles, "; ")
	}
	return wait
}

// bootstrapWith bootstraps the cluster of the given members.
func (a *autoStarter) bootstrapWith(ctx context.Context, members []*peerpb.InitialMember) error {
	var servers []Server
	nonces := map[string]uint64{}
	for _, m := range members {
		servers = append(servers, Server{ID: m.GetId(), RaftAddr: m.GetRaftAddr()})
		nonces[m.GetId()] = m.GetNonce()
	}
	return a.createCluster(ctx, servers, nonces)
}
