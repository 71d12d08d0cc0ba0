package balance

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/devtools/seed/property"
)

// label gives labels to the nodes of a cluster, one text such as "zone=a rack=1" for each.
func label(c *Cluster, labels ...string) *Cluster {
	for i, text := range labels {
		c.Nodes[i].Labels = map[string]string{}
		for l := range strings.FieldsSeq(text) {
			name, value, _ := strings.Cut(l, "=")
			c.Nodes[i].Labels[name] = value
		}
	}
	return c
}

// applyRules applies rules to all regions of a cluster.
func applyRules(c *Cluster, rules ...Rule) *Cluster {
	var all []int
	for i := range rules {
		all = append(all, i)
	}
	c.Rules = rules
	for i := range c.Regions {
		c.Regions[i].Rules = all
	}
	return c
}

func problems(p *Planner) string {
	var lines []string
	for _, p := range p.Problems() {
		lines = append(lines, p.Policy+": "+p.Why)
	}
	return strings.Join(lines, "\n")
}

func TestRules(t *testing.T) {
	a := map[string]string{"zone": "a"}
	leadersInA := Rule{Name: "near", Leaders: true, Require: a}
	notOnH := Rule{Name: "not h", Forbid: map[string]string{"host": "h"}}
	spread := Rule{Name: "zones", Spread: "zone"}
	for _, test := range []struct {
		name    string
		cluster *Cluster
		want    string
		problem string
	}{
		{"a follower in the zone leads", applyRules(label(cluster(3, []int{1, 0}), "zone=a", "zone=b", "zone=c"), leadersInA), "lead 0: 1 → 0", ""},
		{"the leader moves into the zone", applyRules(label(cluster(3, []int{1, 2}), "zone=a", "zone=b", "zone=c"), leadersInA), "move 0: 1 → 0", ""},
		{"the leader is in the zone", applyRules(label(cluster(3, []int{0, 2}), "zone=a", "zone=b", "zone=c"), leadersInA), "", ""},
		{"no node is in the zone", applyRules(label(cluster(2, []int{0, 1}), "zone=b", "zone=c"), leadersInA), "",
			`rules: 1 region can't follow the rule "near": no live datanode has zone=a`},
		{"a replica leaves a host", applyRules(label(cluster(3, []int{1, 0}), "", "host=h", ""), notOnH), "move 0: 1 → 2", ""},
		{"a replica can't leave a host", applyRules(label(cluster(2, []int{0, 1}), "", "host=h"), notOnH), "",
			`rules: 1 region can't follow the rule "not h": 2 replicas need as many live datanodes with not host=h, but there are only 1`},
		{"replicas are spread", applyRules(label(cluster(3, []int{0, 1}), "zone=a", "zone=a", "zone=b"), spread), "move 0: 0 → 2", ""},
		{"replicas are spread as far as there are zones", applyRules(label(cluster(3, []int{0, 1, 2}), "zone=a", "zone=a", "zone=b"), spread), "",
			`rules: 1 region can't follow the rule "zones": too few values of the label zone (the live datanodes that it allows have 2)`},
		{"one zone", applyRules(label(cluster(2, []int{0, 1}), "zone=a", "zone=a"), spread), "",
			`rules: 1 region can't follow the rule "zones": too few values of the label zone (the live datanodes that it allows have 1)`},
		{"rules contradict each other", applyRules(label(cluster(2, []int{1}), "zone=a host=h", "zone=b"), leadersInA, notOnH), "",
			`rules: 1 region can't follow the rule "near": the datanodes that it allows lack capacity, have a replica already, or break another rule`},
	} {
		t.Run(test.name, func(t *testing.T) {
			var p Planner
			decisions := p.Decide(now, test.cluster)
			if got := texts(decisions); got != test.want || problems(&p) != test.problem {
				t.Errorf("got  %s; %s\nwant %s; %s", got, problems(&p), test.want, test.problem)
			}
			for _, d := range decisions {
				if d.Policy != PolicyRules || d.Why == "" {
					t.Errorf("policy %q, because %q", d.Policy, d.Why)
				}
			}
		})
	}
}

