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
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

// zoneHosts has the member and the datanode of each zone. The frontend is in the first zone.
var zoneHosts = [][]string{{memberHost, "10.0.0.1", frontendHost}, {"10.0.0.101", "10.0.0.2"}, {"10.0.0.102", "10.0.0.3"}}

// simulateZones runs a test with a member and a datanode in each of three zones. The last zone
// has the metasrv leader, and the leader of the only region of the table "t".
func simulateZones(t *testing.T, test func(t *testing.T, c *cluster)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, otherMembers: []string{zoneHosts[1][0] + ":1", zoneHosts[2][0] + ":1"}}
		c.run = inMemory(c)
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
		c.runWithNodes(func(t *testing.T, c *cluster) {
			time.Sleep(10 * time.Second)
			c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("t", 1, 3)))
			c.count(1, nil)
			c.moveLeaderTo(c.node(3))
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

// maxZoneStall is how long writes may wait after a zone was cut off.
const maxZoneStall = 6 * time.Second

func TestWritesResumeWithoutTheZoneOfTheLeaders(t *testing.T) {
	simulateZones(t, func(t *testing.T, c *cluster) {
		slowest := c.underLoad(200*time.Millisecond, func() { c.flapLastZone(8*time.Second, 8*time.Second, 1) })
		t.Log("the slowest write took", slowest)
		if slowest > maxZoneStall {
			t.Errorf("a write took %s", slowest)
		}
	})
}

func TestWritesStopWaitingForAFlappingZone(t *testing.T) {
	simulateZones(t, func(t *testing.T, c *cluster) {
		first := c.underLoad(200*time.Millisecond, func() { c.flapLastZone(3*time.Second, 6*time.Second, 5) })
		if first > maxZoneStall {
			t.Errorf("a write took %s during the first outages", first)
		}
		later := c.underLoad(200*time.Millisecond, func() { c.flapLastZone(3*time.Second, 6*time.Second, 2) })
		if later > 500*time.Millisecond {
			t.Errorf("a write took %s during the probation", later)
		}
		if notices := c.flapNotices(); len(notices) != 1 || !strings.HasPrefix(notices[0], "datanode 3 ") {
			t.Errorf("the notices are %q", notices)
		}
	})
}
