package observed

import (
	"fmt"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

// BenchmarkCountAll counts 100,000 regions with two replicas on 1,000 nodes. A new metasrv leader
// must count all regions before it can elect region leaders or create tables.
func BenchmarkCountAll(b *testing.B) {
	const nodes = 1000
	c := clustertest.New(b)
	for id := range metasrv.NodeID(nodes) {
		c.Register(id + 1)
	}
	for i := range metasrv.NodeID(10_000) {
		c.CreateTable(fmt.Sprint("t", i), 10, i%nodes+1, (i+7)%nodes+1)
	}
	view := c.View()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := CountAll(view); err != nil {
			b.Fatal(err)
		}
	}
}
