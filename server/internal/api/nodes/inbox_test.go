package nodes

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A node that sends faster than it is served must not fill the memory of the metasrv leader. One
// request more than fits is read, and waits for its place.
func TestHeartbeatInboxIsBounded(t *testing.T) {
	for name, c := range map[string]struct{ bytes, fit int }{
		"empty requests":         {0, maxInboxRequests},
		"a quarter of the limit": {maxInboxBytes/4 - 100, 1 + 4},
		"more than the limit":    {3 * maxInboxBytes, 1 + 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in := newHeartbeatInbox()
				var read atomic.Int64
				go in.receiveLoop(t.Context(), func() (*metasrvpb.HeartbeatRequest, error) {
					read.Add(1)
					return &metasrvpb.HeartbeatRequest{Peer: &metasrvpb.Peer{Addr: strings.Repeat("x", c.bytes)}}, nil
				})
				synctest.Wait()
				if got := len(in.queue); got != c.fit {
					t.Errorf("%d requests are queued, want %d", got, c.fit)
				}
				for taken := range 100 {
					if ahead := int(read.Load()) - taken; ahead < 2 || ahead > c.fit+1 {
						t.Fatalf("after %d requests, %d are read ahead, want 2 to %d", taken, ahead, c.fit+1)
					}
					in.release(<-in.queue)
					synctest.Wait()
				}
			})
		})
	}
}
