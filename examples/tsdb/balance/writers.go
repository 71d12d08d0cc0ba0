package main

import (
	"math"
	"slices"
)

// writers picks the table and host of each write, so that each host writes at a steady rate. Random
// picks would add about 5 % of noise to a datanode's 30-second load, which no placement could
// balance.
type writers struct {
	// sums is the cumulative distribution of writes over all (table rank, host) pairs.
	sums []float64
	// at is the last point of a low-discrepancy sequence from 0 to 1.
	at float64
}

// newWriters returns a picker with a Zipf distribution: the second table gets about half as many
// writes as the first.
func newWriters() *writers {
	w, sum := &writers{}, 0.0
	for table := range tables {
		for host := range hosts {
			sum += math.Pow(float64((1+table)*(4+host)), -1.1)
			w.sums = append(w.sums, sum)
		}
	}
	for i := range w.sums {
		w.sums[i] /= sum
	}
	return w
}

// next picks the table and host for the next write. rank 0 is the hottest table.
func (w *writers) next() (rank, host int) {
	_, w.at = math.Modf(w.at + math.Phi)
	i, _ := slices.BinarySearch(w.sums, w.at)
	return i / hosts, i % hosts
}
