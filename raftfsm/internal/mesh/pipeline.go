package mesh

import "time"

const (
	// PipelineDepth is the highest number of log entries that a metasrv leader proposes in one
	// round trip.
	PipelineDepth = 16
	// MinPipelinedRoundTrip is the shortest round trip at which requests overlap. Below it, larger
	// batches save more time than overlapping does.
	MinPipelinedRoundTrip = time.Millisecond
)

// AppendInterval returns the time between two appends at which they don't queue up at a follower.
// roundTrip is the round trip of the idle network, and latency is how long the last append took.
// The difference is the time in disks and queues, so the interval grows when a queue does.
func AppendInterval(roundTrip, latency time.Duration) time.Duration {
	return max(roundTrip/PipelineDepth, latency-roundTrip, time.Nanosecond)
}
