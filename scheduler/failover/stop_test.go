package failover

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// After an election of metasrv, a node can be connected before its replicas are known. Node 1 leads
// the region, and node 2 follows.
func TestStopWaitsForTheListsOfReplicas(t *testing.T) {
	for name, test := range map[string]struct{ stopping, unlisted metasrv.NodeID }{
		"of the successor":     {stopping: 1, unlisted: 2},
		"of the region leader": {stopping: 2, unlisted: 1},
		"of the stopping node": {stopping: 1, unlisted: 1},
	} {
		t.Run(name, func(t *testing.T) {
			start(t, 2, func(t *testing.T, c *cluster) {
				c.CreateTable("t", 1, 1, 2)
				c.f = New(termtest.Begin(t, c, 2), NewMetrics())
				for id, node := range c.nodes {
					node.OnReport = func(req *metasrvpb.HeartbeatRequest) {
						req.Stopping = id == test.stopping
						if id == test.unlisted {
							req.FullReport, req.RegionStats, req.Digest = false, nil, nil
						}
					}
					if err := node.ConnectTo(c.f.Tracker, c.f.Dispatcher); err != nil {
						t.Fatal(err)
					}
				}
				if _, err := c.f.relieveStoppingNodes(t.Context(), time.Now()); err != nil {
					t.Fatal(err)
				}
				if !c.nodes[test.stopping].SendHeartbeat().GetHandingOver() {
					t.Error("the node may stop, although writes depend on it")
				}
			})
		})
	}
}
