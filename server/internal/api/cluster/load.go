package cluster

import (
	"cmp"
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/seq"
)

func (s *Service) GetLoad(ctx context.Context, req *metasrvpb.GetLoadRequest) (*metasrvpb.GetLoadResponse, error) {
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	var (
		now    = time.Now()
		report func(*history.Store) history.Report
	)
	switch subject := req.GetSubject().(type) {
	case *metasrvpb.GetLoadRequest_NodeId:
		id := metasrv.NodeID(subject.NodeId)
		if _, err := heartbeat.Node(view, id); err != nil {
			return nil, err
		}
		report = func(s *history.Store) history.Report { return s.SingleNode(id, now) }
	case *metasrvpb.GetLoadRequest_RegionId:
		id := metasrv.RegionID(subject.RegionId)
		record, err := router.GetWithoutColumns(view, id.Table())
		if err != nil || router.FindRegion(record.Route, id) == nil {
			return nil, router.MissingRegion(view, id)
		}
		report = func(s *history.Store) history.Report { return s.Region(id, now) }
	case *metasrvpb.GetLoadRequest_TableName:
		record, err := router.Find(view, catalog.NameOf(subject.TableName))
		if err != nil {
			return nil, err
		}
		report = func(s *history.Store) history.Report { return s.Table(metasrv.TableID(record.Table.GetId()), now) }
	default:
		return nil, metasrv.InvalidArgument("subject", "is missing: name a node, a region or a table")
	}
	known := report(s.loads)
	resp := &metasrvpb.GetLoadResponse{Header: view.Header(), KnownSinceMs: known.Since * 1000}
	if req.FromMs != nil || req.UntilMs != nil || req.ResolutionMs != nil {
		if resp.Intervals, err = loadIntervalsForRequest(known, req, now); err != nil {
			return nil, err
		}
		known.Minutes, known.Hours, known.Samples = nil, nil, nil
	} else if req.GetRegionId() != 0 {
		known.Minutes, known.Hours = nil, nil // clients don't expect them for a region
	}
	copyLoadReport(resp, known)
	return resp, nil
}

// loadIntervalsForRequest returns the load history for the time range and resolution in req.
func loadIntervalsForRequest(report history.Report, req *metasrvpb.GetLoadRequest, now time.Time) ([]*metasrvpb.LoadInterval, error) {
	begin, end := req.GetFromMs(), now.UnixMilli()
	if req.UntilMs != nil {
		end = min(end, req.GetUntilMs())
	}
	if req.FromMs != nil && req.UntilMs != nil && req.GetFromMs() > req.GetUntilMs() {
		return nil, metasrv.InvalidArgument("until_ms", "is %d, before from_ms %d", req.GetUntilMs(), req.GetFromMs())
	}
	resolution := min(req.GetResolutionMs(), uint64(maxLoadResolution.Milliseconds()))
	var out []*metasrvpb.LoadInterval
	for _, s := range report.Spans(begin/1000, (end+999)/1000, int64(resolution/1000)) {
		i := &metasrvpb.LoadInterval{StartMs: s.Start * 1000, Mean: toLoadRate(s.Mean), LengthMs: uint64(s.Length) * 1000}
		if s.Peaked {
			i.Peak = toLoadRate(s.Peak)
		}
		out = append(out, i)
	}
	return out, nil
}

// maxLoadResolution caps the requested resolution. It exceeds the retention of the load history, so
// larger values are pointless.
const maxLoadResolution = 28 * 24 * time.Hour

func (s *Service) ListLoads(ctx context.Context, req *metasrvpb.ListLoadsRequest) (*metasrvpb.ListLoadsResponse, error) {
	after, err := respond.ParseIDPageToken(req)
	if err != nil {
		return nil, err
	}
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	page := s.budget.NewPage(ctx, req.GetLimit()).WithScanRelease(release)
	type table struct {
		id      metasrv.TableID
		regions []history.RegionSeries
	}
	tables := seq.FromPairs(s.loads.Series(metasrv.TableID(after), time.Now()),
		func(id metasrv.TableID, regions []history.RegionSeries) table { return table{id, regions} })
	resp := &metasrvpb.ListLoadsResponse{Header: view.Header()}
	resp.NextPageToken, err = respond.Paginate(page, resp, tables,
		func(t table) error {
			for _, r := range t.regions {
				if err := cmp.Or(page.CheckContext(), page.Add(toRegionLoads(r))); err != nil {
					return err
				}
			}
			return nil
		},
		func(t table) string { return respond.IDPageToken(uint64(t.id)) })
	return resp, err
}

func toRegionLoads(r history.RegionSeries) *metasrvpb.RegionLoads {
	out := &metasrvpb.RegionLoads{
		RegionId: uint64(r.Region), StartMs: r.Start * 1000,
		StepMs: uint64(r.Step) * 1000, LengthMs: uint64(r.Length) * 1000,
	}
	for _, l := range r.Means {
		out.RcusPerSecond = append(out.RcusPerSecond, l.Read)
		out.WcusPerSecond = append(out.WcusPerSecond, l.Write)
	}
	return out
}

// copyLoadReport copies the load history and forecasts from r into resp.
func copyLoadReport(resp *metasrvpb.GetLoadResponse, r history.Report) {
	resp.Minutes, resp.Hours = toIntervals(r.Minutes), toIntervals(r.Hours)
	for _, s := range r.Samples {
		resp.Samples = append(resp.Samples, &metasrvpb.LoadInterval{StartMs: s.Start * 1000, Mean: toLoadRate(s.Load)})
	}
	if r.Known {
		resp.Present = toLoadRate(r.Present)
	}
	for _, f := range r.Forecasts {
		forecast := &metasrvpb.LoadForecast{
			AheadMs: uint64(f.Ahead.Milliseconds()),
			Load:    toLoadRate(f.Load), DailyPattern: f.Pattern,
		}
		if f.Tested {
			forecast.Error = new(f.Error)
		}
		resp.Forecasts = append(resp.Forecasts, forecast)
	}
}

func toIntervals(intervals []history.Interval) []*metasrvpb.LoadInterval {
	var out []*metasrvpb.LoadInterval
	for _, i := range intervals {
		out = append(out, &metasrvpb.LoadInterval{StartMs: i.Start * 1000, Mean: toLoadRate(i.Mean), Peak: toLoadRate(i.Peak)})
	}
	return out
}

func toLoadRate(l load.Load) *metasrvpb.LoadRate {
	return &metasrvpb.LoadRate{RcusPerSecond: float64(l.Read), WcusPerSecond: float64(l.Write)}
}
