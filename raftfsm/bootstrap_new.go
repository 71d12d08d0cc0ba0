package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// A bootstrap needs all initial members. Each one polls the others, and bootstraps the cluster once
// all have confirmed that they have no data. A majority would not be enough, because an unreachable
// member may be the last one with data. A member gives up if a peer already belongs to a cluster
// without it.
//
// Each data folder has a random id (nonce), and the initial members store each other's nonces. So
// they detect and reject a member whose folder is replaced later.

// tryCreateCluster bootstraps the cluster if every other initial member is ready. Otherwise it
// returns a description of what this member is waiting for.
func (bs *bootstrapper) tryCreateCluster(ctx context.Context) (waiting joinWait, err error) {
	var others []Server
	for _, s := range bs.cfg.InitialCluster {
		if s.ID != bs.cfg.MemberID {
			others = append(others, s)
		}
	}
	if len(others) == 0 {
		if reason, err := bs.checkSingleMemberBootstrap(ctx); reason != "" || err != nil {
			return joinWait{reason: reason}, err
		}
	}
	nonces := map[string]uint64{bs.cfg.MemberID: bs.file.Nonce}
	var missing []string
	responses := bs.peers.fetchClusterInfos(ctx, others)
	for i, resp := range responses {
		reason, err := bs.checkInitialMember(others[i], resp)
		if errors.Is(err, errLostData) {
			return joinWait{}, bs.self.errDataLost(others[i].ID, bs.dataLossAdvice(others, responses))
		}
		if err != nil {
			return joinWait{}, err
		}
		if reason != "" {
			missing = append(missing, reason)
		}
		if resp == nil && bs.peers.tlsError(others[i].RaftAddr) == nil {
			waiting.memberSilent = true
		}
		nonces[others[i].ID] = resp.GetNonce()
	}
	cluster := clusterIDFromNonces(nonces)
	if bs.cfg.isUnexpectedCluster(cluster) && !slices.ContainsFunc(responses, bs.hasBootstrappedExpectedCluster) {
		return bs.cfg.waitForLostCluster(bs.cfg.ExpectedClusterID), nil
	}
	if len(missing) > 0 {
		waiting.reason = "all initial members of the new cluster: " + strings.Join(missing, "; ")
		return waiting, nil
	}
	for i, resp := range responses {
		if resp.GetFoundedWith() && resp.GetClusterId() != cluster {
			waiting.reason = fmt.Sprintf("the earlier data folder of an initial member. The folder was replaced after %s at %s had bootstrapped cluster %d. "+
				"Put the earlier folder back, or correct --initial-cluster if it has changed since then", others[i].ID, others[i].RaftAddr, resp.GetClusterId())
			return waiting, nil
		}
	}
	return joinWait{}, bs.createCluster(ctx, bs.cfg.InitialCluster, nonces)
}

// hasBootstrappedExpectedCluster reports whether a peer has bootstrapped the expected cluster with
// this member's data folder.
func (bs *bootstrapper) hasBootstrappedExpectedCluster(resp *peerpb.HistoryResponse) bool {
	return resp.GetFoundedWith() && resp.GetClusterId() == bs.cfg.ExpectedClusterID
}

// clusterIDFromNonces derives the cluster id from the random ids (nonces) of the initial members'
// data folders. So all members compute the same id without needing the log.
func clusterIDFromNonces(nonces map[string]uint64) uint64 {
	id := xxhash.New()
	for _, member := range slices.Sorted(maps.Keys(nonces)) {
		_, _ = fmt.Fprintf(id, "%s=%x\n", member, nonces[member])
	}
	return id.Sum64() | 1 // never 0, which means no cluster
}

// errLostData means that this member was part of the cluster and has lost its data.
var errLostData = errors.New("the data of this member is lost")

// checkInitialMember returns why another initial member is not ready, or "" if it is ready. An
// error means that this member must not bootstrap the cluster.
func (bs *bootstrapper) checkInitialMember(s Server, resp *peerpb.HistoryResponse) (waiting string, err error) {
	switch {
	case resp == nil:
		if cause := bs.peers.tlsError(s.RaftAddr); cause != nil {
			return fmt.Sprintf("TLS with %s fails: %v", s.ID, cause), nil
		}
		return fmt.Sprintf("%s at %s does not answer", s.ID, s.RaftAddr), nil
	case resp.GetMemberId() != s.ID:
		return fmt.Sprintf("%s is the address of member %q, not of %s", s.RaftAddr, resp.GetMemberId(), s.ID), nil
	case resp.GetFoundedWith():
		return "", nil
	case resp.GetRemoved():
		return "", bs.self.errRemoved(s.ID)
	case resp.GetKnown():
		return "", errLostData
	case resp.GetClusterId() != 0:
		return "", fmt.Errorf("%s is empty, and member %s was started to bootstrap a new cluster. But member %s at %s already belongs to cluster %d, "+
			"and a new cluster would not have its data. Add a new member to that cluster: %s",
			bs.cfg.DataDir, bs.cfg.MemberID, s.ID, s.RaftAddr, resp.GetClusterId(), joinAdvice(bs.self.raftAddr()))
	case resp.GetNonce() == 0:
		return fmt.Sprintf("%s at %s was not started with --initial-cluster-state new, or has --expect-cluster-id", s.ID, s.RaftAddr), nil
	case !slices.Equal(resp.GetFounders(), bs.initialMembers()):
		return fmt.Sprintf("%s at %s was started with another --initial-cluster: %s", s.ID, s.RaftAddr, strings.Join(resp.GetFounders(), ",")), nil
	}
	return "", nil
}

