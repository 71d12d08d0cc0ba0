package main

import (
	"math"
	"slices"
)

// writers chooses the table and the host of each write. Like sensors, the hosts write at steady
// rates. Random choices would add about 5 % of noise to a datanode's load in half a minute. No
// placement could balance that noise.
type writers struct {
	// sums has the cumulative share of the writes for each rank of a table and each host.
	sums []float64
	// at is the last point of a low-discrepancy sequence from 0 to 1.
	at float64
}

// newWriters returns writers whose shares follow Zipf's law: the second table gets about half as
// many writes as the first one.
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

// next returns the rank of the table, and the host, of the next write.
func (w *writers) next() (rank, host int) {
	_, w.at = math.Modf(w.at + math.Phi)
	i, _ := slices.BinarySearch(w.sums, w.at)
	return i / hosts, i % hosts
}
