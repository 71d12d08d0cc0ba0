package server

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A node that sends faster than it is answered must not fill the memory of the metasrv leader. One
// request more than fits is read, and waits for its place.
func TestHeartbeatInboxIsBounded(t *testing.T) {
	for name, c := range map[string]struct{ replicas, fit int }{
		"empty requests":         {0, inboxRequests},
		"a quarter of the limit": {inboxReplicas / 4, 4},
		"more than the limit":    {3 * inboxReplicas, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in := newHeartbeatInbox()
				var read atomic.Int64
				go in.fill(t.Context(), func() (*metasrvpb.HeartbeatRequest, error) {
					read.Add(1)
					return &metasrvpb.HeartbeatRequest{RegionStats: make([]*metasrvpb.RegionStat, c.replicas)}, nil
				})
				for taken := range 3 {
					synctest.Wait()
					if got, want := read.Load(), int64(taken+c.fit+1); got != want {
						t.Fatalf("%d requests were read after %d were taken, want %d", got, taken, want)
					}
					in.taken((<-in.queue).request)
				}
			})
		})
	}
}
