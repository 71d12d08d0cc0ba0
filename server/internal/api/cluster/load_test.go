package cluster

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Unknown errors are absent, because 0 would be a perfect forecast.
func TestShowLoad(t *testing.T) {
	resp := &metasrvpb.GetLoadResponse{}
	copyLoadReport(resp, history.Report{
		Minutes: []history.Interval{{Start: 60, Mean: load.Load{Read: 1, Write: 2}, Peak: load.Load{Read: 3}}},
		Samples: []load.Sample{{Start: 600, Load: load.Load{Write: 4}}},
		Known:   true, Present: load.Load{Read: 5},
		Forecasts: []history.Forecast{{Ahead: time.Hour, Tested: true}, {Ahead: 2 * time.Hour, Load: load.Load{Read: 6}}},
	})
	minute, sample := resp.Minutes[0], resp.Samples[0]
	if minute.StartMs != 60_000 || minute.Mean.RcusPerSecond != 1 || minute.Mean.WcusPerSecond != 2 || minute.Peak.RcusPerSecond != 3 {
		t.Errorf("the minute is %v", minute)
	}
	if sample.StartMs != 600_000 || sample.Mean.WcusPerSecond != 4 || sample.Peak != nil || resp.Present.RcusPerSecond != 5 {
		t.Errorf("the sample is %v, and the current load %v", sample, resp.Present)
	}
	if f := resp.Forecasts; f[0].Error == nil || f[0].AheadMs != 3_600_000 || f[1].Error != nil || f[1].Load.RcusPerSecond != 6 {
		t.Errorf("the forecasts are %v", f)
	}
}

// A caller gets the fields that it knows, unless it asks for a part of the load history.
func TestShowSpans(t *testing.T) {
	known := history.Report{Minutes: []history.Interval{{Start: 60, Mean: load.Load{Read: 1}}, {Start: 120, Mean: load.Load{Read: 3}}}}
	for _, test := range []struct {
		req    *metasrvpb.GetLoadRequest
		out    int
		length uint64
	}{
		{&metasrvpb.GetLoadRequest{ResolutionMs: proto.Uint64(0)}, 2, 60_000},
		{&metasrvpb.GetLoadRequest{ResolutionMs: proto.Uint64(600_000)}, 1, 600_000},
		{&metasrvpb.GetLoadRequest{ResolutionMs: proto.Uint64(1<<64 - 1)}, 1, uint64(maxLoadResolution.Milliseconds())},
		{&metasrvpb.GetLoadRequest{FromMs: proto.Int64(120_000)}, 1, 60_000},
		{&metasrvpb.GetLoadRequest{FromMs: proto.Int64(-1 << 63), UntilMs: proto.Int64(60_001)}, 1, 60_000},
		{&metasrvpb.GetLoadRequest{UntilMs: proto.Int64(1<<63 - 1)}, 2, 60_000},
	} {
		out, err := loadIntervalsForRequest(known, test.req, time.Now())
		if err != nil || len(out) != test.out || out[0].LengthMs != test.length {
			t.Errorf("%v: %v, %v", test.req, out, err)
		}
	}
}
