package main

import (
	"context"
	"math"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// GetLoad returns a daily load for node 1 and the table cpu. Nothing is known of node 2 yet. Other
// subjects have a load without a pattern.
func (m *fakeMember) GetLoad(_ context.Context, r *metasrvpb.GetLoadRequest) (*metasrvpb.GetLoadResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	resp := &metasrvpb.GetLoadResponse{Header: m.staleHeader(r.Header)}
	if r.GetNodeId() == 2 || r.GetHeader().GetReadLevel() == metasrvpb.ReadLevel_READ_LEVEL_STALE {
		return resp, nil
	}
	if name := r.GetTableName(); name != nil {
		if _, err := findTable(name); err != nil {
			return nil, err
		}
	}
	pattern := r.GetRegionId() == 0
	at := func(start time.Duration) *metasrvpb.LoadRate {
		x := 100.0
		if pattern {
			x += 80 * math.Sin(2*math.Pi*start.Hours()/24)
		}
		return &metasrvpb.LoadRate{RcusPerSecond: 10 * x, WcusPerSecond: x}
	}
	const now = 20_455 * 24 * time.Hour // since 1970
	history := func(step time.Duration, steps int) (history []*metasrvpb.LoadInterval) {
		for i := range steps {
			start := now - time.Duration(steps-i)*step
			history = append(history, &metasrvpb.LoadInterval{StartMs: start.Milliseconds(), Mean: at(start)})
		}
		return history
	}
	if r.GetNodeId() != 0 {
		resp.Minutes, resp.Hours = history(time.Minute, 60), history(time.Hour, 168)
		resp.Minutes = append(resp.Minutes[:20], resp.Minutes[25:]...) // it was silent for five minutes
		for _, i := range append(resp.Minutes, resp.Hours...) {
			i.Peak = &metasrvpb.LoadRate{RcusPerSecond: 3 * i.Mean.RcusPerSecond, WcusPerSecond: 3 * i.Mean.WcusPerSecond}
		}
	} else {
		resp.Samples = history(130*time.Minute, 48)
	}
	if r.FromMs != nil {
		resp.Minutes, resp.Hours, resp.Samples = nil, nil, nil
		for _, i := range history(time.Hour, 3) {
			i.LengthMs, i.Peak = uint64(time.Hour.Milliseconds()), at(now)
			resp.Intervals = append(resp.Intervals, i)
		}
	}
	resp.Present = at(now)
	for i := range 24 {
		ahead := time.Duration(i+1) * time.Hour
		f := &metasrvpb.LoadForecast{AheadMs: uint64(ahead.Milliseconds()), Load: at(now + ahead), DailyPattern: pattern}
		if ahead < 12*time.Hour || pattern {
			f.Error = new(0.12)
		}
		resp.Forecasts = append(resp.Forecasts, f)
	}
	return resp, nil
}

// ListLoads returns a daily load for each region, in two pages.
func (m *fakeMember) ListLoads(_ context.Context, r *metasrvpb.ListLoadsRequest) (*metasrvpb.ListLoadsResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	resp := &metasrvpb.ListLoadsResponse{Header: m.staleHeader(r.Header)}
	regions := fakeRegions()
	if r.PageToken == "" {
		regions, resp.NextPageToken = regions[:1], "1"
	} else {
		regions = regions[1:]
	}
	for _, region := range regions {
		history := &metasrvpb.RegionLoads{RegionId: region.RegionId, StartMs: 1_800_000_000_000, StepMs: 3_600_000, LengthMs: 3_600_000}
		for hour := range 72 {
			history.WcusPerSecond = append(history.WcusPerSecond, float32(100+80*math.Sin(2*math.Pi*float64(hour)/24)))
			history.RcusPerSecond = append(history.RcusPerSecond, 0)
		}
		resp.Regions = append(resp.Regions, history)
	}
	return resp, nil
}
