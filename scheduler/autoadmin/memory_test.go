package autoadmin

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A plan is given up when memory becomes short while its regions are gathered.
func TestPlanEndsWhenMemoryBecomesShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		l := &Loop{MemoryShort: func() bool { return time.Since(began) >= time.Second }}
		ctx, end := l.cancelOnLowMemory(t.Context())
		defer end()
		<-ctx.Done()
		if err := context.Cause(ctx); !errors.Is(err, errLowMemory) || time.Since(began) != time.Second {
			t.Errorf("the plan ended after %s: %v", time.Since(began), err)
		}
	})
}
