// Package machine is the core of the replicated state machine. It applies log entries, and returns
// the new state and the results. It uses no clock, disk, network or goroutines. The domain logic
// lives in the appliers passed to New.
//
// Every member applies the same entries in the same order, and so computes the same state, results
// and revisions.
package machine
