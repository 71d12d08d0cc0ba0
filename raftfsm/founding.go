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

// A cluster is founded by all of its founders or not at all. Each founder asks all others, and
// founds the cluster when every one has answered that it is new, too. From then on, each founder
// knows the random number (nonce) in the folder of every other founder. If a founder's folder is
// replaced later, it has another nonce, and the founder is refused. A founder also gives up if it
// finds members of a cluster that it is not part of. The answers of a majority would not be enough:
// the founder that doesn't answer may be the last one with data.

// tryFound founds the cluster if every other founder is ready. Otherwise waiting says what is
// missing.
func (n *Node) tryFound(ctx context.Context) (waiting string, err error) {
	var others []Server
	for _, s := range n.cfg.InitialCluster {
		if s.ID != n.cfg.MemberID {
			others = append(others, s)
		}
	}
	if len(others) == 0 {
		if waiting, err := n.checkAlone(ctx); waiting != "" || err != nil {
			return waiting, err
		}
	}
	nonces := map[string]uint64{n.cfg.MemberID: n.file.Nonce}
	var missing []string
	answers := n.askHistories(ctx, others)
	for i, answer := range answers {
		reason, err := n.judgeFounder(others[i], answer)
		if errors.Is(err, errLostData) {
			return "", n.errDataLost(others[i].ID, n.howToReplaceWith(others, answers))
		}
		if err != nil {
			return "", err
		}
		if reason != "" {
			missing = append(missing, reason)
		}
		nonces[others[i].ID] = answer.GetNonce()
	}
	if len(missing) > 0 {
		return "all founders of the new cluster: " + strings.Join(missing, "; "), nil
	}
	cluster := foundedID(nonces)
	for i, answer := range answers {
		if answer.GetFoundedWith() && answer.GetClusterId() != cluster {
			return fmt.Sprintf("the earlier data folder of a founder. The folder was replaced after %s at %s had founded cluster %d. "+
				"Put the earlier folder back, or correct --initial-cluster if it has changed since then", others[i].ID, others[i].RaftAddr, answer.GetClusterId()), nil
		}
	}
	return "", n.found(ctx, cluster, nonces)
}

// foundedID returns the id of the cluster that founders with these nonces found. So each founder
// knows the id before the first entry.
func foundedID(nonces map[string]uint64) uint64 {
	id := xxhash.New()
	for _, member := range slices.Sorted(maps.Keys(nonces)) {
		_, _ = fmt.Fprintf(id, "%s=%x\n", member, nonces[member])
	}
	return id.Sum64() | 1 // 0 means no cluster
}

// errLostData says that this member has taken part in the cluster, and has lost its data.
var errLostData = errors.New("the data of this member is lost")

// judgeFounder returns why another founder is not ready, or "" if it is ready. An error means that
// this member must not found the cluster.
func (n *Node) judgeFounder(s Server, answer *peerpb.HistoryResponse) (waiting string, err error) {
	switch {
	case answer == nil:
		if cause := n.tlsError(s.RaftAddr); cause != nil {
			return fmt.Sprintf("TLS with %s fails: %v", s.ID, cause), nil
		}
		return fmt.Sprintf("%s at %s does not answer", s.ID, s.RaftAddr), nil
	case answer.GetMemberId() != s.ID:
		return fmt.Sprintf("%s is the address of member %q, not of %s", s.RaftAddr, answer.GetMemberId(), s.ID), nil
	case answer.GetFoundedWith():
		return "", nil
	case answer.GetRemoved():
		return "", n.errRemoved(s.ID)
	case answer.GetKnown():
		return "", errLostData
	case answer.GetClusterId() != 0:
		return "", fmt.Errorf("%s is empty, and member %s was started to found a new cluster. But member %s at %s already belongs to cluster %d, "+
			"and a new cluster would not have its data. Add a new member to that cluster: %s",
			n.cfg.DataDir, n.cfg.MemberID, s.ID, s.RaftAddr, answer.GetClusterId(), n.howToJoin())
	case answer.GetNonce() == 0:
		return fmt.Sprintf("%s at %s was not started with --initial-cluster-state new", s.ID, s.RaftAddr), nil
	case !slices.Equal(answer.GetFounders(), n.founderList()):
		return fmt.Sprintf("%s at %s was started with another --initial-cluster: %s", s.ID, s.RaftAddr, strings.Join(answer.GetFounders(), ",")), nil
	}
	return "", nil
}

// found stores the nonces of the founders, and then makes raft create the cluster.
func (n *Node) found(ctx context.Context, cluster uint64, nonces map[string]uint64) error {
	if err := n.editFile(func(f *memberFile) { f.Founders, f.ClusterID = nonces, cluster }); err != nil {
		return err
	}
	n.log.Info("founding the cluster", "members", len(nonces))
	var c raft.Configuration
	for _, s := range n.cfg.InitialCluster {
		c.Servers = append(c.Servers, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(s.ID), Address: raft.ServerAddress(s.RaftAddr),
		})
	}
	err := n.awaitFuture(ctx, call(func() error {
		n.store.SetFounding(true)
		defer n.store.SetFounding(false) // once raft has answered, because awaitFuture may return earlier
		return n.raft.BootstrapCluster(c).Error()
	}))
	switch {
	case errors.Is(err, raft.ErrCantBootstrap): // another founder was faster, and this member has its log
	case err != nil && n.disk.Refusing() != nil:
		return fmt.Errorf("found the cluster: %w", (*disk.Space)(nil).FullError()) // raft returns ErrDiskFull as text only
	case err != nil:
		return fmt.Errorf("found the cluster: %w", err)
	}
	n.admitted.Store(true)
	return nil
}

