package tablelimit

import (
	"math"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestSharesAddUpToTheLimit(t *testing.T) {
	for name, test := range map[string]struct {
		reports []*metasrvpb.Demand
		want    []float64
	}{
		"idle":           {[]*metasrvpb.Demand{nil, nil}, []float64{500, 500}},
		"below":          {[]*metasrvpb.Demand{{ServedUnits: 200}, nil}, []float64{800, 200}},
		"refused":        {[]*metasrvpb.Demand{{ServedUnits: 5, RefusedUnits: 9000}, nil}, []float64{995, 5}},
		"debt":           {[]*metasrvpb.Demand{{DebtUnits: 9000}, nil}, []float64{995, 5}},
		"hot and cold":   {[]*metasrvpb.Demand{{RefusedUnits: 9000}, {ServedUnits: 100}}, []float64{890, 110}},
		"absurd numbers": {[]*metasrvpb.Demand{{ServedUnits: math.MaxUint64, RefusedUnits: math.MaxUint64}, {RefusedUnits: 600}}, []float64{500, 500}},
	} {
		b, now := budget{limit: 1000}, time.Now()
		for range 20 {
			for node, report := range test.reports {
				b.record(metasrv.NodeID(node), report, 1, now)
			}
		}
		for node, want := range test.want {
			if got := b.shareOf(metasrv.NodeID(node), len(test.want), now).UnitsPerSecond; math.Round(got) != want {
				t.Errorf("%s: node %d gets %f, want %f", name, node, got, want)
			}
		}
	}
}
