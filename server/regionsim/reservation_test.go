package regionsim

import (
	"errors"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/client/clienttest"
)

// A move adds its replica to the route some time after it has begun. Its reservation must count on
// the target meanwhile.
func TestBegunMoveKeepsItsCapacity(t *testing.T) {
	most := reserving(catalog.OptionRCUs, 60)
	t.Run("from a new table", func(t *testing.T) {
		runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
			c.join(withLoadReports)
			region := c.table("a", 1, 1, most)[0]
			c.join(withLoadReports)
			c.start(migrate(region, 0, 0))
			request := clienttest.HashTable("b", 1, 1)
			most(request)
			if _, err := c.createTable(request); !errors.Is(err, metasrv.ErrTooFewDatanodes) {
				t.Errorf("a table that fits on no node: %v", err)
			}
		})
	})
	t.Run("from another move", func(t *testing.T) {
		runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
			c.join(withLoadReports)
			c.join(withLoadReports)
			regions := append(c.table("a", 1, 1, most), c.table("b", 1, 1, most)...)
			c.join(func(n *datanode) { withLoadReports(n); n.capacity.RcusPerSecond = 60 })
			c.join(func(n *datanode) { withLoadReports(n); n.capacity.RcusPerSecond = 119 }) // the first choice
			first, second := c.start(migrate(regions[0], 0, 0)), c.start(migrate(regions[1], 0, 0))
			if to := c.procedure(first).GetTargetNodeId(); to == c.procedure(second).GetTargetNodeId() {
				t.Errorf("both replicas move to node %d", to)
			}
		})
	})
}
