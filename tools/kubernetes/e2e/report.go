// Package e2e tests the Helm chart and the controller on Kubernetes, with no program but helm and
// kubectl. Each test has a namespace of its own. make kubernetes-e2e runs them.
package e2e

import "time"

// RowsPerBatch is large enough that each batch of the writer reaches all regions.
const RowsPerBatch = 32

// Report is the outcome of the writer's batches, which are numbered from 1.
type Report struct {
	Batches int
	// Failed has the numbers of all batches that were not acknowledged.
	Failed []int
	// Slowest is the time of the slowest batch since the previous report.
	Slowest time.Duration
}
