package observed

import (
	"fmt"
	"testing"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// BenchmarkViolations scans a million regions with two replicas on 1,000 nodes. Each region
// violates each of three rules, and one rule can't be followed. That is the most work.
func BenchmarkViolations(b *testing.B) {
	const nodes, all = 1000, 1_000_000
	rules := placement.Rules{
		{Name: "spread", Spread: "zone"},
		{Name: "leaders", Leaders: true, Require: map[string]string{"zone": "b"}},
		{Name: "impossible", Leaders: true, Require: map[string]string{"zone": "c"}},
	}
	for _, regions := range []int{10, 4000} {
		b.Run(fmt.Sprintf("tables of %d", regions), func(b *testing.B) {
			c := clustertest.New(b)
			loads := make([]scheduler.NodeLoad, nodes)
			for i := range metasrv.NodeID(nodes) {
				c.Register(i + 1)
				zone := []string{"a", "b"}[i/(nodes/2)]
				loads[i] = scheduler.NodeLoad{ID: i + 1, State: metasrvpb.NodeState_NODE_STATE_LIVE, Zone: zone, Info: &metasrvpb.NodeInfo{Labels: map[string]string{"zone": zone}}}
			}
			for i := range metasrv.NodeID(all / regions) {
				c.CreateTable(fmt.Sprint("t", i), regions, i%(nodes/2)+1, (i+7)%(nodes/2)+1)
			}
			index, err := NewCounter(c).Index(b.Context())
			if err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			for b.Loop() {
				found, err := index.Violations(b.Context(), loads, rules)
				if err != nil || found[0].Regions != all || found[1].Regions != all || found[2].Obstacle == "" {
					b.Fatalf("%+v, %v", found, err)
				}
			}
		})
	}
}
