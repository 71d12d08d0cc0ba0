package machine

import (
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	clusterKey = SystemPrefix + "cluster"
	leaderKey  = SystemPrefix + "leader"
)

// systemApplier returns the applier for the built-in commands, which manage members and sessions.
func (m *Machine) systemApplier() state.Applier {
	return state.NewApplier(
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_LEADER_ESTABLISHED, applyLeaderEstablished),
			minVersionForMember[*storagepb.LeaderEstablished]),
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_PUBLISH_MEMBER, publishMember), minVersionForMember[*storagepb.PublishMember]),
		state.On(storagepb.CommandKind_COMMAND_KIND_OPEN_SESSION, openSession),
		state.On(storagepb.CommandKind_COMMAND_KIND_CLOSE_SESSION, closeSession),
		state.On(storagepb.CommandKind_COMMAND_KIND_EXPIRE_SESSIONS, expireSessions),
		state.On(storagepb.CommandKind_COMMAND_KIND_SET_CLUSTER_VERSION, m.setClusterVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SESSIONS, configureSessions),
		state.On(storagepb.CommandKind_COMMAND_KIND_REMOVE_MEMBER, removeMember),
		state.On(storagepb.CommandKind_COMMAND_KIND_END_QUARANTINE, endQuarantine),
		state.On(storagepb.CommandKind_COMMAND_KIND_PLAN_MEMBERS, applyMemberPlan).Since(MemberPlanVersion),
	)
}

func applyLeaderEstablished(tx state.Tx, c *storagepb.LeaderEstablished) (*emptypb.Empty, error) {
	if _, known := tx.Get(clusterKey); !known {
		tx.Put(clusterKey, state.Encode(&storagepb.ClusterRecord{ClusterId: c.ProposedClusterId}))
	}
	tx.Put(leaderKey, state.Encode(&storagepb.LeaderRecord{
		Term: c.Term, MemberId: c.GetMember().GetId(), EstablishedAtMs: uint64(tx.Now()),
	}))
	return putMember(tx, c.Member)
}

// Getter is the part of state.View that is needed to read one record.
type Getter interface {
	Get(key string) (value []byte, ok bool)
}

// ClusterID returns the id of the cluster, or 0 if it has none yet.
func ClusterID(v Getter) uint64 { return Cluster(v).GetClusterId() }

// Cluster returns the record of the cluster, or nil if there is none yet.
func Cluster(v Getter) *storagepb.ClusterRecord {
	record := &storagepb.ClusterRecord{}
	if !readRecord(v, clusterKey, record) {
		return nil
	}
	return record
}

// readRecord decodes the value of key into record, and reports whether key exists. It panics on a
// decoding error, which implies corruption, because only this package writes these keys.
func readRecord(v Getter, key string, record proto.Message) bool {
	value, ok := v.Get(key)
	if !ok {
		return false
	}
	if err := state.Decode(value, record); err != nil {
		panic(fmt.Errorf("%s: %w", key, err))
	}
	return true
}
