package monitor

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// roundTripSeries returns the series of 1,000 datanodes, each of which pings the next two.
func roundTripSeries(zones uint64) map[string]float64 {
	var nodes []heartbeat.NodeStatus
	for id := range uint64(1000) {
		labels := map[string]string{"zone": fmt.Sprintf("%03d", id%zones)}
		nodes = append(nodes, heartbeat.NodeStatus{
			ID: metasrv.NodeID(id), Record: &storagepb.NodeRecord{Info: &metasrvpb.NodeInfo{Labels: labels}}, RoundTripUs: 1000 * (1 + id%zones),
			PeerRoundTrips: []*metasrvpb.PeerRoundTrip{{NodeId: id + 1, RoundTripUs: 30_000}, {NodeId: id + 2, RoundTripUs: 200}},
		})
	}
	series := map[string]float64{}
	roundTripsByZone(nodes).collect(func(_ *prometheus.Desc, value float64, labels ...string) { series[fmt.Sprint(labels)] = value })
	return series
}

func TestRoundTripMetricsAreByZone(t *testing.T) {
	want := map[string]float64{"[000]": 0.001, "[001]": 0.002, "[000 000]": 0.0002, "[000 001]": 0.03, "[001 000]": 0.03, "[001 001]": 0.0002}
	if got := roundTripSeries(2); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestRoundTripMetricsAreBoundedIfEachNodeHasAZone(t *testing.T) {
	if got := len(roundTripSeries(1000)); got > 3*maxMetricZones {
		t.Errorf("there are %d series", got)
	}
}
