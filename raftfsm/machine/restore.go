package machine

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// RestoreOptions describes how a cluster starts again with a state that may lack acknowledged
// changes. The state is a backup, or comes from a member that is left after the majority was lost.
type RestoreOptions struct {
	// Incarnation identifies the new incarnation of the cluster.
	Incarnation uint64
	// Member is the id of the first member.
	Member string
	// Voters are the ids of the voters that the cluster had.
	Voters []string
	// KeepIDs says that the ids of all other members must not be used again.
	KeepIDs bool
	// Origin describes, for people, where the state comes from. WallTimeMs is the time of the
	// restore, from which all numbers continue: see state.Rate.
	Origin     string
	WallTimeMs int64
	// Adopters are the restore hooks. They raise the numbers that the packages have assigned, such
	// as ids.
	Adopters []state.RestoreHook
}

// minRestoredVersion is the lowest cluster version of a restored state. Members of earlier versions
// would never compare its regions with the datanodes, and so never give them leaders.
const minRestoredVersion = 4

// Restore returns the first state of the new incarnation. It raises the revision and all sequences,
// closes all sessions, and puts the state in quarantine.
func Restore(v *View, opts RestoreOptions) (*View, error) {
	t := &tx{tree: v.tree.Copy(), revision: v.pos.Revision, now: v.pos.Now, version: v.pos.Version}
	cluster := Cluster(t)
	if cluster.GetClusterId() == 0 {
		return nil, fmt.Errorf("the state at index %d belongs to no cluster, because nothing was ever written to it", v.pos.Index)
	}
	cluster.Incarnation = opts.Incarnation
	cluster.Generation++
	t.version = max(t.version, minRestoredVersion)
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
	state.IDs.Raise(t, sessionSequenceKey, 1)
	for _, hook := range opts.Adopters {
		if err := hook(t); err != nil {
			return nil, err
		}
	}
	pos := v.pos
	pos.Index++
	pos.Term++
	pos.Revision = state.IDs.After(t, pos.Revision)
	return NewView(pos, ascend(t.tree, "", "")), nil
}

// resetMembers removes the records of all members, and notes which voters are missing. The first
// member of the new incarnation publishes its record again.
func resetMembers(t *tx, opts RestoreOptions) {
	lost := slices.DeleteFunc(slices.Clone(opts.Voters), func(id string) bool { return id == opts.Member })
	lost = lost[:min(len(lost), max(0, len(opts.Voters)-1))] // a member with a new id replaces one of them
	putPlan(t, &storagepb.MemberPlan{Lost: lost, Recovered: opts.KeepIDs && len(lost) > 0})
	if !opts.KeepIDs {
		// Members of an earlier incarnation can't reach raft in this one, so their ids are free.
		for key := range t.Ascend(removedPrefix, prefixEnd(removedPrefix)) {
			t.Delete(key)
		}
	}
	for _, member := range Members(t) {
		t.Delete(memberPrefix + member.Id)
		if opts.KeepIDs && member.Id != opts.Member {
			t.Put(removedPrefix+member.Id, state.Encode(&storagepb.RemovedMember{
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

// Quarantined returns where a state in quarantine comes from, or nil for any other state.
func Quarantined(v Getter) *storagepb.Quarantine { return Cluster(v).GetQuarantine() }

// Lost returns a state that has only the id of a cluster. Restore begins another incarnation from
// it.
func Lost(clusterID uint64) *View {
	return NewView(Position{}, func(yield func(string, []byte) bool) {
		yield(clusterKey, state.Encode(&storagepb.ClusterRecord{ClusterId: clusterID}))
	})
}
