package raftfsm

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// A disk is slow only while its member leads, as in TestLeadershipStaysIfLeadingMakesADiskSlow, but
// for longer than the cooldown. Capacity advice needs a term of 10 minutes. The
// handovers get rarer, so that there is such a term.
func TestSteeringComesToRest(t *testing.T) {
	suite.Simulation(t)
	for name, priority := range map[string]uint32{"each disk": 1, "the disk of the preferred member": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var disks delays
				c := newCluster(t, 3, disks.option)
				preferred, n := c.leader()
				n.SetLeaderPriority(priority)
				first, term, since, longest := c.term(), c.term(), time.Now(), time.Duration(0)
				for began := time.Now(); time.Since(began) < 30*time.Minute; c.writeFor(time.Second) {
					for i := range disks {
						disks.set(i, 0)
					}
					if at, _ := c.leader(); priority == 1 || at == preferred {
						disks.set(at, 2*minSlowWriteLatency)
					}
					if longest = max(longest, time.Since(since)); c.term() != term {
						term, since = c.term(), time.Now()
					}
				}
				if longest < 10*time.Minute {
					t.Errorf("%d leader changes in 30 minutes; the longest term lasted %s", term-first, longest.Round(time.Second))
				}
			})
		})
	}
}
