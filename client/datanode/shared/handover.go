package shared

import (
	"context"
	"sync"
	"time"
)

// prepareTimeout limits the calls of PrepareHandover for one heartbeat.
const prepareTimeout = time.Second

// prepareHandovers prepares the regions that have lost their leases. It delays the heartbeat that
// confirms these losses, and so their next owners.
func (n *Node[R]) prepareHandovers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	var calls sync.WaitGroup
	defer calls.Wait()
	for _, o := range n.openings() {
		if region := o.takeForHandover(); region != nil {
			calls.Go(func() {
				defer o.requests.Done()
				region.PrepareHandover(ctx)
			})
		}
	}
}

// takeForHandover returns the region if it is due for PrepareHandover, which then counts as a
// request.
func (o *opening[R]) takeForHandover() HandoverPreparer {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.prepared || o.ctx.Err() != nil || !isClosed(o.opened) || o.isRetained() || o.checkLease() == nil {
		return nil
	}
	region, ok := any(o.region).(HandoverPreparer)
	if ok {
		o.prepared = true
		o.requests.Add(1)
	}
	return region
}
