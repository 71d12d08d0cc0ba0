package registry

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// FirstIncarnation is the incarnation of the first process that registers.
	FirstIncarnation = 1
	// MaxNodeInfoBytes limits the size of a NodeInfo, because it is replicated.
	MaxNodeInfoBytes = 64 << 10
	maxAddrBytes     = 255
	// leasesMinVersion is the command version that introduced storage generations, keeps_leases and
	// groups.
	leasesMinVersion = 2
	// computeUnitsMinVersion is the command version that introduced Capacity.ccus_per_second.
	computeUnitsMinVersion = 3
	// AbilitiesMinVersion is the command version that introduced NodeInfo.abilities.
	AbilitiesMinVersion = 4
	// SharedStorageMinVersion is the command version that introduced shared stores.
	SharedStorageMinVersion = 5
	// DataVersionsMinVersion is the command version that introduced builds and data versions.
	DataVersionsMinVersion = 6
)

// NewApplier returns the state machine handlers for the node, group and cohort commands.
// REGISTER_NODE and SET_NODE_STATE return a RegisterNodeResult. CONFIRM_ADDRESSES, STORE_WATERMARKS
// and RAISE_DATA_VERSION return nothing. Each other command has a result message of its own.
func NewApplier() state.Applier {
	return state.NewApplier(
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, registerNode),
			func(cmd *storagepb.RegisterNode) uint32 {
				if cmd.GetUnleasedGroupVersion() != 0 {
					return max(DetachedStorageMinVersion, minVersionFor(cmd.GetInfo()))
				}
				return minVersionFor(cmd.GetInfo())
			}),
		state.On(storagepb.CommandKind_COMMAND_KIND_SET_NODE_STATE, setNodeState).Since(leasesMinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_CHANGE_GROUP, changeGroup).Since(leasesMinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_FORGET_NODES, forgetNodes).Since(ForgetNodesMinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_CONFIRM_ADDRESSES, confirmAddresses).Since(AddressStateMinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_STORE_WATERMARKS, storeWatermarks).Since(WatermarksMinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_ASSIGN_NODE_ID, assignNodeID).Since(assignedIDsMinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_RAISE_DATA_VERSION, raiseDataVersion).Since(DataVersionsMinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_HOLD_DATA_VERSION, holdDataVersion).Since(DataVersionsMinVersion),
	)
}

// minVersionFor returns the lowest command version that supports all fields set in info, or 0 if
// every version does.
func minVersionFor(info *metasrvpb.NodeInfo) uint32 {
	switch {
	case info.GetBuild() != "", info.GetDataVersions() != nil:
		return DataVersionsMinVersion
	case info.GetSharedStoreId() != 0, info.GetSharedStoreLocation() != "":
		return SharedStorageMinVersion
	case info.GetEphemeral():
		return assignedIDsMinVersion
	case len(info.GetAbilities()) > 0:
		return AbilitiesMinVersion
	case info.GetCapacity().GetCcusPerSecond() != 0:
		return computeUnitsMinVersion
	case info.GetKeepsLeases() || info.GetGroup() != "":
		return leasesMinVersion
	}
	return 0
}

// InfoForVersion returns info without the fields that the given cluster version doesn't support,
// because older members halt on unknown fields. The omitted fields are registered after the cluster
// version is raised.
func InfoForVersion(info *metasrvpb.NodeInfo, version uint32) *metasrvpb.NodeInfo {
	if minVersionFor(info) <= version {
		return info
	}
	info = proto.CloneOf(info)
	if version < DataVersionsMinVersion {
		info.Build = ""
		info.DataVersions = nil
	}
	if version < assignedIDsMinVersion {
		info.Ephemeral = false
	}
	if version < AbilitiesMinVersion {
		info.Abilities = nil
	}
	if version < computeUnitsMinVersion && info.Capacity != nil {
		info.Capacity.CcusPerSecond = 0
	}
	if version < leasesMinVersion {
		info.KeepsLeases, info.Group = false, ""
	}
	return info
}

// registerNode applies the REGISTER_NODE command. It returns ErrStaleIncarnation if a newer process
// has registered under the id, ErrNodeRemoved if the node was removed, or ErrInvalidArgument.
func registerNode(tx state.Tx, cmd *storagepb.RegisterNode) (*storagepb.RegisterNodeResult, error) {
	id := metasrv.NodeID(cmd.GetPeer().GetId())
	if err := CheckNotRemoved(tx, id); err != nil {
		return nil, err
	}
	record, err := readNode(tx, id)
	if err != nil {
		return nil, err
	}
	next, fresh, err := NextNodeRecord(record, cmd, tx.ClusterVersion())
	if err != nil {
		return nil, err
	}
	if fresh {
		next.Incarnation = state.NextSequence(tx, incarnationKey, FirstIncarnation)
	}
	if _, reserved := tx.Get(reservedNodeKey(id)); reserved {
		tx.Delete(reservedNodeKey(id))
	}
	if next != record {
		next.AddressState = nextAddressState(tx, record, next)
		tx.Put(NodeKey(id), state.Encode(next))
		if err := updateGroupMembership(tx, record, next, cmd.UnleasedGroupVersion); err != nil {
			return nil, err
		}
	}
	return &storagepb.RegisterNodeResult{Node: next}, nil
}

