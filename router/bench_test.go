package router_test

import (
	"fmt"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/router"
)

// BenchmarkReplicasToDrop compares one report of a node that has 10,000 replicas of tables with 4
// regions. Every node sends such a report each second.
func BenchmarkReplicasToDrop(b *testing.B) {
	c := clusterFor(b)
	var report []heartbeat.RegionReport
	for i := range 5000 {
		cmd := c.plan(fmt.Sprintf("t%d", i), 4, 1, 2, 3, 4)
		cmd.Commit = true
		for _, region := range c.must(createTable, cmd).Route.Regions {
			for _, replica := range region.Replicas {
				if replica.NodeId == 1 {
					report = append(report, heartbeat.RegionReport{
						Region: metasrv.RegionID(region.RegionId), Replica: metasrv.ReplicaID(replica.ReplicaId),
					})
				}
			}
		}
	}
	b.ReportMetric(float64(len(report)), "replicas")
	b.ReportAllocs()
	for b.Loop() {
		if drop, confirmed, err := router.ReplicasToDrop(c.View(), 1, report); err != nil || len(drop)+len(confirmed) > 0 {
			b.Fatal(drop, confirmed, err)
		}
	}
}

// BenchmarkStoredRoute runs each function that reads a stored route without decoding it.
func BenchmarkStoredRoute(b *testing.B) {
	for _, regions := range []int{1, 100} {
		c := clusterFor(b)
		id := metasrv.TableID(c.public("t", regions, 1, 2, 3).Table.Id)
		view, report := c.View(), c.exactReport(1)
		route, reporter := router.Stored(view, id), heartbeat.Reporter{Node: 1, KeepsLeases: true}
		for _, read := range []struct {
			name string
			run  func()
		}{
			{"Agree", func() { _, _ = router.CompareReport(view, reporter, id, report, nil) }},
			{"Layouts", func() { _ = route.Layouts(func(router.Layout) {}) }},
			{"Names", func() { route.HasReplicaOn(4) }},
			{"PlacementsOf", func() { _ = router.PlacementsOf(view, id, func(heartbeat.Placement) {}) }},
			{"Regions", func() { route.Regions() }},
			{"ReplicasIn", func() { _ = router.ReplicasIn(route.Value, func(uint64, bool) {}) }},
			{"ReplicasToDrop", func() { _, _, _ = router.ReplicasToDrop(view, 1, report) }},
		} {
			b.Run(fmt.Sprintf("%s/%d", read.name, regions), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					read.run()
				}
			})
		}
	}
}
