package hot

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/load"
)

// A region serves 300 RCU/s, while its leadership goes from the first datanode to the second.
func TestReadsStaySteadyWhenTheLeaderChanges(t *testing.T) {
	const absent, period = -1, 2 * time.Second
	for name, reads := range map[string][2][3]float64{
		"failover":                  {{300, 0, 0}, {absent, 300, 0}},
		"transfer":                  {{300, 0, 0}, {0, 300, 0}},
		"transfer to a new replica": {{300, absent, 0}, {0, 300, 0}},
		"follower reads":            {{150, absent, 150}, {100, 100, 100}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, store := clustertest.New(t), history.NewStore()
			term := termtest.Begin(t, c, 1)
			go history.New(term, store).Run(t.Context())
			var nodes []*clustertest.Datanode
			for id := range metasrv.NodeID(3) {
				nodes = append(nodes, c.Connect(id+1, term.Tracker, term.Dispatcher))
			}
			c.CreateTable("t", 1, 1, 2, 3)
			pass := func(d time.Duration, leader int) {
				for range d / period {
					time.Sleep(period)
					for i, n := range nodes {
						n.OnReport = func(req *metasrvpb.HeartbeatRequest) {
							reportReads(req, reads[leader][i]*period.Seconds(), i == leader)
						}
						n.SendHeartbeat()
					}
				}
			}
			pass(15*time.Minute, 0)
			for _, wait := range []time.Duration{10 * time.Second, time.Minute} {
				pass(wait, 1)
				s := Source{View: c.View(), Tracker: term.Tracker, Now: time.Now(), History: store, Value: func(l load.Load) float32 { return l.Read }}
				r, err := s.OfCluster(1, func() {})
				if err != nil || len(r.Tables) != 1 || len(r.Regions) != 1 {
					t.Fatalf("%s: the ranking is %v, %v", name, r, err)
				}
				for _, got := range []float32{r.Tables[0].Read, r.Regions[0].Read} {
					if math.Abs(float64(got)-300) > 15 {
						t.Errorf("%s, after another %s: %.0f RCU/s, want 300", name, wait, got)
					}
				}
			}
		})
	}
}

// reportReads changes the report of a node's only replica. Negative units remove the replica.
func reportReads(req *metasrvpb.HeartbeatRequest, units float64, leads bool) {
	req.Digest, req.NodeStat = nil, &metasrvpb.NodeStat{Rcus: uint64(max(0, units))}
	stat := req.RegionStats[0]
	stat.Rcus, stat.Role = req.NodeStat.Rcus, metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
	if leads {
		stat.Role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
	}
	if units < 0 {
		req.RegionStats = nil
	}
}
