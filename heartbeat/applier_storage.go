package heartbeat

import (
	"slices"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

const (
	// storagesSince is the command version that introduced earlier storages in node records.
	storagesSince = 3
	// maxEarlierStorages limits the earlier storages in a record. The storage that the node left
	// first is forgotten first.
	maxEarlierStorages = 16
	// maxStorageUUID is the longest storage name that is kept for an earlier storage, in bytes. A
	// UUID has 36.
	maxStorageUUID = 128
)

// recordStorage sets the storage in the next record of a node, given the current record. A
// registration without a storage changes nothing, because an older build may run on the same disk.
func recordStorage(next, record *storagepb.NodeRecord, version uint32) {
	next.StorageGeneration, next.EarlierStorages = record.StorageGeneration, record.EarlierStorages
	known, named := storageOf(record), next.GetInfo().GetStorageUuid()
	switch {
	case named == "":
		next.LastStorageUuid = known
	case known == "" || known == named:
	case version < storagesSince:
		next.StorageGeneration++
	default:
		next.StorageGeneration, next.EarlierStorages = replaceStorage(record, known, named)
	}
}

// replaceStorage returns the storage generation and the earlier storages of a node that changes
// from the storage UUID known to the UUID named. A storage that the node had before gets its
// earlier generation. Any other storage gets a new generation.
func replaceStorage(record *storagepb.NodeRecord, known, named string) (generation uint64, earlier []*storagepb.StorageRecord) {
	generation = record.StorageGeneration
	found := false
	for _, s := range record.EarlierStorages {
		if s.Uuid == named {
			generation, found = s.Generation, true
			break
		}
		generation = max(generation, s.Generation)
	}
	if !found {
		generation++
	}
	if len(known) > maxStorageUUID {
		known = "" // the generation must be kept, or another storage would get it
	}
	earlier = slices.DeleteFunc(slices.Clone(record.EarlierStorages), func(s *storagepb.StorageRecord) bool { return s.Generation == generation })
	earlier = append(earlier, &storagepb.StorageRecord{Uuid: known, Generation: record.StorageGeneration})
	return generation, earlier[max(0, len(earlier)-maxEarlierStorages):]
}

// storageOf returns the last storage that a node named, or "" if it never named one.
func storageOf(record *storagepb.NodeRecord) string {
	if uuid := record.GetInfo().GetStorageUuid(); uuid != "" {
		return uuid
	}
	return record.GetLastStorageUuid()
}

// EarlierStorages returns the names of the earlier storages with which a node can come back. The
// latest is last.
func EarlierStorages(record *storagepb.NodeRecord) []string {
	var names []string
	for _, s := range record.GetEarlierStorages() {
		if s.Uuid != "" {
			names = append(names, s.Uuid)
		}
	}
	return names
}

// EarlierStorage returns the name of the earlier storage with a generation, or "" if the node can't
// come back with it.
func EarlierStorage(record *storagepb.NodeRecord, generation uint64) string {
	for _, s := range record.GetEarlierStorages() {
		if s.Generation == generation {
			return s.Uuid
		}
	}
	return ""
}
