package respond

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/server/internal/admit"
)

func TestOnlyLongListsWaitForExpensiveCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := admit.NewCPULimiter(1)
		if err := admit.Yield(limiter.WithCall(t.Context())); err != nil {
			t.Fatal(err)
		}
		for _, items := range []int{MaxCheapItems, 2 * MaxCheapItems} {
			ctx, began := limiter.WithCall(t.Context()), time.Now()
			page := NewMemoryBudget(nil).NewPage(ctx, 0)
			for range items {
				if err := page.CheckContext(); err != nil {
					t.Fatal(err)
				}
			}
			admit.ReleaseCPU(ctx)
			if waited := time.Since(began); (waited > 0) != (items > MaxCheapItems) {
				t.Errorf("a list of %d items waited for %s", items, waited)
			}
		}
	})
}
