package server

import (
	"fmt"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// BenchmarkCheckCatchUp checks a node with 100,000 replicas among a million regions. All have
// caught up, so the scan can't end early.
func BenchmarkCheckCatchUp(b *testing.B) {
	m := startFullWithNodes(b, 100_000, 2, 20, func(d *testDatanode) { d.storage, d.keepsLeases = fmt.Sprint("disk-", d.id), true })
	check := func() {
		resp, err := m.services.heartbeat.CheckCatchUp(b.Context(), &metasrvpb.CheckCatchUpRequest{NodeId: 1})
		if err != nil || resp.GetReason() != "" {
			b.Fatal(resp, err)
		}
	}
	check() // builds the index
	began := cpuTime(b)
	for b.Loop() {
		check()
	}
	b.ReportMetric(float64((cpuTime(b)-began).Milliseconds())/float64(b.N), "cpu-ms/op")
}
