package main

import (
	"math"
	"slices"
)

// writeTargetPicker picks the table and host of each write, so that each host writes at a steady
// rate. Random picks would add about 5 % of noise to a datanode's 30-second load, which no
// placement could balance.
type writeTargetPicker struct {
	// cdf is the cumulative distribution of writes over all (table rank, host) pairs.
	cdf []float64
	// point is the current value of the golden-ratio sequence, which covers [0, 1) more evenly than
	// random numbers.
	point float64
}

// newWriteTargetPicker returns a picker with a Zipf distribution: the second table gets about half
// as many writes as the first.
func newWriteTargetPicker() *writeTargetPicker {
	w, sum := &writeTargetPicker{}, 0.0
	for table := range numTables {
		for host := range hostsPerTable {
			sum += math.Pow(float64((1+table)*(4+host)), -1.1)
			w.cdf = append(w.cdf, sum)
		}
	}
	for i := range w.cdf {
		w.cdf[i] /= sum
	}
	return w
}

// next picks the table and host for the next write. rank 0 is the hottest table.
func (w *writeTargetPicker) next() (rank, host int) {
	_, w.point = math.Modf(w.point + math.Phi)
	i, _ := slices.BinarySearch(w.cdf, w.point)
	return i / hostsPerTable, i % hostsPerTable
}
