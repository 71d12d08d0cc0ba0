package router

import (
	"errors"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/proto/metasrv/storage/wire"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// Limits for the creation of tables.
const (
	MaxRegions  = partition.MaxPartitions
	MaxReplicas = 15
	// MaxPartitionBytes is the maximum total size of the GreptimeDB-protocol partitions in a
	// CreateRequest.
	MaxPartitionBytes = 1 << 20
	// MaxReasonLength is the maximum length of the reason for an abort, in bytes.
	MaxReasonLength = 1024
	// MaxCreationTimeoutMs limits how long an uncommitted table can reserve its name, in case the
	// frontend crashes. It is one hour.
	MaxCreationTimeoutMs = 60 * 60 * 1000
)

// PlanRegions checks a request and returns the regions of its table, in the order of the
// partitions. The regions have no replicas yet, because the scheduler places them. If the request
// is invalid, PlanRegions returns ErrInvalidArgument with the name of the field.
func PlanRegions(req *metasrvpb.CreateRequest) ([]*storagepb.PlannedRegion, error) {
	if err := validateCreate(req); err != nil {
		return nil, err
	}
	if len(req.Partitions) > 0 {
		return planGreptimeRegions(req.Partitions)
	}
	p, err := partition.New(req.PartitionRule, req.Schema)
	if err != nil {
		return nil, err
	}
	var regions wire.Slab[storagepb.PlannedRegion]
	return regions.Alloc(nil, p.Len(), 1), nil
}

func validateCreate(req *metasrvpb.CreateRequest) error {
	if err := catalog.NameOf(req.TableName).Validate(); err != nil {
		return prefixErrorField("table_name", err)
	}
	if len(req.TableInfo) > catalog.MaxTableInfo {
		return metasrv.InvalidArgument("table_info", "has %d bytes, at most %d are allowed", len(req.TableInfo), catalog.MaxTableInfo)
	}
	if req.Replicas > MaxReplicas {
		return metasrv.InvalidArgument("replicas", "is %d, at most %d are allowed", req.Replicas, MaxReplicas)
	}
	switch req.Storage {
	case metasrvpb.StorageKind_STORAGE_KIND_UNSPECIFIED, metasrvpb.StorageKind_STORAGE_KIND_LOCAL:
		if req.SharedStoreId != 0 {
			return metasrv.InvalidArgument("shared_store_id", "needs the storage STORAGE_KIND_SHARED")
		}
	case metasrvpb.StorageKind_STORAGE_KIND_SHARED:
		if err := validateSharedCreate(req); err != nil {
			return err
		}
	default:
		return metasrv.InvalidArgument("storage", "has the unknown value %d", req.Storage)
	}
	if req.CreationTimeoutMs > MaxCreationTimeoutMs {
		return metasrv.InvalidArgument("creation_timeout_ms", "is %d, at most %d are allowed", req.CreationTimeoutMs, MaxCreationTimeoutMs)
	}
	if req.Schema != nil {
		if err := catalog.ValidateSchema("schema", req.Schema); err != nil {
			return err
		}
	}
	switch {
	case req.PartitionRule == nil:
		return nil
	case len(req.Partitions) > 0:
		return metasrv.InvalidArgument("partitions", "can't be used together with partition_rule")
	case req.Schema == nil:
		return metasrv.InvalidArgument("schema", "is missing: partition_rule needs its columns")
	}
	return nil
}

// planGreptimeRegions returns one region for each partition of the GreptimeDB protocol. metasrv
// does not interpret the bytes of these partitions.
func planGreptimeRegions(partitions []*metasrvpb.Partition) ([]*storagepb.PlannedRegion, error) {
	if len(partitions) > MaxRegions {
		return nil, metasrv.InvalidArgument("partitions", "has %d entries, at most %d are allowed", len(partitions), MaxRegions)
	}
	size := 0
	regions := make([]*storagepb.PlannedRegion, len(partitions))
	for i, p := range partitions {
		for _, b := range p.GetColumnList() {
			size += len(b)
		}
		for _, b := range p.GetValueList() {
			size += len(b)
		}
		if size > MaxPartitionBytes {
			return nil, metasrv.InvalidArgument("partitions", "must have at most %d bytes", MaxPartitionBytes)
		}
		regions[i] = &storagepb.PlannedRegion{Partition: p}
	}
	return regions, nil
}

// ValidateCommit performs the stateless checks of req. It returns an ErrInvalidArgument that names
// the invalid field.
func ValidateCommit(req *metasrvpb.CommitTableRequest) error {
	if req.TableId == 0 {
		return metasrv.InvalidArgument("table_id", "is 0")
	}
	if len(req.Replicas) > MaxRegions*MaxReplicas {
		return metasrv.InvalidArgument("replicas", "has %d entries, at most %d are allowed", len(req.Replicas), MaxRegions*MaxReplicas)
	}
	if i := firstDuplicate(req.Replicas); i >= 0 {
		return metasrv.InvalidArgument(fmt.Sprintf("replicas[%d].replica_id", i), "replica %d is listed twice", req.Replicas[i].GetReplicaId())
	}
	if req.Schema == nil {
		return nil
	}
	return catalog.ValidateSchema("schema", req.Schema)
}

// firstDuplicate returns the index of the first replica whose id occurred before, -1 if there is
// none.
func firstDuplicate(list []*metasrvpb.CreatedReplica) int {
	inOrder := true // fast path: ascending ids have no duplicates
	for i := 1; i < len(list) && inOrder; i++ {
		inOrder = list[i-1].GetReplicaId() < list[i].GetReplicaId()
	}
	if inOrder {
		return -1
	}
	seen := make(map[uint64]bool, len(list))
	for i, r := range list {
		if seen[r.GetReplicaId()] {
			return i
		}
		seen[r.GetReplicaId()] = true
	}
	return -1
}

// ValidateAbort performs the stateless checks of req. It returns an ErrInvalidArgument that names
// the invalid field.
func ValidateAbort(req *metasrvpb.AbortTableRequest) error {
	if req.TableId == 0 {
		return metasrv.InvalidArgument("table_id", "is 0")
	}
	if len(req.Reason) > MaxReasonLength {
		return metasrv.InvalidArgument("reason", "has %d bytes, at most %d are allowed", len(req.Reason), MaxReasonLength)
	}
	return nil
}

// prefixErrorField prepends prefix to the field path in err, if err has one.
func prefixErrorField(prefix string, err error) error {
	e, ok := errors.AsType[*metasrv.Error](err)
	if !ok || e.Field == "" {
		return err
	}
	c := *e
	c.Field = prefix + "." + e.Field
	return &c
}
