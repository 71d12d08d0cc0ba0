package regionsim

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// Each datanode reaches the store only now and then, as on a store that throttles.
func TestNothingMovesInABrownoutOfTheStore(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		nodes := c.joinShared(3)
		regions := c.sharedTable("t", 3)
		time.Sleep(10 * time.Second)
		epochs := func() (all []uint64) {
			for _, g := range regions {
				all = append(all, g.routedEpoch())
			}
			return all
		}
		before := epochs()
		random := rand.New(rand.NewPCG(1, 0))
		for step := range 600 {
			c.locked(func() {
				for _, n := range nodes {
					n.storeDown = random.IntN(10) > 0
				}
			})
			time.Sleep(100 * time.Millisecond)
			namesStore := func(text string) bool {
				return contains(text, "shared store", "fails or is slow", "metasrv moves nothing")
			}
			if step >= 200 && step%50 == 0 && !slices.ContainsFunc(c.healthStatus().Problems, namesStore) {
				t.Errorf("after %d s, the problems are %q", step/10, c.healthStatus().Problems)
			}
		}
		c.setStoreDown(false)
		c.awaitCleanStatus()
		if after := epochs(); !slices.Equal(after, before) {
			t.Errorf("the epochs have changed from %v to %v", before, after)
		}
	})
}