// Balancing the load must not put two replicas into one zone, rack or host that were apart.
func TestBalanceKeepsFailureDomains(t *testing.T) {
	crowded := func() *Cluster {
		return cluster(4, []int{0, 1}, []int{0, 1}, []int{0, 1}, []int{0, 1}, []int{0, 1}, []int{0, 1})
	}
	for name, labels := range map[string][]string{
		"zone": {"zone=a", "zone=b", "zone=b", "zone=b"},
		"rack": {"rack=a", "rack=b", "rack=b", "rack=b"},
		"host": {"host=a", "host=b", "host=b", "host=b"},
	} {
		free, _ := Plan(now, crowded())
		if !slices.ContainsFunc(free, func(d Decision) bool { return d.From == 0 }) {
			t.Errorf("without labels, nothing moves away from node 0: %s", texts(free))
		}
		kept, _ := Plan(now, label(crowded(), labels...))
		if len(kept) == 0 || slices.ContainsFunc(kept, func(d Decision) bool { return d.Op == Move && d.From == 0 }) {
			t.Errorf("with the label %s: %s", name, texts(kept))
		}
	}
}

func TestDisks(t *testing.T) {
	disks := func(c *Cluster, used ...float64) *Cluster {
		for i, u := range used {
			c.Nodes[i].DiskMB, c.Nodes[i].DiskUsedMB = 10_000, u
		}
		return c
	}
	pending := func(c *Cluster, d Decision) *Cluster { c.Pending = []Decision{d}; return c }
	for _, test := range []struct {
		name     string
		cluster  *Cluster
		want     string
		deferred bool
		problem  string
	}{
		{"space", disks(cluster(2, []int{0}, []int{0}), 2000, 7400), "move 0: 0 → 1", false, ""},
		{"no space for another replica", disks(cluster(2, []int{0}, []int{0}), 2000, 7600), "", false, ""},
		{"a copy takes the space", pending(disks(cluster(3, []int{0}, []int{0}, []int{2}), 2000, 7400, 9000), Decision{Op: Move, Region: 2, From: 2, To: 1}), "", false, ""},
		{"a full disk", disks(cluster(3, []int{0}, []int{1}, []int{2}), 9000, 1000, 2000), "move 0: 0 → 1", false, ""},
		{"more than two copies", disks(cluster(3, []int{0}, []int{0}, []int{0}, []int{1}, []int{2}), 10_700, 1000, 1000), "move 0: 0 → 1, move 1: 0 → 2", true, ""},
		{"all disks are full", disks(cluster(2, []int{0}, []int{1}), 9000, 8000), "", false,
			"relief: the disk of node 0 is 90 % full, above 85 %, and no replica can move to another node"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var p Planner
			decisions := p.Decide(now, test.cluster)
			deferred := p.interval == deferredPlanInterval
			if got := texts(decisions); got != test.want || deferred != test.deferred || problems(&p) != test.problem {
				t.Errorf("got  %s, held %t; %s\nwant %s, held %t; %s", got, deferred, problems(&p), test.want, test.deferred, test.problem)
			}
		})
	}
}

func TestRegionThatIsTooMuchForANode(t *testing.T) {
	c := cluster(3, []int{0}, []int{0}, []int{1})
	c.Regions[0].History = history(850, 850)
	c.Splits = true
	decisions, _ := Plan(now, c)
	if got := texts(decisions); got != "split 0: 0 → 0, move 1: 0 → 2" || decisions[0].Policy != PolicySplit {
		t.Errorf("%s", got)
	}
	want := "in the next 2 hours the region alone is expected at 1700 capacity units per second, which is 170 % of the largest node. " +
		"Moving it doesn't help: split it into 3 regions or more"
	if decisions[0].Why != want {
		t.Errorf("because %s", decisions[0].Why)
	}
	c.Pending = decisions[:1]
	if decisions, _ = Plan(now, c); texts(decisions) != "move 1: 0 → 2" {
		t.Errorf("while the advice stands: %s", texts(decisions))
	}
	c.Nodes[2].Capacity = 4000
	if decisions, _ = Plan(now, c); !strings.Contains(texts(decisions), "move 0: 0 → 2") {
		t.Errorf("with a larger node: %s", texts(decisions))
	}
}

// labelled returns a random cluster with labels, rules and disks.
func labelled(t *rapid.T) *Cluster {
	c := randomCluster(t)
	r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "labels"), 2))
	labels := func(maxMB int) map[string]string {
		all := map[string]string{}
		for _, name := range []string{"zone", "rack", "host"} {
			if r.IntN(3) < maxMB {
				all[name] = fmt.Sprint(r.IntN(4))
			}
		}
		return all
	}
	for i := range c.Nodes {
		n := &c.Nodes[i]
		n.Labels, n.DiskMB, n.DiskUsedMB = labels(2), 100_000, 95_000*r.Float64()
		if r.IntN(5) == 0 {
			n.DiskMB = 0
		}
		if r.IntN(10) == 0 {
			n.Capacity = 0
		}
	}
	for i := range 5 {
		rule := Rule{Name: fmt.Sprint(i), Leaders: r.IntN(3) == 0, Require: labels(r.IntN(2)), Forbid: labels(r.IntN(2))}
		if r.IntN(2) == 0 {
			rule.Spread = []string{"zone", "rack", "host"}[r.IntN(3)]
		}
		c.Rules = append(c.Rules, rule)
	}
	for i := range c.Regions {
		c.Regions[i].Rules = r.Perm(5)[:r.IntN(4)]
	}
	c.Splits = r.IntN(2) == 0
	return c
}

