package zones

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/hosts"
)

const (
	// resumeBound is the longest stall of writes in the zones that work.
	resumeBound = 6 * time.Second
	// farResumeBound replaces it for zones that are farRoundTrip apart, where each round of an
	// election takes a second longer.
	farResumeBound, farRoundTrip = 10 * time.Second, 80 * time.Millisecond
	// A flapping zone is away for flapTime, and then back for flapTime.
	flapTime = 3 * time.Second
)

// cutter cuts a zone off from the other zones.
type cutter func(n *hosts.Network, zone, others hosts.Group)

func cutOutgoing(n *hosts.Network, zone, others hosts.Group) { n.CutOneWay(zone, others) }
func cutIncoming(n *hosts.Network, zone, others hosts.Group) { n.CutOneWay(others, zone) }

// Zone a is cut off, and then zone b flaps. Each has the metasrv leader and region leaders when its
// fault begins. The clients of all zones keep writing and reading.
func TestZoneIsCutOffAndFlaps(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name      string
		layout    layout
		cut, flap cutter
	}{
		{"plain", layout{}, (*hosts.Network).Cut, (*hosts.Network).Cut},
		{"TLS", layout{tls: true}, (*hosts.Network).Cut, (*hosts.Network).Cut},
		{"five members", layout{members: 5}, (*hosts.Network).Cut, (*hosts.Network).Cut},
		{"example database", layout{tsdb: true}, (*hosts.Network).Cut, (*hosts.Network).Cut},
		{"80 ms apart", layout{roundTrip: farRoundTrip}, (*hosts.Network).Cut, (*hosts.Network).Cut},
		{"one way", layout{}, cutOutgoing, cutIncoming},
	} {
		t.Run(test.name, func(t *testing.T) {
			test.layout.regions = 6
			test.layout.datanodes = 6
			c := start(t, test.layout)
			loads := []*load{c.writeRows(zoneNames...), c.writeMetadata(zoneNames...)}
			cutBound, flapBound := resumeBound, resumeBound
			if c.roundTrip == farRoundTrip {
				cutBound = farResumeBound
				flapBound = farResumeBound + flapTime // the first stall may last into the second outage
			}
			c.failZone("a", "is cut off", loads, cutBound, func() {
				test.cut(c.net, c.net.Zones("a"), c.others("a"))
				time.Sleep(cutBound + 2*time.Second)
				c.net.Heal()
			})
			c.awaitWrites("a")
			c.awaitInSync()
			c.failZone("b", "flaps", loads, flapBound, func() { c.flap("b", 3, test.flap) })
			c.awaitWrites("b")
			for _, l := range loads {
				l.checkHistory()
			}
		})
	}
}

// failZone moves leaders into a zone, calls fault, and checks the stalls in the other zones.
func (c *cluster) failZone(zone, what string, loads []*load, bound time.Duration, fault func()) {
	index := slices.Index(zoneNames, zone)
	c.moveLeadership(c.members[index])
	c.ensureRegionLeader(uint64(index + 1))
	working := slices.Delete(slices.Clone(zoneNames), index, index+1)
	for _, l := range loads {
		l.awaitFlowing(working...)
	}
	c.logf("zone %s %s", zone, what)
	began := time.Now()
	fault()
	for _, l := range loads {
		l.awaitFlowing(working...)
		c.checkBound(fmt.Sprintf("the longest stall of %s while zone %s %s", l.name, zone, what), l.stallsSince(began, working...).longest(), bound)
	}
}

func (c *cluster) flap(zone string, times int, cut cutter) {
	for range times {
		cut(c.net, c.net.Zones(zone), c.others(zone))
		time.Sleep(flapTime)
		c.net.Heal()
		time.Sleep(flapTime)
	}
}

// Three zones are 80 ms apart, and lose 1 % of their packets.
func TestDistanceAndLossDisturbNothing(t *testing.T) {
	c := start(t, layout{regions: 6, datanodes: 6, roundTrip: farRoundTrip})
	loads := []*load{c.writeRows(zoneNames...), c.writeMetadata(zoneNames...)}
	_, leader := c.awaitLeader(setupTimeout, c.members...)
	began := time.Now()
	for _, zone := range zoneNames {
		c.net.Lose(c.net.Zones(zone), c.others(zone), 0.01)
	}
	time.Sleep(*duration)

	c.checkStillLeads(leader, c.members...)
	for _, kind := range []string{"leader_elected", "failover", "node_suspect", "node_down", "node_cannot_serve", "problem_began"} {
		for _, event := range c.eventsSince(began, kind) {
			t.Errorf("%s: %s", time.UnixMilli(event.GetTimeMs()).Format("15:04:05.000"), event.GetMessage())
		}
	}
	for _, l := range loads {
		l.awaitFlowing(zoneNames...)
		c.logf("MEASURED the longest stall of %s: %s", l.name, l.stallsSince(began, zoneNames...).longest().Round(10*time.Millisecond))
		l.checkHistory()
	}
}
