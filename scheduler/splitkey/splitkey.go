// Package splitkey chooses where to split a region, from a sample of its keys. It also recognizes
// the loads that no split can divide. It doesn't take samples, and doesn't decide when to split.
package splitkey

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

const (
	// MinShare is the part of the load or of the data that each half must get for a split to help.
	MinShare = 0.2
	// minRequests is the number of requests from which a sample stands for the load.
	minRequests = 8
	// maxKeyBytes limits a chosen bound, because each route of the table carries it.
	maxKeyBytes = 4 << 10
	// maxShownRunes limits a key in an error, because decisions store the error.
	maxShownRunes = 120
)

// The errors of ByLoad for samples that say nothing about the keys of the load.
var (
	ErrFewRequests = errors.New("its leader has recorded too few requests")
	ErrScans       = errors.New("most of its load is scans")
)

// ErrDominantKey is wrapped by the errors that name a key with much of the load or of the data.
var ErrDominantKey = errors.New("a split can't divide a key")

// Region is the region to split.
type Region struct {
	Schema *metasrvpb.TableSchema
	// Columns are the partition columns after the split.
	Columns []string
	// Modulus is the number of partitions of a hash rule, or 0. A hash region has no split point,
	// so ByLoad and ByRows return a nil bound if doubling its table divides it.
	Modulus uint32
}

// keyName returns the column of the key, or its columns as a tuple.
func (r Region) keyName() string {
	if len(r.Columns) == 1 {
		return r.Columns[0]
	}
	return "(" + strings.Join(r.Columns, ", ") + ")"
}

type key []partition.Value

// String returns k for operators. Printable bytes appear as text, and a long key is cut.
func (k key) String() string {
	values := make([]string, len(k))
	for i, v := range k {
		text, _ := v.QuotedText()
		values[i] = cmp.Or(text, v.String())
	}
	text := strings.Join(values, ", ")
	if len(k) > 1 {
		text = "(" + text + ")"
	}
	if runes := []rune(text); len(runes) > maxShownRunes {
		return string(runes[:maxShownRunes]) + "..."
	}
	return text
}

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

// ByRows returns the first key of the upper half that divides the sample of stored rows best. The
// datanode should have weighted the rows by size. Each half must get some, and at least minShare.
func (r Region) ByRows(sample *metasrvpb.KeySample, minShare float64) (*metasrvpb.RangeBound, error) {
	keys, err := r.decode(sample.GetStored())
	if err != nil {
		return nil, err
	}
	if len(keys) == 0 {
		return nil, errors.New("it is empty")
	}
	return r.divide(keys, minShare, "data")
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
	top, n := longestRun(keys)
	share := fmt.Sprintf("the %s %s has %d %% of its %s", r.keyName(), top, 100*n/len(keys), what)
	kept := fmt.Sprintf("one half would keep %d %% of its %s", 100-100*smaller/len(keys), what)
	switch {
	case 2*n > len(keys):
		return nil, fmt.Errorf("%s, and %w", share, ErrDominantKey)
	case float64(n) >= MinShare*float64(len(keys)): // such as two large keys with similar hashes
		return nil, fmt.Errorf("%s: %s, and %w", kept, share, ErrDominantKey)
	}
	return nil, errors.New(kept)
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

// longestRun returns the most frequent key, and its count.
func longestRun(sorted []key) (top key, longest int) {
	for first, i := 0, 0; i < len(sorted); i++ {
		if compare(sorted[first], sorted[i]) != 0 {
			first = i
		}
		if i-first >= longest {
			top = sorted[i]
			longest = i - first + 1
		}
	}
	return top, longest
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
