package router

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// FindRegion returns the region of a route with the given id, or nil. route may be nil.
func FindRegion(route *storagepb.RouteRecord, id metasrv.RegionID) *storagepb.RegionRecord {
	regions := route.GetRegions()
	// Fast path: a region's number usually equals its index in the route.
	if hint := uint(id.Number()); hint < uint(len(regions)) && regions[hint].RegionId == uint64(id) {
		return regions[hint]
	}
	for _, region := range regions {
		if region.RegionId == uint64(id) {
			return region
		}
	}
	return nil
}

// RegionsByID returns the regions of a route sorted by id. The route itself is in partition order.
// The caller must not modify the result.
func RegionsByID(route *storagepb.RouteRecord) []*storagepb.RegionRecord {
	regions := route.GetRegions()
	byID := func(a, b *storagepb.RegionRecord) int { return cmp.Compare(a.RegionId, b.RegionId) }
	if !slices.IsSortedFunc(regions, byID) {
		regions = slices.Clone(regions)
		slices.SortFunc(regions, byID)
	}
	return regions
}

// RegionIndex maps the numbers of a table's regions to their positions in the route, and back.
// Region numbers may have gaps and may be out of order, so a number is not a position.
//
// A RegionIndex is immutable. The zero value has no regions.
type RegionIndex struct {
	count int
	// sparse is nil if every region's number equals its position, which avoids allocations.
	sparse *sparseIndex
}

type sparseIndex struct {
	// numbers has the region number at each position.
	numbers []uint32
	// positions has all positions, sorted by their region numbers.
	positions []uint32
}

// SequentialIndex returns the index of a new table, whose regions have the numbers 0 to count-1.
func SequentialIndex(count int) RegionIndex { return RegionIndex{count: count} }

// NewRegionIndex returns the index for the given region numbers, which are in route order. It
// retains the slice.
func NewRegionIndex(numbers []uint32) RegionIndex {
	positions := make([]uint32, len(numbers))
	for i := range positions {
		positions[i] = uint32(i)
	}
	if slices.Equal(numbers, positions) {
		return SequentialIndex(len(numbers))
	}
	slices.SortFunc(positions, func(a, b uint32) int { return cmp.Compare(numbers[a], numbers[b]) })
	return RegionIndex{count: len(numbers), sparse: &sparseIndex{numbers, positions}}
}

// Index returns the mapping between the route's region numbers and their positions.
func (r StoredRoute) Index() RegionIndex {
	var numbers []uint32 // nil while they are sequential
	count := 0
	it := regionIterator{rest: r.Value}
	for record, ok := it.nextRecord(); ok; record, ok = it.nextRecord() {
		switch number := regionIDIn(record).Number(); {
		case numbers != nil:
			numbers = append(numbers, number)
		case number != uint32(count):
			numbers = append(SequentialIndex(count).Numbers(), number)
		}
		count++
	}
	if numbers == nil {
		return SequentialIndex(count)
	}
	return NewRegionIndex(numbers)
}

// Len returns the number of regions.
func (x RegionIndex) Len() int { return x.count }

// IsSequential reports whether the number of each region equals its position.
func (x RegionIndex) IsSequential() bool { return x.sparse == nil }

// Position returns the position in the route of the region with the given number, or false if there
// is none.
func (x RegionIndex) Position(number uint32) (int, bool) {
	if x.sparse == nil {
		return int(number), number < uint32(x.count)
	}
	s := x.sparse
	i, ok := slices.BinarySearchFunc(s.positions, number, func(position, number uint32) int { return cmp.Compare(s.numbers[position], number) })
	if !ok {
		return 0, false
	}
	return int(s.positions[i]), true
}

// Number returns the number of the region at a position, which must be less than Len.
func (x RegionIndex) Number(position int) uint32 {
	if x.sparse == nil {
		return uint32(position)
	}
	return x.sparse.numbers[position]
}

// Numbers returns a new slice with the region number at each position.
func (x RegionIndex) Numbers() []uint32 {
	numbers := make([]uint32, x.count)
	for i := range numbers {
		numbers[i] = x.Number(i)
	}
	return numbers
}

// Equal reports whether two indexes have the same regions at the same positions.
func (x RegionIndex) Equal(y RegionIndex) bool {
	return x == y || x.sparse != nil && y.sparse != nil && slices.Equal(x.sparse.numbers, y.sparse.numbers)
}
