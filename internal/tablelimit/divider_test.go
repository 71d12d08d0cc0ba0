package tablelimit

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestRefusalsOfFrontendsCountButTakeNoShare(t *testing.T) {
	const table, datanode, frontend = 1024, 1, 101
	d, now := NewDivider(func(metasrv.NodeID) bool { return false }), time.Now()
	d.loaded = true
	d.define(table, definition{limits: catalog.Throughput{WCUs: 100}, nodes: []metasrv.NodeID{datanode}})
	refusals := &metasrvpb.TableDemand{TableId: table, Writes: &metasrvpb.Demand{RefusedRequests: 9, RefusedUnits: 1800}}
	d.Exchange(frontend, &metasrvpb.DemandReport{IntervalMs: 2000, Tables: []*metasrvpb.TableDemand{refusals}}, time.Second, now)
	if got := d.Table(table, now).Writes; got.Stats.Refused != 900 || got.RefusedRequests != 9 {
		t.Errorf("the usage is %+v", got)
	}
	if got := d.Exchange(datanode, &metasrvpb.DemandReport{}, time.Second, now); got.Tables[0].Writes.UnitsPerSecond != 100 {
		t.Errorf("the datanode gets %v", got)
	}
	if got := d.Table(table, now.Add(time.Minute)).Writes; got.Stats.Refused != 0 {
		t.Errorf("a minute later, the usage is %+v", got)
	}
}
