package client

import (
	"context"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv/internal/roundtrip"
)

// maxIntervalsPerPing is the mean number of heartbeat intervals between two pings of the metasrv
// leader. The first pings of a stream follow each other sooner.
const maxIntervalsPerPing = 5

// measureRoundTrip pings the stream's member with health checks until ctx is done. A heartbeat
// can't serve as a ping: it may be large, and its response waits for a barrier.
func (s *heartbeatStream) measureRoundTrip(ctx context.Context, cc *grpc.ClientConn) {
	var filter roundtrip.Filter
	for intervals := 1; ; intervals = min(intervals+1, maxIntervalsPerPing) {
		// The jitter keeps the pings from always following a heartbeat on the connection.
		pause := float64(intervals) * (0.5 + rand.Float64()) * float64(s.task.currentInterval())
		if !sleepContext(ctx, time.Duration(pause)) {
			return
		}
		sent := time.Now()
		// The call needs no timeout, because the watchdog ends a silent stream.
		if _, err := healthpb.NewHealthClient(cc).Check(ctx, &healthpb.HealthCheckRequest{}); err == nil {
			filter.Add(time.Since(sent))
			s.roundTripUs.Store(filter.Micros())
		}
	}
}
