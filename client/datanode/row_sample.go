package datanode

import "github.com/metasrv/metasrv/router/partition"

// RowSample collects the result of RowSampler.SampleRows from one pass over the rows. It is a
// systematic sample: it takes a key after every so many bytes, so a large row appears repeatedly.
// For rows in key order, it errs by at most 2/Limit of the bytes.
type RowSample struct {
	// Limit is the maximum number of keys. The sample has at least half as many, unless the rows
	// have fewer bytes.
	Limit int

	// keys[i] belongs to the row that has byte number (i+1)<<shift.
	keys  [][]partition.Value
	shift int
	bytes uint64
}

// Add adds a row of the given size. It calls key once if the sample takes the row.
func (s *RowSample) Add(bytes int, key func() []partition.Value) {
	s.bytes += uint64(max(1, bytes))
	var values []partition.Value
	for uint64(len(s.keys)) < s.bytes>>s.shift {
		if len(s.keys) >= s.Limit {
			s.halve()
			continue
		}
		if values == nil {
			values = key()
		}
		s.keys = append(s.keys, values)
	}
}

// halve doubles the distance between the keys.
func (s *RowSample) halve() {
	half := len(s.keys) / 2
	for i := range half {
		s.keys[i] = s.keys[2*i+1]
	}
	s.keys = s.keys[:half]
	s.shift++
}

// Keys returns the sample, in the order in which the rows were added.
func (s *RowSample) Keys() [][]partition.Value { return s.keys }
