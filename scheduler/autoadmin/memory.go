package autoadmin

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/metasrv/metasrv/scheduler/control"
)

const (
	// memoryCheckPeriod is how often memory usage is checked while regions are loaded for planning.
	memoryCheckPeriod = 200 * time.Millisecond
	// memoryBackoff is how long planning pauses after an abort for low memory. An immediate retry
	// could exhaust the memory again.
	memoryBackoff = 5 * time.Minute
)

var errLowMemory = errors.New("the metasrv leader is too short of memory to plan. If that lasts, give the members more memory")

// cancelOnLowMemory returns a context that is cancelled with cause errLowMemory when memory runs
// low. The caller must call the returned function to stop the monitoring.
func (l *Loop) cancelOnLowMemory(ctx context.Context) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for control.Pause(ctx, memoryCheckPeriod) {
			if l.MemoryShort() {
				cancel(errLowMemory)
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		wg.Wait()
	}
}
