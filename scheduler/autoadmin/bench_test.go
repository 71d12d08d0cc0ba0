package autoadmin

import (
	"fmt"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/scheduler/usage"
)

// A plan for 1,000 datanodes and 1,000,000 regions with one replica each. The regions have neither
// loads nor reports. BenchmarkPlan in package balance has loads.
func BenchmarkPlanForAMillionRegions(b *testing.B) {
	const nodes, regions = 1000, 1000
	c := clustertest.New(b)
	c.SequentialNumbers = true
	term := termtest.Begin(b, c, 1)
	for id := metasrv.NodeID(1); id <= nodes; id++ {
		c.Register(id)
		c.CreateTable(fmt.Sprint("t", id), regions, id)
	}
	l := New(term, moves.New(term), history.New(term, history.NewStore()), NewMetrics())
	m, err := l.readState(time.Now())
	if err != nil {
		b.Fatal(err)
	}
	for id := uint64(1); id <= nodes; id++ {
		m.nodes = append(m.nodes, balance.Node{ID: id, Live: true, Capacity: 1000, Utilisation: 0.5})
		l.availability[metasrv.NodeID(id)] = &nodeAvailability{}
	}
	m.Capacities = usage.Capacities{WriteWeight: 1}
	b.ReportAllocs()
	for b.Loop() {
		l.planner = balance.Planner{}
		if _, err := l.loadRegionsAndPlan(b.Context(), m, scopeAll, &roundStatus{}); err != nil {
			b.Fatal(err)
		}
	}
}
