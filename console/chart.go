package console

import (
	"encoding/json"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// loadCharts is a panel with the load history and the forecast of a datanode or a region.
type loadCharts struct {
	*panel[*metasrvpb.GetLoadResponse]
	// Node is the datanode, whose current load is shown until it has a history.
	Node      node
	from, now time.Time
	byMinute  bool
}

func fetchCharts(p *page, request *metasrvpb.GetLoadRequest) loadCharts {
	// The time is rounded, so that viewers share the request.
	from := p.Now.Truncate(time.Minute).Add(-time.Duration(p.hours()) * time.Hour)
	request.FromMs = new(from.UnixMilli())
	if p.hours() > 1 {
		request.ResolutionMs = new(uint64(time.Hour.Milliseconds()))
	}
	return loadCharts{panel: fetch(p, p.cluster.GetLoad, request), from: from, now: p.Now, byMinute: p.hours() == 1}
}

// chart is the input of uPlot. Times are Unix seconds, and nil is an unknown load.
type chart struct {
	Range    [2]int64   `json:"range"`
	Times    []int64    `json:"times"`
	Reads    []*float32 `json:"reads"`
	Writes   []*float32 `json:"writes"`
	Forecast bool       `json:"forecast"`
}

func (c *chart) add(unixMs int64, rate *metasrvpb.LoadRate) {
	var reads, writes *float32
	if rate != nil {
		reads, writes = new(float32(rate.GetRcusPerSecond())), new(float32(rate.GetWcusPerSecond()))
	}
	c.Times, c.Reads, c.Writes = append(c.Times, unixMs/1000), append(c.Reads, reads), append(c.Writes, writes)
}

// encode returns the chart as JSON, or "" if it has no points.
func (c *chart) encode() string {
	if len(c.Times) == 0 {
		return ""
	}
	text, _ := json.Marshal(c) // an infinite load leaves the chart out
	return string(text)
}

// History returns the chart of the past, with gaps for unknown times.
func (l loadCharts) History() string {
	c := chart{Range: [2]int64{l.from.Unix(), l.now.Unix()}}
	var end int64
	for _, i := range l.Data.GetIntervals() {
		// The mean of an hour pads the time before the first minute, which may be unknown.
		if l.byMinute && (i.GetPeak() != nil && i.GetLengthMs() > 60_000 || i.GetStartMs() < l.Data.GetKnownSinceMs()-60_000) {
			continue
		}
		if end != 0 && i.GetStartMs() > end {
			c.add(end, nil)
		}
		c.add(i.GetStartMs(), i.GetMean())
		end = i.GetStartMs() + int64(i.GetLengthMs())
	}
	if len(c.Times) == 0 && l.Node.IsLive() {
		c.add(l.now.UnixMilli(), &metasrvpb.LoadRate{RcusPerSecond: l.Node.GetRcusPerSecond(), WcusPerSecond: l.Node.GetWcusPerSecond()})
	}
	if len(c.Times) > 0 { // a short history fills the chart
		c.Range[0] = max(c.Range[0], min(c.Times[0], l.now.Unix()-600))
	}
	return c.encode()
}

// Forecast returns the chart of the next 24 hours.
func (l loadCharts) Forecast() string {
	now := l.now.Truncate(time.Minute)
	c := chart{Range: [2]int64{now.Unix(), now.Add(24 * time.Hour).Unix()}, Forecast: true}
	for _, f := range l.Data.GetForecasts() {
		c.add(now.UnixMilli()+int64(f.GetAheadMs()), f.GetLoad())
	}
	return c.encode()
}
