package registry

import (
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// storageHistoryMinVersion is the command version that introduced NodeRecord.earlier_storages.
	storageHistoryMinVersion = 3
	// storageAddrMinVersion is the command version that introduced StorageRecord.addr.
	storageAddrMinVersion = 6
	// maxEarlierStorages is the number of previous data folders that a node record remembers. The
	// least recently used one is evicted first.
	maxEarlierStorages = 16
	// maxStorageUUIDBytes is the maximum length in bytes of a UUID kept in
	// NodeRecord.earlier_storages. A standard UUID has 36 bytes.
	maxStorageUUIDBytes = 128
)

// updateStorageGeneration sets the storage generation (the number of the node's data folder) and
// the folder history in next. Both stay as in record if the node reports no storage UUID, because
// it may be an older build on the same disk.
func updateStorageGeneration(next, record *storagepb.NodeRecord, version uint32) {
	next.StorageGeneration, next.EarlierStorages = record.StorageGeneration, record.EarlierStorages
	oldUUID, newUUID := LastStorageUUID(record), next.GetInfo().GetStorageUuid()
	switch {
	case newUUID == "":
		next.LastStorageUuid = oldUUID
	case oldUUID == "" || oldUUID == newUUID:
	case version < storageHistoryMinVersion:
		next.StorageGeneration++
	default:
		next.StorageGeneration, next.EarlierStorages = nextStorageGeneration(record, oldUUID, newUUID)
		if addr := record.Peer.GetAddr(); version >= storageAddrMinVersion && addr != next.Peer.GetAddr() {
			next.EarlierStorages[len(next.EarlierStorages)-1].Addr = addr
		}
	}
}

// updateSharedStorageGeneration is updateStorageGeneration for a node that uses or has just used a
// shared store. Each process is a storage of its own, so it inherits no region and no epoch.
func updateSharedStorageGeneration(next, record *storagepb.NodeRecord, fresh bool) {
	next.StorageGeneration, next.EarlierStorages = record.StorageGeneration, record.EarlierStorages
	switch {
	case !fresh:
	case record.Info.GetSharedStoreId() == 0:
		next.StorageGeneration, next.EarlierStorages = nextStorageGeneration(record, LastStorageUUID(record), "")
	case next.Info.GetSharedStoreId() == 0:
		next.StorageGeneration, next.EarlierStorages = nextStorageGeneration(record, "", next.Info.GetStorageUuid())
	default:
		next.StorageGeneration++
	}
}

// validateSharedStore returns ErrInvalidArgument if a node with a shared store can't be fenced. It
// accepts the ability without a store, because earlier releases commit such registrations.
func validateSharedStore(info *metasrvpb.NodeInfo) error {
	if info.GetSharedStoreId() != 0 && (!HasSharedAbility(info) || !info.KeepsLeases || info.StorageUuid == "" || info.Group != "") {
		return metasrv.InvalidArgument("node.shared_store_id", "needs ABILITY_SHARED_STORAGE, keeps_leases and a storage_uuid, and no group")
	}
	return nil
}

// HasSharedAbility reports whether info has ABILITY_SHARED_STORAGE.
func HasSharedAbility(info *metasrvpb.NodeInfo) bool {
	return slices.Contains(info.GetAbilities(), metasrvpb.Ability_ABILITY_SHARED_STORAGE)
}

// nextStorageGeneration returns the storage generation and history of a node that switches data
// folders from oldUUID to newUUID. A folder found in the history gets its old generation back. Any
// other folder gets a new generation.
func nextStorageGeneration(record *storagepb.NodeRecord, oldUUID, newUUID string) (generation uint64, earlier []*storagepb.StorageRecord) {
	generation = record.StorageGeneration
	found := false
	for _, s := range record.EarlierStorages {
		if s.Uuid == newUUID && newUUID != "" {
			generation, found = s.Generation, true
			break
		}
		generation = max(generation, s.Generation)
	}
	if !found {
		generation++
	}
	if len(oldUUID) > maxStorageUUIDBytes {
		oldUUID = "" // drop the UUID, but keep the entry so that its generation is not reused
	}
	earlier = slices.DeleteFunc(slices.Clone(record.EarlierStorages), func(s *storagepb.StorageRecord) bool { return s.Generation == generation })
	earlier = append(earlier, &storagepb.StorageRecord{Uuid: oldUUID, Generation: record.StorageGeneration})
	return generation, earlier[max(0, len(earlier)-maxEarlierStorages):]
}

// LastStorageUUID returns the last storage UUID that the node reported, or "" if it never reported
// one.
func LastStorageUUID(record *storagepb.NodeRecord) string {
	if uuid := record.GetInfo().GetStorageUuid(); uuid != "" {
		return uuid
	}
	return record.GetLastStorageUuid()
}

// EarlierStorages returns the UUIDs of the node's previous data folders that metasrv would still
// recognize, oldest first.
func EarlierStorages(record *storagepb.NodeRecord) []string {
	var names []string
	for _, s := range record.GetEarlierStorages() {
		if s.Uuid != "" {
			names = append(names, s.Uuid)
		}
	}
	return names
}

// EarlierStorage returns the UUID of the node's previous data folder with the given generation, or
// "" if it is not recorded.
func EarlierStorage(record *storagepb.NodeRecord, generation uint64) string {
	for _, s := range record.GetEarlierStorages() {
		if s.Generation == generation {
			return s.Uuid
		}
	}
	return ""
}

// HasStorageChanged reports whether cmd's storage UUID differs from the node's last known UUID. A
// missing UUID in cmd counts as different.
func HasStorageChanged(record *storagepb.NodeRecord, cmd *storagepb.RegisterNode) bool {
	known := LastStorageUUID(record)
	return known != "" && known != cmd.GetInfo().GetStorageUuid()
}

// DisplacedStorage returns the earlier data folder with which the process of cmd returns, after a
// process at another address has taken the id over. It returns nil for any other process, such as a
// node that restarts at its address after its volume was mounted again.
func DisplacedStorage(record *storagepb.NodeRecord, cmd *storagepb.RegisterNode) *storagepb.StorageRecord {
	uuid := cmd.GetInfo().GetStorageUuid()
	isShared := cmd.GetInfo().GetSharedStoreId() != 0 || record.GetInfo().GetSharedStoreId() != 0
	if uuid == "" || isShared || cmd.GetPeer().GetAddr() == record.GetPeer().GetAddr() {
		return nil
	}
	for _, s := range record.GetEarlierStorages() {
		if s.Uuid == uuid {
			return s
		}
	}
	return nil
}
