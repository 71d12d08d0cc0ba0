package zones

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/hosts"
)

// exitRefused is the exit code with which ok-to-stop says no.
const exitRefused = 3

// checkStopIsRefused cuts a host off, and checks that ok-to-stop refuses the stop of a peer from a
// second later.
func (c *cluster) checkStopIsRefused(cut *hosts.Host, kind, peer string) {
	c.await("the stop is allowed before the cut", setupTimeout, func(context.Context) error {
		if r := c.metactl(kind, "ok-to-stop", peer); r.exitCode != 0 {
			return fmt.Errorf("exit code %d: %s", r.exitCode, r.output)
		}
		return nil
	})
	c.logf("%s is cut off", cut.Name)
	began := time.Now()
	c.net.Cut(hosts.Group{cut}, c.net.All())
	time.Sleep(time.Second)
	for asked := since(began); asked < 5*time.Second; asked = since(began) {
		r := c.metactl(kind, "ok-to-stop", peer)
		if r.exitCode != exitRefused {
			c.t.Errorf("%s after the cut, ok-to-stop has the exit code %d: %s", asked, r.exitCode, r.output)
		}
		time.Sleep(500 * time.Millisecond)
	}
}

func TestCutMemberAllowsNoOtherStop(t *testing.T) {
	c := start(t, layout{})
	c.checkStopIsRefused(c.members[2].host, "member", "m2")
}

func TestCutDatanodeAllowsNoOtherStop(t *testing.T) {
	c := start(t, layout{regions: 3})
	c.checkStopIsRefused(c.nodes[2], "node", "2")
}

func TestCutMemberDoesNotSeemHeard(t *testing.T) {
	c := start(t, layout{})
	c.net.Cut(hosts.Group{c.members[2].host}, c.net.All())
	time.Sleep(time.Second)
	r := c.metactl("status", "--timeout", "1s")
	if !strings.Contains(r.output, "m3") || r.exitCode == 0 || strings.Contains(r.output, "other members hear") {
		t.Errorf("a second after the cut of m3, the status has the exit code %d:\n%s", r.exitCode, r.output)
	}
}

var advisesStart = regexp.MustCompile(`(?i)\b(re)?start (member|node|datanode)\b`)

func TestSilentZoneIsOneProblem(t *testing.T) {
	c := start(t, layout{regions: 3})
	c.logf("zone c is cut off")
	began := time.Now()
	c.net.Cut(c.net.Zones("c"), c.net.All())
	checkVerdict := func(context.Context) error {
		v, err := c.status()
		switch {
		case err != nil:
			return err
		case len(v.Problems) != 1 || !v.has("silent_zone", subject{"zone", "c"}):
			return fmt.Errorf("the problems are %q", v.Problems)
		case advisesStart.MatchString(v.Problems[0]):
			return fmt.Errorf("the problem advises to start a process: %s", v.Problems[0])
		}
		return nil
	}
	c.await("one problem names the zone", 30*time.Second, checkVerdict)
	c.logf("MEASURED the time until the status names the zone: %s", since(began))
	c.await("datanode 3 is down", setupTimeout, func(context.Context) error {
		if len(c.eventsSince(began, "node_down")) == 0 {
			return errors.New("there is no such event")
		}
		return nil
	})
	c.must(checkVerdict(t.Context()))
	c.net.Heal()
	c.awaitHealthy()
}