// createCluster persists the data folder ids (nonces) of the initial members, and then bootstraps
// raft.
func (bs *bootstrapper) createCluster(ctx context.Context, servers []Server, nonces map[string]uint64) error {
	err := bs.file.edit(func(f *memberFile) {
		f.InitialNonces, f.ClusterID = nonces, clusterIDFromNonces(nonces)
		if bs.cfg.InitialClusterState == ClusterAuto {
			f.InitialServers = servers
		}
	})
	if err != nil {
		return err
	}
	bs.log.Info("bootstrapping the cluster", "members", len(nonces))
	var c raft.Configuration
	for _, s := range servers {
		c.Servers = append(c.Servers, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(s.ID), Address: raft.ServerAddress(s.RaftAddr),
		})
	}
	err = bs.life.awaitFuture(ctx, funcFuture(func() error {
		bs.store.SetBootstrapping(true)
		defer bs.store.SetBootstrapping(false) // reset here, because awaitFuture may return before raft does
		return bs.group.raft.BootstrapCluster(c).Error()
	}))
	switch {
	case errors.Is(err, raft.ErrCantBootstrap): // not an error: a faster member has already replicated its log here
	case err != nil && bs.disk.CheckWritable() != nil:
		return fmt.Errorf("bootstrap the cluster: %w", (*disk.Space)(nil).FullError()) // recreate ErrDiskFull, which raft doesn't wrap
	case err != nil:
		return fmt.Errorf("bootstrap the cluster: %w", err)
	}
	bs.admitted.Store(true)
	return nil
}

// Raft bootstraps a cluster with two writes: term 1, then the first entry, which lists the members.
// If a crash or a full disk prevents the second write, raft has no configuration and refuses to
// bootstrap again. So the member resets its term and finishes the bootstrap at its next start.
//
// It may accept raft messages meanwhile: elections begin at term 2, so it has not voted yet. If the
// other initial members have elected a leader, that leader sends it the log.

// resetTermIfInterrupted reports whether a bootstrap was interrupted. If so, it resets raft's term
// so that raft can bootstrap again.
func (bs *bootstrapper) resetTermIfInterrupted() (bool, error) {
	if len(bs.file.InitialNonces) == 0 || bs.applied.Index() > 0 {
		return false, nil
	}
	last, err := bs.store.LastIndex()
	if err != nil || last > 0 {
		return false, err
	}
	for _, key := range [][]byte{logstore.KeyLastVoteTerm, logstore.KeyCurrentTerm} {
		if term, err := bs.store.GetUint64(key); err != nil || term > 1 {
			return false, err
		}
	}
	bs.log.Warn("the bootstrap of the cluster was interrupted, and continues now")
	return true, bs.store.SetUint64(logstore.KeyCurrentTerm, 0)
}

// tryResume does the work of tryCreateCluster for a member whose bootstrap was interrupted.
func (bs *bootstrapper) tryResume(ctx context.Context) (waiting joinWait, err error) {
	if last, err := bs.store.LastIndex(); err != nil || last > 0 || bs.applied.Index() > 0 {
		return joinWait{}, err // nothing to resume: the leader has sent entries or a snapshot
	}
	if len(bs.file.InitialServers) > 0 {
		return joinWait{}, bs.createCluster(ctx, bs.file.InitialServers, bs.file.InitialNonces)
	}
	var ids []string
	for _, s := range bs.cfg.InitialCluster {
		ids = append(ids, s.ID)
	}
	slices.Sort(ids)
	if initialMembers := slices.Sorted(maps.Keys(bs.file.InitialNonces)); bs.cfg.validateInitialCluster() != nil || !slices.Equal(ids, initialMembers) {
		waiting.reason = fmt.Sprintf("the metasrv leader, because the bootstrap of the cluster was interrupted. If there is no metasrv leader, "+
			"start this member with the --initial-cluster of its first start, which named %s", strings.Join(initialMembers, ", "))
		return waiting, nil
	}
	return bs.tryCreateCluster(ctx)
}

func (bs *bootstrapper) initialMembers() []string {
	if bs.cfg.InitialClusterState != ClusterNew {
		return nil
	}
	var list []string
	for _, s := range bs.cfg.InitialCluster {
		list = append(list, s.ID+"="+s.RaftAddr)
	}
	slices.Sort(list)
	return list
}

// dataLossAdvice returns instructions for the operator of a member that has lost its data.
// Replacing a member needs a quorum, so the instructions depend on how many other members still
// have data.
func (bs *bootstrapper) dataLossAdvice(others []Server, responses []*peerpb.HistoryResponse) string {
	all, have := []string{bs.cfg.MemberID}, []string{}
	for i, resp := range responses {
		all = append(all, others[i].ID)
		if resp.GetClusterId() != 0 {
			have = append(have, others[i].ID)
		}
	}
	if len(have) > len(all)/2 {
		return bs.cfg.memberReplacementAdvice(bs.self.raftAddr())
	}
	slices.Sort(all)
	return fmt.Sprintf("Put its latest data folder back, not an older copy. If that folder is lost, a majority must replace the member, but only member %s of %s answers with data. "+
		"Start the others with their data folders, then replace member %s. If their data is lost for ever, see: metasrv recover --help",
		strings.Join(have, ", "), strings.Join(all, ", "), bs.cfg.MemberID)
}
