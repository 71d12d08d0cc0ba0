package raftfsm

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// With ClusterAuto, a member without data polls its peers. It joins their cluster if they have one
// (auto_join.go, and membership_admit.go on the metasrv leader). If all of them are empty, the
// initial members bootstrap a cluster (auto_bootstrap.go) or restore one (auto_restore.go).

// AutoConfig holds the settings that only apply with ClusterAuto.
type AutoConfig struct {
	// Peers are raft addresses to ask beside Config.InitialCluster. A host name stands for all of
	// its IP addresses.
	Peers []string
	// LookupHost resolves the names in Peers. The default is the system's resolver.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// ReplaceLostMember lets this member replace a silent member that has its raft address.
	ReplaceLostMember bool
	// Restore, if set, takes the place of a bootstrap. It must create a restored data folder. Only
	// the first initial member calls it, and repeats the call after an error. See ErrRestored.
	Restore func(context.Context, RestoreTarget) error
	// LostClusterAdvice, if set, replaces the advice for a cluster whose members are all empty.
	LostClusterAdvice string
	// Auditor may be nil.
	Auditor JoinAuditor
}

// JoinAuditor records the membership changes that the metasrv leader makes for joining members.
type JoinAuditor interface {
	// RecordJoin records an attempt to change the member id, for the joining member at raftAddr.
	// change is "AddMember" or "RemoveMember". It must not block.
	RecordJoin(change, id, raftAddr string, err error)
}

// autoStarter brings a member with ClusterAuto into a cluster. One goroutine uses it.
type autoStarter struct {
	*bootstrapper

	// allEmptySince is the start of the current series of polls in which all peers were empty.
	allEmptySince time.Time
	// restoreStaged is set once AutoConfig.Restore has succeeded.
	restoreStaged bool
	// restoreErr is the last error of AutoConfig.Restore, from restoreFailedAt.
	restoreErr      error
	restoreFailedAt time.Time
}

// startAuto looks for the cluster in the background, so that slow peers don't delay the start.
func (bs *bootstrapper) startAuto() {
	first := joinWait{reason: "the first responses of its peers"}
	bs.waitReason.Store(&first)
	a := &autoStarter{bootstrapper: bs}
	bs.life.raftCallers.Go(func() { bs.retry(bs.life.ctx, a.try, joinInterval, first) })
}

// try makes one attempt to enter a cluster. It returns what this member still waits for.
func (a *autoStarter) try(ctx context.Context) (joinWait, error) {
	if len(a.file.InitialServers) > 0 { // an earlier process has begun the bootstrap
		return a.tryResume(ctx)
	}
	polls := a.pollPeers(ctx)
	withState := slices.DeleteFunc(slices.Clone(polls), func(p peerPoll) bool {
		return p.info.GetClusterId() == 0 || p.info.GetMemberId() == a.cfg.MemberID
	})
	if len(withState) > 0 {
		a.allEmptySince = time.Time{}
		return a.tryJoinPeers(ctx, withState)
	}
	return a.tryWithoutCluster(ctx, polls)
}

// peerPoll is the result of asking one address for its cluster.
type peerPoll struct {
	addr string
	// host is the entry of AutoConfig.Peers that resolved to addr, or "".
	host string
	// optional is true for an address that this member knows only because it was dialled from
	// there.
	optional bool
	// info is nil without a response. lookupErr is set if addr could not be resolved.
	info      *peerpb.HistoryResponse
	lookupErr error
}

