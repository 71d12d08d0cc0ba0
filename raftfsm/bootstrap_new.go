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

// A bootstrap needs all initial members. Each initial member asks all others, and bootstraps the
// cluster when every one has responded that it is new, too. From then on, each initial member knows
// the random number (nonce) in the folder of every other initial member. If an initial member's
// folder is replaced later, it has another nonce, and the initial member is refused. An initial
// member also gives up if it finds members of a cluster that it is not part of. The responses of a
// majority would not be enough: the initial member that doesn't respond may be the last one with
// data.

// tryCreate bootstraps the cluster if every other initial member is ready. Otherwise waiting says
// what is missing.
func (bs *bootstrap) tryCreate(ctx context.Context) (waiting string, err error) {
	var others []Server
	for _, s := range bs.cfg.InitialCluster {
		if s.ID != bs.cfg.MemberID {
			others = append(others, s)
		}
	}
	if len(others) == 0 {
		if waiting, err := bs.checkSingle(ctx); waiting != "" || err != nil {
			return waiting, err
		}
	}
	nonces := map[string]uint64{bs.cfg.MemberID: bs.file.Nonce}
	var missing []string
	responses := bs.peers.askHistories(ctx, others)
	for i, resp := range responses {
		reason, err := bs.checkInitialMember(others[i], resp)
		if errors.Is(err, errLostData) {
			return "", bs.self.errDataLost(others[i].ID, bs.dataLossAdvice(others, responses))
		}
		if err != nil {
			return "", err
		}
		if reason != "" {
			missing = append(missing, reason)
		}
		nonces[others[i].ID] = resp.GetNonce()
	}
	if len(missing) > 0 {
		return "all initial members of the new cluster: " + strings.Join(missing, "; "), nil
	}
	cluster := clusterIDFromNonces(nonces)
	for i, resp := range responses {
		if resp.GetFoundedWith() && resp.GetClusterId() != cluster {
			return fmt.Sprintf("the earlier data folder of an initial member. The folder was replaced after %s at %s had bootstrapped cluster %d. "+
				"Put the earlier folder back, or correct --initial-cluster if it has changed since then", others[i].ID, others[i].RaftAddr, resp.GetClusterId()), nil
		}
	}
	return "", bs.createCluster(ctx, cluster, nonces)
}

// clusterIDFromNonces returns the cluster id that follows from the nonces of the initial members.
// So each initial member knows the id before the first entry.
func clusterIDFromNonces(nonces map[string]uint64) uint64 {
	id := xxhash.New()
	for _, member := range slices.Sorted(maps.Keys(nonces)) {
		_, _ = fmt.Fprintf(id, "%s=%x\n", member, nonces[member])
	}
	return id.Sum64() | 1 // 0 means no cluster
}

// errLostData says that this member has taken part in the cluster, and has lost its data.
var errLostData = errors.New("the data of this member is lost")

// checkInitialMember returns why another initial member is not ready, or "" if it is ready. An
// error means that this member must not bootstrap the cluster.
func (bs *bootstrap) checkInitialMember(s Server, resp *peerpb.HistoryResponse) (waiting string, err error) {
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
		return fmt.Sprintf("%s at %s was not started with --initial-cluster-state new", s.ID, s.RaftAddr), nil
	case !slices.Equal(resp.GetFounders(), bs.initialMembers()):
		return fmt.Sprintf("%s at %s was started with another --initial-cluster: %s", s.ID, s.RaftAddr, strings.Join(resp.GetFounders(), ",")), nil
	}
	return "", nil
}

// createCluster stores the nonces of the initial members, and then makes raft create the cluster.
func (bs *bootstrap) createCluster(ctx context.Context, cluster uint64, nonces map[string]uint64) error {
	if err := bs.file.edit(func(f *memberFile) { f.InitialNonces, f.ClusterID = nonces, cluster }); err != nil {
		return err
	}
	bs.log.Info("bootstrapping the cluster", "members", len(nonces))
	var c raft.Configuration
	for _, s := range bs.cfg.InitialCluster {
		c.Servers = append(c.Servers, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(s.ID), Address: raft.ServerAddress(s.RaftAddr),
		})
	}
	err := bs.life.awaitFuture(ctx, funcFuture(func() error {
		bs.store.SetBootstrapping(true)
		defer bs.store.SetBootstrapping(false) // once raft has responded, because awaitFuture may return earlier
		return bs.group.raft.BootstrapCluster(c).Error()
	}))
	switch {
	case errors.Is(err, raft.ErrCantBootstrap): // another initial member was faster, and this member has its log
	case err != nil && bs.disk.Refusing() != nil:
		return fmt.Errorf("bootstrap the cluster: %w", (*disk.Space)(nil).FullError()) // raft returns ErrDiskFull as text only
	case err != nil:
		return fmt.Errorf("bootstrap the cluster: %w", err)
	}
	bs.admitted.Store(true)
	return nil
}

// Raft bootstraps a cluster with two writes: first term 1, then the first entry, which lists the
// members. A member may stop between the two writes, or find no space for the entry. It then knows
// no members, and raft would never bootstrap the cluster again. Such a member finishes the
// bootstrap at its next start. Meanwhile it may take part: votes begin with term 2, so it has not
// voted yet. If another initial member got further, the metasrv leader sends this member the log.

// resetInterrupted prepares raft to bootstrap the cluster again. It returns false if no bootstrap
// was interrupted.
func (bs *bootstrap) resetInterrupted() (bool, error) {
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

// tryResume does the work of tryCreate for a member whose bootstrap was interrupted.
func (bs *bootstrap) tryResume(ctx context.Context) (waiting string, err error) {
	if last, err := bs.store.LastIndex(); err != nil || last > 0 || bs.applied.Index() > 0 {
		return "", err // the metasrv leader has sent it the log or the state
	}
	var ids []string
	for _, s := range bs.cfg.InitialCluster {
		ids = append(ids, s.ID)
	}
	slices.Sort(ids)
	if initialMembers := slices.Sorted(maps.Keys(bs.file.InitialNonces)); bs.cfg.validateInitialCluster() != nil || !slices.Equal(ids, initialMembers) {
		return fmt.Sprintf("the metasrv leader, because the bootstrap of the cluster was interrupted. If there is no metasrv leader, "+
			"start this member with the --initial-cluster of its first start, which named %s", strings.Join(initialMembers, ", ")), nil
	}
	return bs.tryCreate(ctx)
}

func (bs *bootstrap) initialMembers() []string {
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

// dataLossAdvice returns what the operator can do if this member has lost its data. A majority of
// the members must agree to a replacement, so the advice depends on which of them have data.
func (bs *bootstrap) dataLossAdvice(others []Server, responses []*peerpb.HistoryResponse) string {
	all, have := []string{bs.cfg.MemberID}, []string{}
	for i, resp := range responses {
		all = append(all, others[i].ID)
		if resp.GetClusterId() != 0 {
			have = append(have, others[i].ID)
		}
	}
	if len(have) > len(all)/2 {
		return replaceAdvice(bs.cfg.MemberID, bs.self.raftAddr())
	}
	slices.Sort(all)
	return fmt.Sprintf("Put its latest data folder back, not an older copy. If that folder is lost, a majority must replace the member, but only member %s of %s answers with data. "+
		"Start the others with their data folders, then replace member %s. If their data is lost for ever, see: metasrv recover --help",
		strings.Join(have, ", "), strings.Join(all, ", "), bs.cfg.MemberID)
}