// Raft founds a cluster with two writes: first term 1, then the first entry, which lists the
// members. A member may end between the two writes, or find no space for the entry. It then knows
// no members, and raft would never found the cluster again. Such a member finishes the founding at
// its next start. Meanwhile it may take part: votes begin with term 2, so it has not voted yet. If
// another founder got further, the metasrv leader sends this member the log.

// resetHalfFounding prepares raft to found the cluster again. It returns false if no founding was
// interrupted.
func (n *Node) resetHalfFounding() (bool, error) {
	if len(n.file.Founders) == 0 || n.fsm.Applied.Index() > 0 {
		return false, nil
	}
	last, err := n.store.LastIndex()
	if err != nil || last > 0 {
		return false, err
	}
	for _, key := range [][]byte{logstore.KeyLastVoteTerm, logstore.KeyCurrentTerm} {
		if term, err := n.store.GetUint64(key); err != nil || term > 1 {
			return false, err
		}
	}
	n.log.Warn("the founding of the cluster was interrupted, and continues now")
	return true, n.store.SetUint64(logstore.KeyCurrentTerm, 0)
}

// finishFounding does the work of tryFound for a member whose founding was interrupted.
func (n *Node) finishFounding(ctx context.Context) (waiting string, err error) {
	if last, err := n.store.LastIndex(); err != nil || last > 0 || n.fsm.Applied.Index() > 0 {
		return "", err // the metasrv leader has sent it the log or the state
	}
	var ids []string
	for _, s := range n.cfg.InitialCluster {
		ids = append(ids, s.ID)
	}
	slices.Sort(ids)
	if founders := slices.Sorted(maps.Keys(n.file.Founders)); n.cfg.validateFounders() != nil || !slices.Equal(ids, founders) {
		return fmt.Sprintf("the metasrv leader, because the founding of the cluster was interrupted. If there is no metasrv leader, "+
			"start this member with the --initial-cluster of its first start, which named %s", strings.Join(founders, ", ")), nil
	}
	return n.tryFound(ctx)
}

// checkFounded returns an error if a member has founded its cluster before, but has no log.
func (n *Node) checkFounded(hadLog bool) error {
	if len(n.file.Founders) > 0 && !hadLog {
		return fmt.Errorf("%s says that member %s has founded its cluster, but its log is missing. Without its log, the member must not vote again. %s",
			n.file.path, n.cfg.MemberID, n.howToReplace())
	}
	return nil
}

func (n *Node) founderList() []string {
	if n.cfg.InitialClusterState != ClusterNew {
		return nil
	}
	var list []string
	for _, s := range n.cfg.InitialCluster {
		list = append(list, s.ID+"="+s.RaftAddr)
	}
	slices.Sort(list)
	return list
}

// errDataLost returns the error for a member that has taken part in the cluster and has lost its
// data. howTo says what the operator can do.
func (n *Node) errDataLost(witness, howTo string) error {
	return fmt.Errorf("%s is empty, but member %s says that member %s has taken part in the cluster. So its data is lost, and it must not vote again. %s",
		n.cfg.DataDir, witness, n.cfg.MemberID, howTo)
}

// howToReplaceWith returns what the operator can do if this member has lost its data. A majority of
// the members must agree to a replacement, so the advice depends on which of them have data.
func (n *Node) howToReplaceWith(others []Server, answers []*peerpb.HistoryResponse) string {
	all, have := []string{n.cfg.MemberID}, []string{}
	for i, answer := range answers {
		all = append(all, others[i].ID)
		if answer.GetClusterId() != 0 {
			have = append(have, others[i].ID)
		}
	}
	if len(have) > len(all)/2 {
		return n.howToReplace()
	}
	slices.Sort(all)
	return fmt.Sprintf("Put its latest data folder back, not an older copy. If that folder is lost, a majority must replace the member, but only member %s of %s answers with data. "+
		"Start the others with their data folders, then replace member %s. If their data is lost for ever, see: metasrv recover --help",
		strings.Join(have, ", "), strings.Join(all, ", "), n.cfg.MemberID)
}

func (n *Node) howToReplace() string {
	return fmt.Sprintf("Put its latest data folder back, not an older copy. If that folder is lost, replace the member: metactl member remove %s; then %s", n.cfg.MemberID, n.howToJoin())
}

// howToJoin returns the two commands that bring a new member into a cluster.
func (n *Node) howToJoin() string {
	return fmt.Sprintf("metactl member add NEW-ID --raft-addr %s; metasrv server --member-id NEW-ID --data-dir EMPTY-FOLDER --initial-cluster-state existing …",
		n.raftAddr())
}
