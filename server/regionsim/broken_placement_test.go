package regionsim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// These scenarios show that the checks of placement and of wrong reports work. Each one hides
// something from metasrv, which then chooses like a build that ignores it.
func TestPlacementChecksDetectFaults(t *testing.T) {
	suite.Simulation(t)
	notB := map[string]string{"zone": "b"}
	for _, test := range []struct {
		name, broken string
		seen         []string
		play         func(*scenario, *fault)
	}{
		{"forbid", "labels", []string{"a new table is on the forbidden node", "a new replica is on the forbidden node", "has not named a violation"}, func(c *scenario, f *fault) {
			f.putRule(&metasrvpb.PlacementRule{Name: "r", Forbid: notB})
			time.Sleep(time.Second)
			c.table("t", 2, 3)
			c.run(drain(1))
			time.Sleep(violationReportTimeout + defaults.downAfter)
		}},
		{"spread", "labels", []string{"a new table is not spread", "has not named a violation"}, func(c *scenario, f *fault) {
			f.putRule(&metasrvpb.PlacementRule{Name: "r", Spread: "zone"})
			time.Sleep(time.Second)
			c.table("t", 4, 2)
			time.Sleep(violationReportTimeout + defaults.downAfter)
		}},
		{"leaders", "labels", []string{"leads against a rule", "has not named a violation"}, func(c *scenario, f *fault) {
			f.putRule(&metasrvpb.PlacementRule{Name: "r", Leaders: true, Forbid: notB})
			c.table("t", 12, 4)
			c.bringDown(c.node(2))
			time.Sleep(violationReportTimeout + defaults.downAfter)
		}},
		{"reservations", "capacity", []string{"a new table overbooks", "a new replica overbooks", "is overbooked"}, func(c *scenario, _ *fault) {
			region := c.table("t", 1, 1, reserving(catalog.OptionRCUs, 110))[0]
			c.join(c.setZoneAndCapacity, func(n *datanode) { n.capacity.RcusPerSecond = 110 })
			c.table("u", 5, 1) // so the new node is not the emptiest one
			c.run(drain(c.leaderOf(region).id))
			time.Sleep(violationReportTimeout + defaults.downAfter)
		}},
		{"copies", "limits", []string{"copies run in the cluster", "copies run from and to node"}, func(c *scenario, _ *fault) {
			c.limitCopies()
			c.table("t", 8, 1)
			time.Sleep(simultaneousWindow)
			c.run(drain(1))
		}},
		{"reports", "", []string{"believes a wrong report", "metasrv has counted"}, func(c *scenario, _ *fault) {
			c.table("t", 4, 1)
			c.misreport(c.node(1), plausibleLoad, 10*time.Second)
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := &schedule{latency: time.Millisecond, timeouts: noRepairs, broken: test.broken, constraints: constraints{
				zones: []string{"a", "a", "a", "b"}, limits: &metasrvpb.SchedulerLimits{Copies: new(uint32(1)), CopiesPerNode: new(uint32(1))},
			}}
			problems := problemsOf(t, s, 4, func(_ *testing.T, c *scenario) {
				c.watchPlacement()
				time.Sleep(simultaneousWindow + time.Second)
				test.play(c, &fault{cluster: c.cluster})
				time.Sleep(time.Second)
			})
			for _, seen := range test.seen {
				if !slices.ContainsFunc(problems, func(p string) bool { return strings.Contains(p, seen) }) {
					t.Errorf("no problem has %q: %q", seen, problems)
				}
			}
		})
	}
}

// These scenarios show that the checks of placement accept what metasrv does right.
func TestPlacementChecksAccept(t *testing.T) {
	for name, play := range map[string]func(*scenario, *fault){
		// The replicas are planned in one round, and any command may be executed first.
		"a round uses up the last capacity": func(c *scenario, _ *fault) {
			c.table("t", 3, 1, reserving(catalog.OptionRCUs, 210))
			c.join(c.setZoneAndCapacity)
			time.Sleep(time.Second)
			c.run(setReplicas("t", 2))
		},
		// The member is cut off for too short a time to hand over, but during a search for
		// violations.
		"the metasrv leader hears no datanode": func(c *scenario, f *fault) {
			c.configure(beginMaintenance("the violation stays"))
			leader := c.leaderOf(c.table("t", 1, 3)[0])
			f.putRule(&metasrvpb.PlacementRule{Name: "r", Leaders: true, Forbid: map[string]string{"zone": leader.zone}})
			time.Sleep(time.Until(c.quorum.heardFrom().Add(time.Minute - 5*time.Second)))
			member, _ := c.leader()
			c.cutOffMember(member.record.GetGrpcAddr())
			time.Sleep(6 * time.Second)
			c.cutOffMember("")
			time.Sleep(time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := &schedule{latency: time.Millisecond, timeouts: noRepairs, constraints: constraints{zones: []string{"a", "b", "c"}}}
			for _, problem := range problemsOf(t, s, 3, func(_ *testing.T, c *scenario) {
				c.watchPlacement()
				time.Sleep(simultaneousWindow + time.Second)
				play(c, &fault{cluster: c.cluster})
				time.Sleep(time.Second)
			}) {
				t.Error(problem)
			}
		})
	}
}