// satisfiesRule reports whether replicas strictly satisfy a rule.
func satisfiesRule(c *Cluster, rule *Rule, replicas []int) bool {
	if rule.Leaders {
		replicas = replicas[:1]
	}
	seen := map[string]bool{}
	for _, n := range replicas {
		labels := c.Nodes[n].Labels
		for name, value := range rule.Require {
			if labels[name] != value {
				return false
			}
		}
		for name, value := range rule.Forbid {
			if labels[name] == value {
				return false
			}
		}
		if rule.Spread != "" && seen[labels[rule.Spread]] {
			return false
		}
		seen[labels[rule.Spread]] = true
	}
	return true
}

// domainsOf returns the numbers of zones, racks and hosts of some nodes. A node without a rack or a
// host shares it with no other node.
func domainsOf(c *Cluster, replicas []int) (zones, racks, hosts int) {
	seen := [3]map[string]bool{{}, {}, {}}
	for _, n := range replicas {
		l, own := c.Nodes[n].Labels, fmt.Sprint("node ", n)
		rack, host := l["zone"]+"/"+cmp.Or(l["rack"], own), l["zone"]+"/"+l["rack"]+"/"+cmp.Or(l["host"], own)
		seen[0][l["zone"]], seen[1][rack], seen[2][host] = true, true, true
	}
	return len(seen[0]), len(seen[1]), len(seen[2])
}

// No plan may break a rule that held, fill a disk, or lower the number of failure domains because
// of load. Repeated plans must converge.
func TestPlansBreakNothing(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		c := labelled(t)
		for round := range 100 {
			decisions, _ := Plan(now, c)
			coming := make([]float64, len(c.Nodes))
			for _, d := range c.Pending {
				coming[d.To] += c.Regions[d.Region].MB
			}
			fixed := false
			for _, d := range decisions {
				r := &c.Regions[d.Region]
				after := d.applyTo(*r)
				// Label rules take precedence over spread rules.
				forbidden := slices.ContainsFunc(r.Rules, func(i int) bool {
					return !c.Rules[i].Leaders && !satisfiesRule(c, &Rule{Require: c.Rules[i].Require, Forbid: c.Rules[i].Forbid}, r.Replicas)
				})
				for _, i := range r.Rules {
					rule := c.Rules[i]
					if forbidden {
						rule.Spread = ""
					}
					if satisfiesRule(c, &rule, r.Replicas) && !satisfiesRule(c, &rule, after.Replicas) {
						t.Fatalf("%+v breaks the rule %+v: %v → %v", d, rule, r.Replicas, after.Replicas)
					}
				}
				zones, racks, hosts := domainsOf(c, r.Replicas)
				fewerZones, fewerRacks, fewerHosts := domainsOf(c, after.Replicas)
				if d.Policy != PolicyRules && cmp.Or(fewerZones-zones, fewerRacks-racks, fewerHosts-hosts) < 0 {
					t.Fatalf("%+v lowers the number of failure domains: %v → %v", d, r.Replicas, after.Replicas)
				}
				if n := c.Nodes[d.To]; d.Op == Move && n.DiskMB > 0 {
					if coming[d.To] += r.MB; n.DiskUsedMB+coming[d.To] > 0.85*n.DiskMB {
						t.Fatalf("%+v fills the disk of %+v", d, n)
					}
				}
				fixed = fixed || d.Policy == PolicyRules
			}
			for _, d := range append(c.Pending, decisions...) {
				if d.Op == Move {
					c.Nodes[d.From].DiskUsedMB -= c.Regions[d.Region].MB
					c.Nodes[d.To].DiskUsedMB += c.Regions[d.Region].MB
				}
				c.Regions[d.Region] = d.applyTo(c.Regions[d.Region])
			}
			c.Pending = nil
			if !fixed && round > 0 {
				return
			}
		}
		t.Fatal("after 100 rounds, replicas still move because of rules")
	})
}
