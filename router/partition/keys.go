package partition

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Keys is the set of rows that belongs to one region. It is immutable.
type Keys struct {
	// The rows are those of one partition of rule.
	rule      *Partitioner
	partition int
}

// NewKeys returns the rows of a region with a range rule, a hash rule or no rule. It returns
// ErrInvalidArgument if keys doesn't fit schema.
func NewKeys(keys *metasrvpb.RegionKeys, schema *metasrvpb.TableSchema) (k *Keys, err error) {
	k = &Keys{rule: &Partitioner{}}
	switch {
	case keys.GetModulus() > 0:
		k.partition = int(keys.Partition)
		k.rule, err = newHash("keys", &metasrvpb.HashRule{Columns: keys.Columns, Partitions: keys.Modulus}, schema)
	case keys.GetUpper() != nil:
		if k.rule, err = newWithColumns("keys", keys.Columns, schema); err != nil {
			return nil, err
		}
		if keys.Lower != nil {
			k.partition, err = 1, k.rule.addBound("keys.lower", keys.Lower)
		}
		err = cmp.Or(err, k.rule.addBound("keys.upper", keys.Upper))
	}
	return k, err
}

// Columns returns the names of the partition columns. The caller must not modify the result.
func (k *Keys) Columns() []string { return k.rule.columns }

// Contains reports whether a row belongs to the region, given its values in the order of Columns.
// It returns the errors of Partitioner.Find.
func (k *Keys) Contains(values ...Value) (bool, error) {
	found, err := k.rule.Find(values...)
	return err == nil && found == k.partition, err
}

// KeysOf returns the keys of a partition of rule, which may be nil.
func KeysOf(rule *metasrvpb.PartitionRule, partition uint32) *metasrvpb.RegionKeys {
	if ranges := rule.GetRange(); int(partition) < len(ranges.GetBounds()) {
		keys := &metasrvpb.RegionKeys{Columns: ranges.Columns, Upper: ranges.Bounds[partition]}
		if partition > 0 {
			keys.Lower = ranges.Bounds[partition-1]
		}
		return keys
	}
	return &metasrvpb.RegionKeys{Columns: rule.GetHash().GetColumns(), Modulus: rule.GetHash().GetPartitions(), Partition: partition}
}

// RuleOf is the inverse of KeysOf. It returns the range or hash rule whose partitions have the
// given keys, in order, or nil if the keys name no columns. It returns ErrInvalidArgument unless
// each row belongs to exactly one of them.
func RuleOf(keys []*metasrvpb.RegionKeys, schema *metasrvpb.TableSchema) (rule *metasrvpb.PartitionRule, err error) {
	switch {
	case len(keys) == 0:
		return nil, metasrv.InvalidArgument("regions", "is empty")
	case keys[0].GetModulus() > 0:
		rule = &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{Hash: &metasrvpb.HashRule{Columns: keys[0].Columns, Partitions: uint32(len(keys))}}}
	case keys[0].GetUpper() != nil:
		ranges := &metasrvpb.RangeRule{Columns: keys[0].Columns}
		for _, k := range keys {
			ranges.Bounds = append(ranges.Bounds, k.GetUpper())
		}
		rule = &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Range{Range: ranges}}
	}
	for i, k := range keys {
		if !proto.Equal(k, KeysOf(rule, uint32(i))) {
			return nil, metasrv.InvalidArgument("regions", "have a gap or an overlap at partition %d", i)
		}
	}
	_, err = New(rule, schema)
	return rule, err
}
