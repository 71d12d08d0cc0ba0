package regionsim

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// withLoadReports prepares a datanode that reports its load. One region uses a tenth of its
// capacity.
func withLoadReports(n *datanode) {
	capacity := 10 * uint64(time.Second/writePause)
	n.capacity = &metasrvpb.Capacity{RcusPerSecond: capacity, WcusPerSecond: capacity, CcusPerSecond: 1000}
}

// Regions of a busy datanode move to an empty one. A new cluster needs up to 20 minutes to learn
// the load of the regions.
func TestLoadMovesToAnEmptyDatanode(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		c.join(withLoadReports)
		regions := c.table("busy", 4, 1)
		c.join(withLoadReports)
		c.within(25*time.Minute, "each datanode leads half of the regions", func() bool { return c.ledBy(regions)[2] == 2 })
		c.awaitReplicated(regions, 1, 0)
		time.Sleep(time.Minute)
		moves := c.procedures(&metasrvpb.ListProceduresRequest{Ended: true})
		if led := c.ledBy(regions); len(moves) != 2 || led[2] != 2 {
			t.Errorf("the nodes lead %v after %v", led, moves)
		}
		c.awaitPage("activity", "Expected: ")
		time.Sleep(21 * time.Minute)
		c.awaitPage("activity", "Measured: utilisation ", "on node 1, 0\u00a0% → ")
	})
}
