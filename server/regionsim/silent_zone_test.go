package regionsim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestSilentZoneIsOneProblem(t *testing.T) {
	for name, test := range map[string]struct {
		zones    []string
		replicas uint32
		prepare  func(*scenario)
		// stagger is how much earlier than the rest of its zone datanode 1 is cut off.
		stagger time.Duration
		want    []string
		others  int
	}{
		"three zones": {
			zones: []string{"c", "c", "a", "a", "b", "b"}, replicas: 3, stagger: 900 * time.Millisecond,
			want: []string{"6 regions are short", "The other zones serve all regions", "metactl node drain"},
		},
		"one replica": {
			zones: []string{"c", "c", "a", "a", "b", "b"}, replicas: 1, stagger: 900 * time.Millisecond,
			want: []string{"2 regions can't be written (table t)", "metactl region recover --node"},
		},
		"a zone that halts failover": {
			zones: []string{"c", "c", "c", "a"}, replicas: 3,
			want: []string{"can't be written", "3 of 4 datanodes are silent", "metactl config set zone-failover on"},
		},
		"a halt after the first failover": {
			zones: []string{"c", "c", "c", "a"}, replicas: 3, stagger: 2200 * time.Millisecond,
			want: []string{"2 of 3 datanodes are silent", "not counting 1 silent datanode without a region that could fail over"},
		},
		"maintenance": {
			zones: []string{"c", "c", "a", "a", "b", "b"}, replicas: 3, others: 1, stagger: 900 * time.Millisecond,
			prepare: func(c *scenario) {
				mode := &metasrvpb.MaintenanceMode{Reason: "a test"}
				c.configure(&metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_BeginMaintenance{BeginMaintenance: mode}})
			},
			want: []string{"can't be written", "while failover is paused"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
				for _, zone := range test.zones {
					c.join(func(n *datanode) { n.zone = zone })
				}
				c.table("t", 6, test.replicas)
				if test.prepare != nil {
					test.prepare(c)
				}
				c.node(1).cutOff(true)
				time.Sleep(test.stagger)
				for _, n := range c.nodes[1:slices.Index(test.zones, "a")] {
					n.cutOff(true)
				}
				for range 60 {
					time.Sleep(250 * time.Millisecond)
					if c.statusSays("Start ") {
						t.Fatalf("the problems are %q", c.healthStatus().Problems)
					}
				}
				v := c.healthStatus()
				if len(v.Problems) != 1+test.others || !contains(v.Problems[0], append(test.want, `zone "c" is silent`, "from datanodes 1")...) {
					t.Errorf("the problems are %q", v.Problems)
				}
				if !slices.ContainsFunc(v.Causes, func(p health.Problem) bool { return p.Kind() == "zone_down" }) || len(v.Details) < 2 {
					t.Errorf("programs get the causes %v and the details %v", v.Causes, v.Details)
				}
				_, page := c.get("/ui/")
				shown, _, _ := strings.Cut(string(page), `id="totals"`)
				findings := strings.Count(shown, "state cause") + strings.Count(shown, "state problem") + strings.Count(shown, "state outage")
				if !contains(shown, "is silent") || findings != 1+test.others {
					t.Errorf("the overview begins with %s", shown)
				}
			})
		})
	}
}
