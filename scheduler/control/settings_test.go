package control_test

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// Rule 5: the settings in force follow the state. When the lease becomes shorter, every metasrv
// leader must still wait for the longer leases that nodes have.
func TestSettingsFollowTheState(t *testing.T) {
	first := seed.ForSingleRun(t)
	for schedule := range uint64(8) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(first, schedule))
			c := clustertest.New(t)
			term := termtest.Begin(t, c, 1)
			end := termtest.Run(term)
			defer func() { end() }()
			node := c.Connect(1, term.Tracker, term.Dispatcher)
			var leased time.Time // the end of the node's last lease
			for number := uint64(2); number < 50; {
				switch random.IntN(5) {
				case 0:
					lease := time.Duration(2+random.IntN(30)) * time.Second
					c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, &storagepb.ConfigureCluster{
						Change: &storagepb.ConfigureCluster_LeaseMs{LeaseMs: control.InMilliseconds(lease)},
					})
					time.Sleep(time.Second)
					if set, granted := term.Settings().Lease, term.Tracker.Config().Lease; set != lease || granted != lease {
						t.Errorf("schedule %d: the lease is set to %s and granted for %s, want %s", schedule, set, granted, lease)
					}
				case 1:
					end()
					c.SetTerm(number)
					term = termtest.Begin(t, c, number)
					end = termtest.Run(term)
					if early := leased.Sub(term.Tracker.LeaseEnd(1)); early > 0 {
						t.Errorf("schedule %d: term %d waits too short for a lease, by %s", schedule, number, early)
					}
					if err := node.ConnectTo(term.Tracker, term.Dispatcher); err != nil {
						t.Fatal(err)
					}
				default:
					if ms := node.SendHeartbeat().GetLeaseMs(); ms > 0 {
						leased = time.Now().Add(time.Duration(ms) * time.Millisecond)
					}
				}
				number++
				time.Sleep(time.Duration(random.IntN(3000)) * time.Millisecond)
			}
			time.Sleep(time.Minute)
			if set, err := config.Of(c.View()); err != nil || set.LongestLeaseMs != 0 {
				t.Errorf("schedule %d: the state still names a lease of %d ms, %v", schedule, set.GetLongestLeaseMs(), err)
			}
		})
	}
}
