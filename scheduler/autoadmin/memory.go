package autoadmin

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/metasrv/metasrv/scheduler/control"
)

const (
	// memoryPeriod is how often the memory is checked while the regions of a plan are gathered.
	memoryPeriod = 200 * time.Millisecond
	// memoryBackoff is the backoff after an aborted plan, which may itself have filled the memory.
	memoryBackoff = 5 * time.Minute
)

var errMemoryShort = errors.New("the metasrv leader is too short of memory to plan. If that lasts, give the members more memory")

// cancelOnLowMemory returns a context that ends with errMemoryShort when the member becomes short
// of memory. The caller must call end.
func (l *Loop) cancelOnLowMemory(ctx context.Context) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var looking sync.WaitGroup
	looking.Go(func() {
		for control.Pause(ctx, memoryPeriod) {
			if l.MemoryShort() {
				cancel(errMemoryShort)
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		looking.Wait()
	}
}
