package client

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// watchCheckInterval is the least time between two checks of the watches.
	watchCheckInterval = time.Second
	// watchCheckTimeout is how long a member may take to respond to a check. It doubles whenever it
	// expires, so that a watch on a busy link doesn't start over for ever. It is reset once it has
	// not expired for watchCheckMemory.
	watchCheckTimeout, watchCheckMemory = time.Second, time.Minute
	maxWatchCheckDoublings              = 4
)

var errWatchedMemberSilent = status.Error(codes.Unavailable, "the member of the watch doesn't respond")

// isWatch reports whether a method with a stream of responses is a watch. The other ones are
// downloads, which can't resume at another member.
func isWatch(method string) bool {
	return method != metasrvpb.Maintenance_Snapshot_FullMethodName && method != metasrvpb.Maintenance_Debug_FullMethodName
}

// openWatches has the watches that are open. The zero value has none.
type openWatches struct {
	mu      sync.Mutex
	watches map[*openWatch]struct{}
	// isChecking is true during a check, and checkedAt is the start of the last one.
	isChecking bool
	checkedAt  time.Time
	// doublings counts the checks that have timed out. The last one ended at timedOutAt.
	doublings  int
	timedOutAt time.Time
}

type openWatch struct {
	member string
	cancel context.CancelCauseFunc
}

// CheckWatches moves the client's watches away from members that don't respond. Call it while
// requests wait for a change, such as a new route. Otherwise a watch notices a silent member only
// by the keepalive of its connection. Package frontend calls it by itself.
//
// CheckWatches doesn't block, and checks at most once a second.
func (c *Client) CheckWatches() {
	ctx, done, err := c.beginCall(context.Background())
	if err != nil {
		return // the client is closed
	}
	members, timeout := c.watches.beginCheck()
	if len(members) == 0 {
		done()
		return
	}
	go func() {
		defer done()
		defer c.watches.endCheck()
		var checks sync.WaitGroup
		for _, member := range members {
			checks.Go(func() { c.checkWatchedMember(ctx, member, timeout) })
		}
		checks.Wait()
	}()
}

// checkWatchedMember interrupts the watches at a member if it doesn't respond in time.
func (c *Client) checkWatchedMember(ctx context.Context, member string, timeout time.Duration) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if _, err := c.listMembers(limited, member); status.Code(err) != codes.DeadlineExceeded {
		return
	}
	c.members.markFailed(member, true)
	c.members.forgetLeader(member)
	c.probeOthers(ctx, member)
	c.watches.interrupt(member)
}

// add registers a watch at a member until ctx is done. cancel must cancel ctx.
func (o *openWatches) add(ctx context.Context, member string, cancel context.CancelCauseFunc) {
	w := &openWatch{member: member, cancel: cancel}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.watches == nil {
		o.watches = map[*openWatch]struct{}{}
	}
	o.watches[w] = struct{}{}
	context.AfterFunc(ctx, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.watches, w)
	})
}

// beginCheck returns the members that have watches, if a check is due. endCheck must then follow.
func (o *openWatches) beginCheck() (members []string, timeout time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.isChecking || len(o.watches) == 0 || time.Since(o.checkedAt) < watchCheckInterval {
		return nil, 0
	}
	o.isChecking = true
	o.checkedAt = time.Now()
	if time.Since(o.timedOutAt) > watchCheckMemory {
		o.doublings = 0
	}
	watched := map[string]bool{}
	for w := range o.watches {
		watched[w.member] = true
	}
	return slices.Collect(maps.Keys(watched)), watchCheckTimeout << o.doublings
}

func (o *openWatches) endCheck() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.isChecking = false
}

// interrupt ends the watches at a member whose check has timed out.
func (o *openWatches) interrupt(member string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.doublings = min(o.doublings+1, maxWatchCheckDoublings)
	o.timedOutAt = time.Now()
	for w := range o.watches {
		if w.member == member {
			w.cancel(errWatchedMemberSilent)
		}
	}
}
