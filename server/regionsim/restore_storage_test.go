package regionsim

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/config"
)

// A restore allows for the longest extended lease. A node that once had another disk must not make
// the replicas on its current disk wait for that lease.
func TestRestoreIsNotDelayedByEarlierDisks(t *testing.T) {
	for name, change := range map[string]func(*datanode){
		"emptied": func(n *datanode) { n.mount(newDisk("new")) },
		"not mounted for a while": func(n *datanode) {
			own := n.mount(newDisk("mount point"))
			time.Sleep(lease)
			n.mount(own)
		},
	} {
		for i, when := range []string{"after the backup", "before the backup"} {
			t.Run(name+" "+when, func(t *testing.T) {
				runScenario(t, 2, neverDown, func(t *testing.T, c *scenario) {
					time.Sleep(lease) // the state records the length of leases
					backup := c.backUp()
					change(c.nodes[0])
					time.Sleep(2 * lease)
					regions := c.table("t", 2, 2)
					if i == 1 {
						backup = c.backUp()
					}
					c.run(split(regions[0]))
					regions = c.awaitTidy(regions[0])
					c.restore(backup, time.Second)
					began := time.Now()
					c.awaitTableState(regions[0], tableAdopted)
					c.awaitLeases(regions...)
					if took := time.Since(began); took > 3*lease {
						t.Errorf("the regions have leaders after %s, want at most %s", took, 3*lease)
					}
				})
			})
		}
	}
}

// A region leader on an earlier disk may still hold an extended lease. Its region must wait, and
// accepting the loss must outlast that lease.
func TestRestoreWaitsForALeaderOnAnEarlierDisk(t *testing.T) {
	runScenario(t, 2, neverDown, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, backup := c.leaderOf(region), c.backUp()
		leader.mount(newDisk("new"))
		began := time.Now()
		c.restoreFrom(backup)
		if table := c.awaitTableState(region, tableWaits); !contains(table.GetWaitsFor(), "replicas that are missing on") {
			t.Errorf("the table is listed as %v", table)
		}
		c.confirm(true)
		if took := time.Since(began); took < config.MaxExtendedLease(lease) {
			t.Errorf("the loss was accepted after %s", took)
		}
		c.awaitLeases(region)
	})
}
