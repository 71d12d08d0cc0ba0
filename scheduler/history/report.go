package history

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Report is the load history and the forecast for a node, a region or a table.
type Report struct {
	// Since is the start of the history in Unix seconds, or 0 if there is no history.
	Since int64
	// Minutes and Hours hold per-minute and per-hour loads. They are set only for nodes and the
	// busiest regions.
	Minutes, Hours []Interval
	// Samples holds sampled 10-minute mean loads. It is set only for regions and tables.
	Samples []load.Sample
	// Known is true if Present and Forecasts are set.
	Known bool
	// Present is the mean load of about the last 40 minutes.
	Present load.Load
	// Forecasts holds one forecast for each of the next 24 hours.
	Forecasts []Forecast
}

// Forecast is the load predicted for the time Ahead from now.
type Forecast struct {
	Ahead time.Duration
	Load  load.Load
	// Tested is true if Error is valid. Error is the recent backtest error at this horizon,
	// relative to the mean load. For a table it is an upper bound.
	Tested bool
	Error  float64
	// Pattern is true if a daily pattern was found, which improves the forecast.
	Pattern bool
}

// Node returns the load history and forecast of the given datanode. The forecasts of all datanodes
// add up: the load that a new datanode has taken over counts for its peers at first.
func (s *Store) Node(id metasrv.NodeID, now time.Time) Report { return s.nodeReport(id, now, false) }

// SingleNode is like Node, but for the display of one datanode. Its forecast has a lower bound too,
// which would count moved load twice in a sum.
func (s *Store) SingleNode(id metasrv.NodeID, now time.Time) Report {
	return s.nodeReport(id, now, true)
}

func (s *Store) nodeReport(id metasrv.NodeID, now time.Time, withLowerBound bool) Report {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.nodes[id]
	if n == nil {
		return Report{}
	}
	latest, known := n.meanBetween((now.Unix()/minute-recentMinutes)*minute, now.Unix())
	if !known {
		latest = n.history.Current()
	}
	bounds := n.history.Bounds(s.lastWindowEnd, int(n.history.samples), latest)
	if !withLowerBound {
		bounds.Min = load.Load{}
	}
	r := buildReport([]load.History{n.history.History}, []uint8{n.history.samples}, []load.Bounds{bounds}, s.lastWindowEnd, now)
	// addMinute normally drops expired intervals, but it isn't called for a node that sends no
	// heartbeats. So drop them here too.
	n.minutes, n.hours = dropIntervalsBefore(n.minutes, now.Unix()-minuteRetention-minute), dropIntervalsBefore(n.hours, now.Unix()-hourRetention)
	r.Minutes, r.Hours, r.Samples, r.Since = slices.Clone(n.minutes), slices.Clone(n.hours), nil, n.since
	return r
}

// regionBounds returns the bounds for the forecasts of h, the history of the given region.
func (s *Store) regionBounds(id metasrv.RegionID, h *load.History, samples uint8, observed int64, now time.Time) load.Bounds {
	latest, known := s.LoadBefore(id, now)
	if !known {
		latest = h.Current()
	}
	return h.Bounds(observed, int(samples), latest)
}

// Region returns the load history and forecast of the given region.
func (s *Store) Region(id metasrv.RegionID, now time.Time) Report {
	t, histories, observed := s.cloneTable(id.Table())
	i, ok := t.index.Position(id.Number())
	if !ok {
		return Report{}
	}
	bounds := s.regionBounds(id, &histories[i], t.samples[i], observed, now)
	r := buildReport(histories[i:i+1], t.samples[i:i+1], []load.Bounds{bounds}, observed, now)
	r.Since = t.since
	s.mu.Lock()
	defer s.mu.Unlock()
	if b := s.busyRegions[id]; b != nil {
		r.Minutes = dropIntervalsBefore(cellsToIntervals(b.Minutes[:], b.LastMinute, minute), now.Unix()-minuteRetention-minute)
		r.Hours = dropIntervalsBefore(cellsToIntervals(b.Hours[:], b.LastMinute, hour), now.Unix()-hourRetention)
	}
	return r
}

// Table returns the load history and forecast of the given table, summed over its regions.
func (s *Store) Table(id metasrv.TableID, now time.Time) Report {
	t, histories, observed := s.cloneTable(id)
	bounds := make([]load.Bounds, len(histories))
	for i := range histories {
		bounds[i] = s.regionBounds(metasrv.NewRegionID(id, t.index.Number(i)), &histories[i], t.samples[i], observed, now)
	}
	r := buildReport(histories, t.samples, bounds, observed, now)
	r.Since = t.since
	return r
}

// cloneTable returns copies of the given table's entry and of its region histories, plus
// s.lastWindowEnd.
func (s *Store) cloneTable(id metasrv.TableID) (t tableHistory, histories []load.History, observed int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.tables[id]
	if known == nil {
		return tableHistory{}, nil, 0
	}
	t = *known
	t.samples = slices.Clone(known.samples)
	for _, h := range known.histories {
		histories = append(histories, *h)
	}
	return t, histories, s.lastWindowEnd
}

// buildReport sums histories into one Report. samples[i] is the sample count of histories[i].
// observed is the Unix time at which the last load window ended.
func buildReport(histories []load.History, samples []uint8, bounds []load.Bounds, observed int64, now time.Time) Report {
	r, maxSamples := Report{}, 0
	for i := range histories {
		if h := &histories[i]; h.HasObservations() {
			r.Known, maxSamples = true, max(maxSamples, int(samples[i]))
			addLoad(&r.Present, h.Current())
		}
	}
	if !r.Known {
		return r
	}
	r.Samples = make([]load.Sample, maxSamples)
	for i := range histories {
		// Align the samples at the newest end, because younger histories have fewer samples.
		own := histories[i].Samples(observed, int(samples[i]))
		for k, s := range own {
			sum := &r.Samples[maxSamples-len(own)+k]
			sum.Start = s.Start
			addLoad(&sum.Load, s.Load)
		}
	}
	for hours := range int64(24) {
		r.Forecasts = append(r.Forecasts, sumForecasts(histories, bounds, maxSamples, now.Unix(), (hours+1)*hour))
	}
	return r
}

// sumForecasts sums the forecasts of histories for now+ahead, in seconds. samples is the sample
// count of the oldest history.
func sumForecasts(histories []load.History, bounds []load.Bounds, samples int, now, ahead int64) Forecast {
	f, horizon := Forecast{Ahead: time.Duration(ahead) * time.Second}, load.HorizonOf(ahead)
	// Use the load-weighted mean of the regions' errors. It is an upper bound for the error of the
	// sum, because errors can cancel out.
	total, errors, daily := 0.0, 0.0, 0.0
	for i := range histories {
		h := &histories[i]
		if !h.HasObservations() {
			continue
		}
		addLoad(&f.Load, bounds[i].Clamp(h.Forecast(now, ahead)))
		usual := float64(h.Mean().Read + h.Mean().Write)
		relative, pattern := h.Error(horizon)
		total += usual
		errors += relative * usual
		if pattern {
			daily += usual
		}
	}
	if f.Tested = horizon.IsTested(samples); f.Tested && total > 0 {
		f.Error, f.Pattern = errors/total, daily > total/2
	}
	return f
}

func addLoad(sum *load.Load, l load.Load) {
	sum.Read += l.Read
	sum.Write += l.Write
}
