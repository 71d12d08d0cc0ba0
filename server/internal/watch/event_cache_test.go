package watch

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/state"
)

func TestEventsAreCachedOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache EventCache[int]
		computed := 0
		compute := func(state.View, state.Revision) ([]int, error) {
			computed++
			return []int{computed}, nil
		}
		for want := 1; want <= 3; want++ {
			for range 2 {
				events, err := cache.Events(nil, state.Revision{Number: 7}, compute)
				if err != nil {
					t.Fatal(err)
				}
				if events[0] != want {
					t.Fatalf("the events were computed %d times, want %d", events[0], want)
				}
				time.Sleep(time.Second)
			}
			time.Sleep(time.Minute)
		}
	})
}
