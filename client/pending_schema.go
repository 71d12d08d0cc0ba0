package client

import (
	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// HasNewerSchema reports whether a SetSchema with a higher version has arrived for table, and has
// not succeeded yet. It sees the instruction before the lease of the same response begins. A
// replica must not expire rows meanwhile, because the time to live may have been raised.
func (k *RegionKeeper) HasNewerSchema(table metasrv.TableID, version uint64) bool {
	value, _ := k.pendingSchemas.Load(uint64(table))
	pending, _ := value.(uint64)
	return pending > version
}

// schemaArrived records set as pending. k and set may be nil.
func (k *RegionKeeper) schemaArrived(set *metasrvpb.SetSchema) {
	if k != nil && set != nil {
		k.pendingSchemas.Store(set.GetTableId(), set.GetSchema().GetVersion())
	}
}

// schemaStored reverses schemaArrived, unless another version has arrived since.
func (k *RegionKeeper) schemaStored(set *metasrvpb.SetSchema) {
	if k != nil && set != nil {
		k.pendingSchemas.CompareAndDelete(set.GetTableId(), set.GetSchema().GetVersion())
	}
}
