package machine

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// RestoreOptions configures the restart of a cluster from a state that may lack acknowledged
// changes. That state comes from a backup, or from a surviving member after quorum loss.
type RestoreOptions struct {
	// Incarnation is the id that distinguishes the restored cluster from its predecessors.
	Incarnation uint64
	// Member is the id of the restored cluster's first member.
	Member string
	// Voters are the ids of the voters before the restore.
	Voters []string
	// KeepIDs keeps the ids of the other old members reserved, by marking those members as removed.
	KeepIDs bool
	// Origin is a human-readable description of the state's source. WallTimeMs is the time of the
	// restore, from which new ids and revisions are derived: see state.SequenceRate.
	Origin     string
	WallTimeMs int64
	// Adopters are hooks that advance each package's id and version sequences past any values used
	// after the backup.
	Adopters []state.RestoreHook
	// Rehearsal marks the restored cluster as a copy beside the original. Without it, a restore
	// removes that mark. A recovery, which sets KeepIDs, keeps the mark.
	Rehearsal bool
}

// minRestoredVersion is the minimum cluster version after a restore. Older builds can't reconcile
// restored regions with the datanodes, so the regions would stay leaderless.
const minRestoredVersion = 4

// Restore derives the initial state of a restored cluster from v. It advances the revision and all
// sequences, closes all sessions, and quarantines the state until an operator confirms it.
func Restore(v *View, opts RestoreOptions) (*View, error) {
	t := &tx{tree: v.tree.Copy(), revision: v.pos.Revision, now: v.pos.Now, version: v.pos.Version, sizeBefore: v.size}
	cluster := Cluster(t)
	if cluster.GetClusterId() == 0 {
		return nil, fmt.Errorf("the state at index %d belongs to no cluster, because nothing was ever written to it", v.pos.Index)
	}
	cluster.Incarnation = opts.Incarnation
	cluster.Generation++
	t.version = max(t.version, minRestoredVersion)
	markRehearsal(t, opts)
	cluster.Version = t.version
	state.SetRestoredAt(t, opts.WallTimeMs)
	cluster.Quarantine = &storagepb.Quarantine{Origin: opts.Origin, SinceMs: opts.WallTimeMs}
	t.Put(clusterKey, state.Encode(cluster))
	t.Delete(leaderKey)
	resetMembers(t, opts)
	for key := range t.Ascend(sessionPrefix, prefixEnd(sessionPrefix)) {
		t.Delete(key)
	}
	putSessionCount(t, 0)
	state.IDRate.AdvanceAfterRestore(t, sessionSequenceKey, 1)
	for _, hook := range opts.Adopters {
		if err := hook(t); err != nil {
			return nil, err
		}
	}
	pos := v.pos
	pos.Index++
	pos.Term++
	pos.Revision = state.IDRate.ValueAfterRestore(t, pos.Revision)
	return NewView(pos, ascend(t.tree, "", "")), nil
}

// resetMembers deletes all member records, and lists the voters to be replaced in the MemberPlan.
// The restored cluster's first member republishes its own record.
func resetMembers(t *tx, opts RestoreOptions) {
	lost := slices.DeleteFunc(slices.Clone(opts.Voters), func(id string) bool { return id == opts.Member })
	lost = lost[:min(len(lost), max(0, len(opts.Voters)-1))] // opts.Member replaces one voter
	putMemberPlan(t, &storagepb.MemberPlan{Lost: lost, Recovered: opts.KeepIDs && len(lost) > 0})
	if !opts.KeepIDs {
		// Ids of removed members are reserved so that those members can't vote again. They can't
		// join the restored raft group anyway, so free the ids.
		for key := range t.Ascend(removedMemberPrefix, prefixEnd(removedMemberPrefix)) {
			t.Delete(key)
		}
	}
	for _, member := range Members(t) {
		t.Delete(memberPrefix + member.Id)
		if opts.KeepIDs && member.Id != opts.Member {
			t.Put(removedMemberPrefix+member.Id, state.Encode(&storagepb.RemovedMember{
				Id: member.Id, RaftAddr: member.RaftAddr, RemovedAtMs: opts.WallTimeMs,
			}))
		}
	}
}

func endQuarantine(tx state.Tx, c *storagepb.EndQuarantine) (*emptypb.Empty, error) {
	cluster := Cluster(tx)
	switch {
	case cluster.GetClusterId() != c.GetClusterId() || cluster.GetIncarnation() != c.GetIncarnation():
		return nil, metasrv.ErrClusterMismatch.With("the confirmation is for cluster %d (incarnation %016x), but this is cluster %d (incarnation %016x)",
			c.GetClusterId(), c.GetIncarnation(), cluster.GetClusterId(), cluster.GetIncarnation())
	case cluster.GetQuarantine() == nil:
		return &emptypb.Empty{}, nil
	}
	cluster.Quarantine = nil
	tx.Put(clusterKey, state.Encode(cluster))
	return &emptypb.Empty{}, nil
}

// QuarantineRecord returns the quarantine record if v was restored and no operator has confirmed it
// yet. Otherwise it returns nil.
func QuarantineRecord(v Getter) *storagepb.Quarantine { return Cluster(v).GetQuarantine() }

// NewEmptyView returns a state that contains only clusterID. Pass it to Restore to rebuild a
// cluster without a backup.
func NewEmptyView(clusterID uint64) *View {
	return NewView(Position{}, func(yield func(string, []byte) bool) {
		yield(clusterKey, state.Encode(&storagepb.ClusterRecord{ClusterId: clusterID}))
	})
}
