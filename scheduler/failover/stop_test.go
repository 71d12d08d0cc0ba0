package failover

import (
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// After an election of metasrv, a node can be connected before its replicas are known. Node 1 leads
// the region, and the others follow.
func TestStopWaitsForTheListsOfReplicas(t *testing.T) {
	type nodes = []metasrv.NodeID
	for name, test := range map[string]struct {
		replicas, stopping nodes
		unlisted           metasrv.NodeID
	}{
		"of the successor":      {replicas: nodes{1, 2}, stopping: nodes{1}, unlisted: 2},
		"of the region leader":  {replicas: nodes{1, 2}, stopping: nodes{2}, unlisted: 1},
		"of the stopping node":  {replicas: nodes{1, 2}, stopping: nodes{1}, unlisted: 1},
		"of the only node left": {replicas: nodes{1, 2, 3}, stopping: nodes{1, 2}, unlisted: 3},
	} {
		t.Run(name, func(t *testing.T) {
			start(t, len(test.replicas), func(t *testing.T, c *cluster) {
				c.CreateTable("t", 1, test.replicas...)
				c.f = New(termtest.Begin(t, c, 2), NewMetrics())
				for id, node := range c.nodes {
					node.OnReport = func(req *metasrvpb.HeartbeatRequest) {
						req.Stopping = slices.Contains(test.stopping, id)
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
				for _, id := range test.stopping {
					if !c.nodes[id].SendHeartbeat().GetHandingOver() {
						t.Errorf("node %d may stop, although writes depend on it", id)
					}
				}
			})
		})
	}
}