// pollPeers asks all known addresses concurrently. The result begins with the initial members, in
// their order.
func (a *autoStarter) pollPeers(ctx context.Context) []peerPoll {
	var polls []peerPoll
	for _, addr := range a.cfg.initialAddrs() {
		polls = append(polls, peerPoll{addr: addr})
	}
	for _, addr := range a.cfg.Auto.Peers {
		polls = append(polls, a.resolvePeer(ctx, addr)...)
	}
	for _, addr := range a.seedAddrs() {
		if !slices.Contains(a.cfg.initialAddrs(), addr) {
			polls = append(polls, peerPoll{addr: addr, optional: true})
		}
	}
	var asked sync.WaitGroup
	for i, p := range polls {
		switch {
		case p.addr == a.self.raftAddr():
			polls[i].info = &peerpb.HistoryResponse{MemberId: a.cfg.MemberID, Empty: a.describeEmptyMember()}
		case p.lookupErr == nil:
			asked.Go(func() {
				polls[i].info = a.peers.fetchClusterInfo(peernet.WithResolvedFrom(ctx, p.host), p.addr)
				// Stale DNS may have led to another process, so the next poll dials again.
				a.peers.client.CloseIdleConns(p.addr)
			})
		}
	}
	asked.Wait()
	return polls
}

// resolvePeer returns a pending poll for each IP address of addr.
func (a *autoStarter) resolvePeer(ctx context.Context, addr string) (polls []peerPoll) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || net.ParseIP(host) != nil {
		return []peerPoll{{addr: addr, lookupErr: err}}
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Timing.PeerTimeout)
	defer cancel()
	ips, err := a.cfg.Auto.LookupHost(ctx, host)
	if err != nil {
		return []peerPoll{{addr: addr, lookupErr: err}}
	}
	for _, ip := range slices.Sorted(slices.Values(ips)) {
		polls = append(polls, peerPoll{addr: net.JoinHostPort(ip, port), host: addr})
	}
	return polls
}

// describeEmptyMember returns what a member with ClusterAuto and no data tells its peers.
func (bs *bootstrapper) describeEmptyMember() *peerpb.EmptyMember {
	wait := bs.currentWaitReason()
	return &peerpb.EmptyMember{
		RaftAddr: bs.self.raftAddr(), Nonce: bs.file.Nonce, InitialAddrs: bs.cfg.initialAddrs(),
		ExpectedClusterId: bs.cfg.ExpectedClusterID, Restores: bs.cfg.Auto.Restore != nil,
		WaitsFor: wait.reason, Command: wait.command,
	}
}

// initialAddrs returns the raft addresses of InitialCluster, in their order.
func (c *Config) initialAddrs() (addrs []string) {
	for _, s := range c.InitialCluster {
		addrs = append(addrs, s.RaftAddr)
	}
	return addrs
}

// UnexpectedClusterError reports data of another cluster than Config.ExpectedClusterID.
type UnexpectedClusterError struct{ Found, Expected uint64 }

func (e *UnexpectedClusterError) Error() string {
	return fmt.Sprintf("the data belongs to cluster %d, but cluster %d is expected", e.Found, e.Expected)
}

// isUnexpectedCluster reports whether ExpectedClusterID excludes the cluster id.
func (c *Config) isUnexpectedCluster(id uint64) bool {
	return c.ExpectedClusterID != 0 && id != 0 && id != c.ExpectedClusterID
}

// waitForOtherCluster describes the wait of a member that finds an unexpected cluster at addr.
func waitForOtherCluster(expected, found uint64, addr string) joinWait {
	return joinWait{reason: fmt.Sprintf("cluster %d, but the member at %s belongs to cluster %d. Correct --initial-cluster or --expect-cluster-id",
		expected, addr, found)}
}

// waitForLostCluster describes the wait of a member that finds no member of the expected cluster.
func (c *Config) waitForLostCluster(expected uint64) joinWait {
	advice := cmp.Or(c.Auto.LostClusterAdvice, "Start the members on their data folders. "+
		"If all folders are lost, start all members with --initial-cluster-state auto and --restore-from BACKUP, or --restore-from datanodes. "+
		"For a new, empty cluster, remove --expect-cluster-id")
	return joinWait{reason: fmt.Sprintf("the data of cluster %d, which no responding member has. %s", expected, advice)}
}
