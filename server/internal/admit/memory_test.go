package admit

import (
	"testing"
	"testing/synctest"
	"time"
)

// A stalled request is ended when others wait for memory. That must also hold if the limit was
// reloaded after the request reserved its memory.
func TestContentionIsSeenAfterAReload(t *testing.T) {
	const before, after = 1 << 20, 2 << 20
	for _, waitsAfterReload := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var m MemoryBudget
			reserveAll := func() MemoryReservation {
				r, err := m.Reserve(t.Context(), after)
				if err != nil && t.Context().Err() == nil {
					t.Error(err)
				}
				return r
			}
			m.SetLimit(before, time.Minute)
			stalled := reserveAll()
			if waitsAfterReload {
				m.SetLimit(after, time.Minute)
				reserveAll()
			}
			if m.HasWaiters(stalled) {
				t.Error("the budget is contended although no request waits")
			}
			go reserveAll()
			synctest.Wait()
			m.SetLimit(after, time.Minute)
			if !m.HasWaiters(stalled) {
				t.Errorf("a waiting request is not seen; it came after the reload: %t", waitsAfterReload)
			}
		})
	}
}
