// Package leader has the rules by which a region leader replicates its log. It has no goroutines,
// locks, clocks or I/O, so a test can run any order of events. DESIGN.md has an overview.
//
// A [Leader] takes events: [Leader.Configure], [Leader.Append], [Leader.SetSchema],
// [Leader.Receive], [Leader.ReceiveResult], [Leader.Tick] and [Leader.Reconcile]. A lease can end
// at any moment, so it is not stored: an event that needs it brings it in a [Now]. After each
// event, the caller must act on [Leader.TakeOutput]. A read or write that waits is a [Request].
//
// Nothing here is safe for concurrent use. Package datanode runs each Leader under a mutex.
package leader
