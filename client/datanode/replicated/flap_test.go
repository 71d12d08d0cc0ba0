package replicated

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

// zoneHosts has the member and the two datanodes of each zone. The frontend is in the first zone.
var zoneHosts = [][]string{
	{memberHost, "10.0.0.1", "10.0.0.4", frontendHost},
	{"10.0.0.101", "10.0.0.2", "10.0.0.5"},
	{"10.0.0.102", "10.0.0.3", "10.0.0.6"},
}

// zoneLayout describes a cluster in three zones.
type zoneLayout struct {
	// roundTrip is the delay between any two zones.
	roundTrip time.Duration
	// leaderZone is the zone that leads the region.
	leaderZone string
}

// simulateZones runs a test in the zones a, b and c. Zone c has the metasrv leader. The table "t"
// has one region.
func simulateZones(t *testing.T, layout zoneLayout, test func(t *testing.T, c *cluster)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, otherMembers: []string{zoneHosts[1][0] + ":1", zoneHosts[2][0] + ":1"}}
		c.run = inMemory(c)
		for zone := range zoneHosts {
			betweenZones(zone, func(from, to string) { c.net.Delay(from, to, layout.roundTrip/2) })
		}
		var configs []server.Config
		var founders []raftfsm.Server
		for i, hosts := range zoneHosts {
			cfg := membertest.Config(t, c.net.Host(hosts[0]), hosts[0])
			cfg.NodeID = fmt.Sprint("m", i)
			cfg.Logger = c.logger().With("member", cfg.NodeID)
			configs = append(configs, cfg)
			founders = append(founders, raftfsm.Server{ID: cfg.NodeID, RaftAddr: cfg.RaftAddr})
		}
		for _, cfg := range configs {
			cfg.InitialCluster = founders
			membertest.Open(t, cfg)
		}
		c.runWithNodes([]string{"a", "b", "c", "a", "b", "c"}, func(t *testing.T, c *cluster) {
			time.Sleep(10 * time.Second)
			c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("t", 1, 3)))
			c.count(1, nil)
			leader, followers := c.rolesOfFirstRegion()
			for _, n := range append(followers, leader) {
				if n.zone == layout.leaderZone {
					c.moveLeaderTo(n)
				}
			}
			testwait.Poller{Timeout: time.Minute, Interval: time.Second}.Until(t, "the chosen member leads", func() bool {
				_, err := c.Metasrv().Maintenance().TransferLeadership(t.Context(), &metasrvpb.TransferLeadershipRequest{Id: configs[2].NodeID})
				return err == nil
			})
			time.Sleep(5 * time.Second)
			test(t, c)
		})
	})
}

// betweenZones calls change for both directions of each link from one zone to the others.
func betweenZones(zone int, change func(from, to string)) {
	for _, outside := range slices.Concat(slices.Delete(slices.Clone(zoneHosts), zone, zone+1)...) {
		for _, inside := range zoneHosts[zone] {
			change(inside, outside)
			change(outside, inside)
		}
	}
}

// flapLastZone cuts the last zone off silently, several times. Each period begins with the cut.
func (c *cluster) flapLastZone(away, period time.Duration, times int) {
	for range times {
		betweenZones(2, c.net.Hold)
		time.Sleep(away)
		betweenZones(2, c.net.Release)
		time.Sleep(period - away)
	}
}

func (c *cluster) flapNotices() []string {
	health, err := c.Metasrv().Cluster().GetHealth(c.t.Context(), &metasrvpb.GetHealthRequest{})
	c.must(err)
	return slices.DeleteFunc(health.GetNotices(), func(text string) bool { return !strings.Contains(text, " flapping") })
}

// forEachLayout runs a test for near and far zones, with the region leader inside and outside the
// last zone.
func forEachLayout(t *testing.T, test func(t *testing.T, c *cluster, maxStall time.Duration)) {
	t.Parallel()
	for _, distance := range []struct{ roundTrip, maxStall time.Duration }{
		{2 * time.Millisecond, 6 * time.Second},
		{80 * time.Millisecond, 10 * time.Second}, // each round of an election takes a second longer
	} {
		for _, leaderZone := range []string{"a", "c"} {
			t.Run(fmt.Sprintf("%s apart, led from %s", distance.roundTrip, leaderZone), func(t *testing.T) {
				simulateZones(t, zoneLayout{distance.roundTrip, leaderZone}, func(t *testing.T, c *cluster) { test(t, c, distance.maxStall) })
			})
		}
	}
}

func TestWritesResumeWithoutTheZoneOfTheMetasrvLeader(t *testing.T) {
	suite.Simulation(t)
	forEachLayout(t, func(t *testing.T, c *cluster, maxStall time.Duration) {
		slowest := c.underLoad(200*time.Millisecond, func() { c.flapLastZone(12*time.Second, 12*time.Second, 1) })
		t.Log("the slowest write took", slowest)
		if slowest > maxStall {
			t.Errorf("a write took %s", slowest)
		}
	})
}

func TestWritesStopWaitingForAFlappingZone(t *testing.T) {
	suite.Simulation(t)
	forEachLayout(t, func(t *testing.T, c *cluster, maxStall time.Duration) {
		first := c.underLoad(200*time.Millisecond, func() { c.flapLastZone(3*time.Second, 6*time.Second, 5) })
		if first > maxStall {
			t.Errorf("a write took %s during the first outages", first)
		}
		later := c.underLoad(200*time.Millisecond, func() { c.flapLastZone(3*time.Second, 6*time.Second, 2) })
		if later > 500*time.Millisecond {
			t.Errorf("a write took %s during the probation", later)
		}
		if notices := c.flapNotices(); len(notices) != 1 || !strings.HasPrefix(notices[0], `zone "c" `) {
			t.Errorf("the notices are %q", notices)
		}
	})
}
