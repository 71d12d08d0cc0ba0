package capacity

import (
	"fmt"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// The survey reads the routes and the reports of 10,000 tables on 100 datanodes.
func BenchmarkSurveyOfAMillionRegions(b *testing.B) {
	const nodes, tablesPerNode, regions = 100, 100, 100
	c, o := clustertest.New(b), &clusterObservation{}
	c.SequentialNumbers = true
	for id := metasrv.NodeID(1); id <= nodes; id++ {
		c.Register(id)
		for i := range tablesPerNode {
			c.CreateTable(fmt.Sprintf("t%d_%d", id, i), regions, id)
		}
		o.Nodes = append(o.Nodes, Node{ID: id, Capacity: 1000})
	}
	l := New(termtest.Begin(b, c, 1), nil, nil)
	for _, n := range o.Nodes {
		c.Connect(n.ID, l.Tracker, l.Dispatcher).SendHeartbeat()
	}
	settings, err := decision.SettingsOf(c.View())
	if err != nil {
		b.Fatal(err)
	}
	settings.Rules = []*metasrvpb.PlacementRule{{Name: "hot", Forbid: labelsOf("tier=cold")}}
	if o.statuses, err = l.Tracker.Nodes(c.View(), time.Now()); err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		l.lastSurvey.Store(nil)
		if err := l.addSurvey(b.Context(), c.View(), settings, o, time.Now()); err != nil || o.survey.totals[1].replicas != tablesPerNode*regions {
			b.Fatal(o.survey.totals[1], err)
		}
	}
}
