package restore

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/router/partition"
)

// regionSet holds regions that can be in one route, in partition order. They have the same
// generation and kind of rule, and no key in common. Each region has a lineage with keys.
type regionSet []*storagepb.RegionRecord

// add inserts region, and returns false if it conflicts with a region of the set.
func (s *regionSet) add(region *storagepb.RegionRecord) bool {
	keys := region.Lineage.Keys
	if len(*s) > 0 {
		first := (*s)[0].Lineage
		if first.Generation != region.Lineage.Generation || first.Keys.Modulus != keys.Modulus || !slices.Equal(first.Keys.Columns, keys.Columns) {
			return false
		}
	}
	at, overlaps := slices.BinarySearchFunc(*s, keys, func(r *storagepb.RegionRecord, keys *metasrvpb.RegionKeys) int {
		return compareKeys(r.Lineage.Keys, keys)
	})
	if !overlaps {
		*s = slices.Insert(*s, at, region)
	}
	return !overlaps
}

// compareKeys orders the keys of two regions with the same kind of rule. It returns 0 if they
// overlap.
func compareKeys(a, b *metasrvpb.RegionKeys) int {
	switch {
	case a.Upper == nil:
		return cmp.Compare(a.Partition, b.Partition)
	case compareBounds(a.Upper, b.Lower) <= 0:
		return -1
	case compareBounds(b.Upper, a.Lower) <= 0:
		return 1
	}
	return 0
}

// compareBounds orders two bounds. nil is the lowest bound. Invalid values count as equal:
// router.CheckRestoredRule refuses them later.
func compareBounds(a, b *metasrvpb.RangeBound) int {
	return slices.CompareFunc(a.GetValues(), b.GetValues(), func(a, b *metasrvpb.Value) int {
		x, _ := partition.FromProto(a)
		y, _ := partition.FromProto(b)
		order, _ := partition.Compare(x, y)
		return order
	})
}

// rule returns a rule of which each region is a partition, and its number of partitions. Only range
// and hash rules change, so other tables keep the known rule and count. s must not be empty.
func (s regionSet) rule(known *metasrvpb.PartitionRule, count int) (*metasrvpb.PartitionRule, int) {
	switch keys := s[0].Lineage.Keys; {
	case keys.Modulus > 0:
		hash := &metasrvpb.HashRule{Columns: keys.Columns, Partitions: keys.Modulus}
		return &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{Hash: hash}}, int(min(keys.Modulus, partition.MaxPartitions))
	case keys.Upper != nil:
		ranges := &metasrvpb.RangeRule{Columns: keys.Columns, Bounds: s.bounds()}
		return &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Range{Range: ranges}}, len(ranges.Bounds)
	case known.GetRange() != nil: // an earlier restore has undone the first split
		return nil, 1
	}
	return known, count
}

// bounds returns the upper bounds of the regions and of the gaps around them.
func (s regionSet) bounds() []*metasrvpb.RangeBound {
	bounds := []*metasrvpb.RangeBound{nil}
	for _, region := range s {
		bounds = append(bounds, region.Lineage.Keys.Lower, region.Lineage.Keys.Upper)
	}
	end := &metasrvpb.RangeBound{}
	for range s[0].Lineage.Keys.Columns {
		end.Values = append(end.Values, partition.MaxValue().Proto())
	}
	return slices.CompactFunc(append(bounds, end), func(a, b *metasrvpb.RangeBound) bool { return compareBounds(a, b) == 0 })[1:]
}

// withPlaceholders returns the regions, with a placeholder for each partition of rule that has
// none.
func (s regionSet) withPlaceholders(rule *metasrvpb.PartitionRule, count int) (regions []*storagepb.RegionRecord) {
	table, generation := metasrv.RegionID(s[0].RegionId).Table(), s[0].Lineage.Generation
	for i := range uint32(count) {
		keys := partition.KeysOf(rule, i)
		if len(s) > 0 && compareKeys(s[0].Lineage.Keys, keys) == 0 {
			regions, s = append(regions, s[0]), s[1:]
			continue
		}
		id := metasrv.NewRegionID(table, router.FirstPlaceholderNumber+i)
		regions = append(regions, &storagepb.RegionRecord{RegionId: uint64(id), Lineage: &metasrvpb.Lineage{Keys: keys, Generation: generation}})
	}
	return append(regions, s...)
}