// NextNodeRecord computes a node's record after the registration cmd. record is the current record
// or nil, and is returned as is if nothing changes. If fresh is true, the caller must assign a new
// incarnation.
//
// A process that has no incarnation yet is identified by its nonce, so it can retry after a lost
// response. If another process has registered in between, the retry counts as a new process.
func NextNodeRecord(record *storagepb.NodeRecord, cmd *storagepb.RegisterNode, version uint32) (next *storagepb.NodeRecord, fresh bool, err error) {
	if err := validateRegistration(record, cmd); err != nil {
		return nil, false, err
	}
	next = &storagepb.NodeRecord{
		Peer: cmd.Peer, Info: cmd.Info, Legacy: cmd.Legacy, RegisteredAtMs: cmd.WallTimeMs, Drain: record.GetDrain(),
		AddressState: record.GetAddressState(),
	}
	if record == nil {
		return next, true, checkNoIncarnation(cmd, 0)
	}
	switch {
	case cmd.Legacy:
		fresh = !record.Legacy || record.Peer.GetAddr() != cmd.Peer.Addr
	case cmd.Incarnation != 0:
		if record.Legacy || cmd.Incarnation != record.Incarnation {
			return nil, false, checkNoIncarnation(cmd, record.Incarnation)
		}
	default:
		nonce := cmd.GetInfo().GetRegistrationNonce()
		fresh = record.Legacy || nonce == 0 || nonce != record.GetInfo().GetRegistrationNonce()
	}
	switch store, previousStore := cmd.Info.GetSharedStoreId(), record.Info.GetSharedStoreId(); {
	case !fresh && store != previousStore && previousStore != 0: // a metasrv leader of an earlier release records no store
		return nil, false, metasrv.InvalidArgument("node.shared_store_id", "must not change from %d to %d in one process", previousStore, store)
	case store != 0 || previousStore != 0:
		updateSharedStorageGeneration(next, record, fresh || store != previousStore)
	case version >= leasesMinVersion:
		updateStorageGeneration(next, record, version)
	}
	if fresh {
		return next, true, nil
	}
	next.Incarnation, next.RegisteredAtMs = record.Incarnation, record.RegisteredAtMs
	if next.Info != nil && next.Info.RegistrationNonce == 0 {
		next.Info = proto.CloneOf(next.Info)
		next.Info.RegistrationNonce = record.GetInfo().GetRegistrationNonce()
	}
	if proto.Equal(next, record) {
		return record, false, nil
	}
	return next, false, nil
}

// checkNoIncarnation returns ErrStaleIncarnation if cmd claims an incarnation. Callers use it when
// no such claim can be valid. recorded is the node's stored incarnation or 0, and only affects the
// error message.
func checkNoIncarnation(cmd *storagepb.RegisterNode, recorded uint64) error {
	switch {
	case cmd.Incarnation == 0:
		return nil
	case recorded == 0:
		return metasrv.ErrStaleIncarnation.With(
			"node %d has incarnation %d, but this cluster has never registered it. Either the data of the cluster was removed, or the node belongs to another cluster",
			cmd.Peer.Id, cmd.Incarnation)
	case cmd.Incarnation > recorded:
		return metasrv.ErrStaleIncarnation.With("node %d claims incarnation %d, but its last incarnation is %d",
			cmd.Peer.Id, cmd.Incarnation, recorded)
	}
	return metasrv.ErrStaleIncarnation.With("incarnation %d of node %d has ended, because another process has registered as incarnation %d",
		cmd.Incarnation, cmd.Peer.Id, recorded)
}

// validateRegistration returns ErrInvalidArgument if cmd is invalid. The error uses the field names
// of HeartbeatRequest.
func validateRegistration(record *storagepb.NodeRecord, cmd *storagepb.RegisterNode) error {
	peer := cmd.GetPeer()
	switch {
	case peer.GetId() == 0:
		return metasrv.InvalidArgument("peer.id", "is 0: a node must choose an id")
	case peer.GetAddr() == "":
		return metasrv.InvalidArgument("peer.addr", "is empty: node %d must have an address to which other nodes can connect", peer.GetId())
	case len(peer.Addr) > maxAddrBytes:
		return metasrv.InvalidArgument("peer.addr", "the address of node %d has %d bytes, at most %d are allowed", peer.Id, len(peer.Addr), maxAddrBytes)
	case !cmd.Legacy && cmd.Info == nil:
		return metasrv.InvalidArgument("node", "is missing: node %d must describe itself in the first heartbeat of a stream", peer.Id)
	}
	if size := proto.Size(cmd.Info); size > MaxNodeInfoBytes {
		return metasrv.InvalidArgument("node", "the description of node %d has %d bytes, at most %d are allowed", peer.Id, size, MaxNodeInfoBytes)
	}
	if r := cmd.Info.GetDataVersions(); r != nil && (r.Lowest == 0 || r.Lowest > r.Highest) {
		return metasrv.InvalidArgument("node.data_versions", "is %d to %d, but lowest must be at least 1, and at most highest", r.Lowest, r.Highest)
	}
	if err := cmp.Or(validateGroup(cmd.Info), validateSharedStore(cmd.Info)); err != nil {
		return err
	}
	role := RoleOf(&storagepb.NodeRecord{Info: cmd.Info})
	if _, known := metasrvpb.NodeRole_name[int32(role)]; !known {
		return metasrv.InvalidArgument("node.role", "role %d of node %d is unknown", role, peer.Id)
	}
	if record != nil && RoleOf(record) != role {
		// Reject role changes. Routes reference nodes by id, so a frontend with a datanode's id
		// would take over its regions.
		return metasrv.InvalidArgument("node.role", "node %d is registered as a %s; a %s needs an id of its own",
			peer.Id, RoleName(RoleOf(record)), RoleName(role))
	}
	return nil
}
