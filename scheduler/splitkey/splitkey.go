// Package splitkey chooses where to split a region, from a sample of its keys. It also recognizes
// the loads that no split can divide. It doesn't take samples, and doesn't decide when to split.
package splitkey

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

const (
	// MinShare is the part of the load or of the rows that each half must get for a split to help.
	MinShare = 0.2
	// minRequests is the number of requests from which a sample stands for the load.
	minRequests = 8
	// maxKeyBytes limits a chosen bound, because each route of the table carries it.
	maxKeyBytes = 4 << 10
)

// The errors of ByLoad for samples that say nothing about the keys of the load.
var (
	ErrFewRequests = errors.New("its leader has recorded too few requests")
	ErrScans       = errors.New("most of its load is scans")
)

// Region is the region to split.
type Region struct {
	Schema *metasrvpb.TableSchema
	// Columns are the partition columns after the split.
	Columns []string
	// Modulus is the number of partitions of a hash rule, or 0. A hash region has no split point,
	// so ByLoad and ByRows return a nil bound if doubling its table divides it.
	Modulus uint32
}

type key []partition.Value

// ByLoad returns the first key of the upper half that divides the sampled requests best.
func (r Region) ByLoad(sample *metasrvpb.KeySample) (*metasrvpb.RangeBound, error) {
	keys, err := r.decode(sample.GetRequested())
	switch {
	case err != nil:
		return nil, err
	case sample.GetRequests() < minRequests || len(sample.GetRequested()) < minRequests:
		return nil, ErrFewRequests
	case r.Modulus == 0 && (r.Columns[0] == r.Schema.GetTimeIndex() || rises(keys)):
		return nil, fmt.Errorf("its key (%s) only rises, so the upper half would get all new rows; a hash rule would spread them", strings.Join(r.Columns, ", "))
	case 2*len(keys) < len(sample.Requested):
		return nil, ErrScans
	}
	return r.divide(keys, MinShare, "load")
}

// ByRows returns the first key of the upper half that divides the stored rows best. Each half must
// get some rows, and at least minShare of them.
func (r Region) ByRows(sample *metasrvpb.KeySample, minShare float64) (*metasrvpb.RangeBound, error) {
	keys, err := r.decode(sample.GetStored())
	if err != nil {
		return nil, err
	}
	if len(keys) == 0 {
		return nil, errors.New("it is empty")
	}
	return r.divide(keys, minShare, "rows")
}

// doubled returns the hash rule after a split. For other regions it serves to check types.
func (r Region) doubled() (*partition.Partitioner, error) {
	return partition.New(&metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{
		Hash: &metasrvpb.HashRule{Columns: r.Columns, Partitions: max(1, 2*r.Modulus)},
	}}, r.Schema)
}

// decode validates sampled keys, and leaves out the rows of scans.
func (r Region) decode(sampled []*metasrvpb.RangeBound) (keys []key, err error) {
	rule, err := r.doubled()
	if err != nil {
		return nil, err
	}
	for _, bound := range sampled {
		k := make(key, len(bound.GetValues()))
		if len(k) == 0 {
			continue
		}
		for i := 0; i < len(k) && err == nil; i++ {
			k[i], err = partition.FromProto(bound.Values[i])
		}
		if err == nil {
			_, err = rule.Find(k...)
		}
		if err != nil {
			return nil, fmt.Errorf("its leader has sent an invalid key: %w", err)
		}
		keys = append(keys, k)
	}
	return keys, nil
}

// divide sorts keys, and returns the bound that is nearest to their median. what names the sample.
func (r Region) divide(keys []key, minShare float64, what string) (at *metasrvpb.RangeBound, err error) {
	slices.SortFunc(keys, compare)
	smaller := 0
	if r.Modulus == 0 {
		at, smaller = median(keys)
	} else if smaller, err = r.smallerHashHalf(keys); err != nil {
		return nil, err
	}
	if smaller > 0 && float64(smaller) >= minShare*float64(len(keys)) {
		return at, nil
	}
	// The key itself stays out of the message: readers of decisions may have no right to the rows.
	if n := longestRun(keys); 2*n > len(keys) {
		return nil, fmt.Errorf("one value of (%s) has %d %% of its %s, and a split can't divide a key", strings.Join(r.Columns, ", "), 100*n/len(keys), what)
	}
	return nil, fmt.Errorf("one half would keep %d %% of its %s", 100-100*smaller/len(keys), what)
}

// median returns the valid bound that divides sorted keys best, and the size of the smaller half.
func median(keys []key) (at *metasrvpb.RangeBound, smaller int) {
	for i := 1; i < len(keys); i++ {
		if min(i, len(keys)-i) <= smaller || compare(keys[i-1], keys[i]) == 0 || slices.ContainsFunc(keys[i], partition.Value.IsNull) {
			continue
		}
		bound := &metasrvpb.RangeBound{}
		for _, v := range keys[i] {
			bound.Values = append(bound.Values, v.Proto())
		}
		if proto.Size(bound) <= maxKeyBytes {
			at, smaller = bound, min(i, len(keys)-i)
		}
	}
	return at, smaller
}

func (r Region) smallerHashHalf(keys []key) (int, error) {
	rule, err := r.doubled()
	if err != nil {
		return 0, err
	}
	upper := 0
	for _, k := range keys {
		p, _ := rule.Find(k...) // decode has checked k
		upper += p / int(r.Modulus)
	}
	return min(upper, len(keys)-upper), nil
}

func longestRun(sorted []key) (longest int) {
	for first, i := 0, 0; i < len(sorted); i++ {
		if compare(sorted[first], sorted[i]) != 0 {
			first = i
		}
		longest = max(longest, i-first+1)
	}
	return longest
}

// rises reports whether the last third of the keys lies above the first third, except for a few.
func rises(keys []key) bool {
	n := len(keys) / 3
	early, late := slices.SortedFunc(slices.Values(keys[:n]), compare), slices.SortedFunc(slices.Values(keys[len(keys)-n:]), compare)
	return n >= minRequests && compare(early[n-1-n/5], late[n/5]) < 0
}

func compare(a, b key) int {
	return slices.CompareFunc(a, b, func(x, y partition.Value) int {
		order, _ := partition.Compare(x, y) // decode has checked the types
		return order
	})
}
