// Package loadcmd implements the "load" commands of metactl, which show the load history of a node,
// a region or a table.
package loadcmd

import (
	"context"
	"encoding/csv"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// loadHelp explains the output of the load commands.
const loadHelp = `Reads are in RCU/s and writes in WCU/s: read and write capacity units per second. One RCU is a read of up to 4 KB, and
one WCU is a write of up to 1 KB. A query that computes much counts as more reads, by its CPU time. Each chart begins at
0, and a dot is a time without data. PEAK is the highest load of a datanode between two heartbeats, or of a region in 10
seconds.

ERROR is how wrong such forecasts were lately, relative to the mean load. All members keep the history in memory, so it
outlives the metasrv leader.

With --last or --resolution, only this part of the history is shown. With -o csv, the history is a table for other programs.`

// loadHistoryFlags select the time range and the resolution of the load history.
type loadHistoryFlags struct{ last, resolution time.Duration }

func (f *loadHistoryFlags) addTo(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().DurationVar(&f.last, "last", 0, "`DURATION` how much of the history is shown, such as 6h; default: all")
	cmd.Flags().DurationVar(&f.resolution, "resolution", 0, "`DURATION` length of the intervals, such as 10m; default: the finest that are known")
	return cmd
}

// applyTo validates the flags, and copies them to req.
func (f *loadHistoryFlags) applyTo(req *metasrvpb.GetLoadRequest, now time.Time) error {
	if f.last < 0 || f.resolution < 0 {
		return usage.Errorf("--last and --resolution can't be negative")
	}
	if f.last > 0 {
		req.FromMs = new(now.Add(-f.last).UnixMilli())
	}
	if f.resolution > 0 {
		req.ResolutionMs = new(uint64(f.resolution.Milliseconds()))
	}
	return nil
}

// NewNode returns the command "metactl node load".
func NewNode(env *ctl.Env) *cobra.Command {
	var history loadHistoryFlags
	return history.addTo(&cobra.Command{
		Use: "load ID", Args: usage.Args(cobra.ExactArgs(1), "the id of a node"),
		Short:             "Show the load history of a datanode, and a forecast",
		Long:              "Shows the load of a datanode in the last hour and the last week, and a forecast.\n\n" + loadHelp,
		Example:           "  metactl node load 3",
		ValidArgsFunction: complete.Nodes(env),
		RunE: ctl.RunWithID(parse.NodeID, func(ctx context.Context, id uint64) error {
			return env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
				return showLoad(ctx, env, c, &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_NodeId{NodeId: id}}, history)
			})
		}),
	})
}

// NewRegion returns the command "metactl region load".
func NewRegion(env *ctl.Env) *cobra.Command {
	var history loadHistoryFlags
	return history.addTo(&cobra.Command{
		Use: "load REGION", Args: usage.Args(cobra.ExactArgs(1), parse.RegionArgHelp),
		Short:             "Show the load history of a region, and a forecast",
		Long:              "Shows the load of a region in the last four days, and a forecast.\n\n" + loadHelp,
		Example:           "  metactl region load 1024/0",
		ValidArgsFunction: complete.Regions(env),
		RunE: ctl.RunWithID(parse.RegionID, func(ctx context.Context, id uint64) error {
			return env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
				return showLoad(ctx, env, c, &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_RegionId{RegionId: id}}, history)
			})
		}),
	})
}

// NewTable returns the command "metactl table load".
func NewTable(env *ctl.Env) *cobra.Command {
	var history loadHistoryFlags
	cmd := tablearg.NewCommand(env, "load NAME", "Show the load history of a table, and a forecast",
		func(ctx context.Context, c *client.Client, name metasrv.TableName) error {
			return showLoad(ctx, env, c, &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_TableName{TableName: tablearg.ToProto(name)}}, history)
		})
	cmd.Long = "Shows the load of all regions of a table in the last four days, and a forecast.\n\n" + loadHelp
	cmd.Example = "  metactl table load cpu"
	return history.addTo(cmd)
}

func showLoad(ctx context.Context, env *ctl.Env, c *client.Client, req *metasrvpb.GetLoadRequest, history loadHistoryFlags) error {
	if err := history.applyTo(req, time.Now()); err != nil {
		return err
	}
	rangeSelected := req.FromMs != nil || req.ResolutionMs != nil
	if env.Format != output.FormatJSON && req.ResolutionMs == nil {
		req.ResolutionMs = proto.Uint64(0) // 0 also requests per-minute and hourly data
	}
	req.Header = env.ReadHeader()
	resp, err := c.Cluster().GetLoad(ctx, req)
	if err != nil {
		return err
	}
	if env.Format == output.FormatCSV {
		return writeLoadCSV(env, loadHistoryOf(resp))
	}
	return env.PrintResponse(resp, func(w *output.Printer) {
		switch all := loadHistoryOf(resp); {
		case len(all) == 0 && resp.Present == nil:
			w.Printf("no load is known yet. The metasrv leader records datanodes every minute, and regions every 10 minutes\n")
		default:
			printLoadCharts(w, resp, buildCharts(all, rangeSelected))
			printLoadForecasts(w, resp, req.GetTableName() != nil)
		}
	})
}

// loadHistoryOf returns the load history in resp as one list, with LengthMs set. It also converts
// the Samples, Hours and Minutes lists that earlier releases send.
func loadHistoryOf(resp *metasrvpb.GetLoadResponse) []*metasrvpb.LoadInterval {
	if len(resp.Intervals) > 0 {
		return resp.Intervals
	}
	var all []*metasrvpb.LoadInterval
	for _, list := range []struct {
		intervals []*metasrvpb.LoadInterval
		length    time.Duration
	}{{resp.Samples, regionLoadSampleInterval}, {resp.Hours, time.Hour}, {resp.Minutes, time.Minute}} {
		for _, i := range list.intervals {
			i = proto.CloneOf(i)
			i.LengthMs = uint64(list.length.Milliseconds())
			all = append(all, i)
		}
	}
	return all
}

// regionLoadSampleInterval is the length of the intervals in the load history of a region.
const regionLoadSampleInterval = 10 * time.Minute

// writeLoadCSV writes intervals as CSV.
func writeLoadCSV(env *ctl.Env, history []*metasrvpb.LoadInterval) error {
	var b strings.Builder
	w := csv.NewWriter(&b)
	_ = w.Write([]string{"start", "seconds", "rcus_per_second", "wcus_per_second", "peak_rcus_per_second", "peak_wcus_per_second"})
	number := func(x float64) string { return strconv.FormatFloat(x, 'g', 6, 64) }
	for _, i := range history {
		row := []string{
			time.UnixMilli(i.StartMs).UTC().Format(time.RFC3339), strconv.FormatUint(i.LengthMs/1000, 10),
			number(i.Mean.GetRcusPerSecond()), number(i.Mean.GetWcusPerSecond()), "", "",
		}
		if i.Peak != nil {
			row[4], row[5] = number(i.Peak.RcusPerSecond), number(i.Peak.WcusPerSecond)
		}
		_ = w.Write(row)
	}
	w.Flush() // strings.Builder returns no errors
	return env.Out.PrintRaw(b.String())
}

// loadChart is a range of the load history or of the forecast, drawn with one bar for each step.
type loadChart struct {
	title     string
	intervals []*metasrvpb.LoadInterval
	step      time.Duration
	bars      int
}

// buildCharts groups history into charts: a single chart if the user chose a range or resolution,
// otherwise one chart per resolution.
func buildCharts(history []*metasrvpb.LoadInterval, rangeSelected bool) []loadChart {
	if rangeSelected && len(history) > 0 {
		last := history[len(history)-1]
		length := output.Millis(uint64(last.StartMs-history[0].StartMs) + last.LengthMs)
		step := length / 60
		for _, i := range history {
			step = max(step, output.Millis(i.LengthMs))
		}
		return []loadChart{{"last " + output.Duration(length), history, step, int(length/step) + 1}}
	}
	all := []loadChart{{"last hour", nil, time.Minute, 60}, {"last week", nil, 3 * time.Hour, 56}, {"last 4 days", nil, 130 * time.Minute, 48}}
	for _, i := range history {
		kind := &all[1]
		switch {
		case i.LengthMs == uint64(time.Minute.Milliseconds()):
			kind = &all[0]
		case i.LengthMs == uint64(regionLoadSampleInterval.Milliseconds()) && i.Peak == nil:
			kind = &all[2]
		}
		kind.intervals = append(kind.intervals, i)
	}
	return all
}

func printLoadCharts(w *output.Printer, resp *metasrvpb.GetLoadResponse, history []loadChart) {
	var ahead []*metasrvpb.LoadInterval
	for _, f := range resp.Forecasts {
		ahead = append(ahead, &metasrvpb.LoadInterval{StartMs: int64(f.AheadMs), Mean: f.Load})
	}
	g := output.NewGrid(w, "LOAD", "CHART", "LOWEST", "MEAN", "HIGHEST", "PEAK")
	for _, c := range append(history, loadChart{"next 24 hours", ahead, time.Hour, 24}) {
		if len(c.intervals) > 0 {
			c.addRow(g, "reads", (*metasrvpb.LoadRate).GetRcusPerSecond)
			c.addRow(g, "writes", (*metasrvpb.LoadRate).GetWcusPerSecond)
		}
	}
	g.Flush()
}

// addRow adds a row with a sparkline and summary statistics to g. The value function selects the
// read or the write rate.
func (c loadChart) addRow(g *output.Grid, what string, value func(*metasrvpb.LoadRate) float64) {
	lowest, highest, sum, peak := math.Inf(1), 0.0, 0.0, output.EmptyCell
	top := 0.0
	for _, i := range c.intervals {
		v := value(i.GetMean())
		lowest, highest, sum = min(lowest, v), max(highest, v), sum+v
		if i.Peak != nil {
			top = max(top, value(i.Peak))
			peak = output.Rate(top)
		}
	}
	g.Row(what+", "+c.title, sparkline(c.barValues(value)), output.Rate(lowest), output.Rate(sum/float64(len(c.intervals))), output.Rate(highest), peak)
}

// barValues returns the mean load for each bar of the chart, or NaN for a bar without data. Leading
// bars without data are dropped.
func (c loadChart) barValues(value func(*metasrvpb.LoadRate) float64) []float64 {
	sums, counts := make([]float64, c.bars), make([]float64, c.bars)
	last := c.intervals[len(c.intervals)-1].GetStartMs() / c.step.Milliseconds()
	first := c.bars
	for _, i := range c.intervals {
		at := int64(c.bars) - 1 - (last - i.GetStartMs()/c.step.Milliseconds())
		if at < 0 || at >= int64(c.bars) {
			continue
		}
		first = min(first, int(at))
		sums[at] += value(i.GetMean())
		counts[at]++
	}
	for i := range sums {
		sums[i] /= counts[i] // NaN if the bar has no data
	}
	return sums[first:]
}

// sparkline draws values as bars, scaled from 0 to the maximum. NaN is drawn as a dot.
func sparkline(values []float64) string {
	bars := []rune("▁▂▃▄▅▆▇█")
	highest := 0.0
	for _, v := range values {
		if v > highest {
			highest = v
		}
	}
	line := make([]rune, len(values))
	for i, v := range values {
		switch {
		case math.IsNaN(v):
			line[i] = '·'
		case highest == 0:
			line[i] = bars[0]
		default:
			line[i] = bars[min(max(int(v/highest*float64(len(bars)-1)+0.5), 0), len(bars)-1)]
		}
	}
	return string(line)
}

// printLoadForecasts prints the current load, and the forecasts for 1, 6 and 24 hours ahead with
// their error estimates.
func printLoadForecasts(w *output.Printer, resp *metasrvpb.GetLoadResponse, isTable bool) {
	if resp.Present == nil {
		w.Printf("\nThere is no forecast yet. The first one follows within 11 minutes.\n")
		return
	}
	w.Printf("\n")
	g := output.NewGrid(w, "WHEN", "RCU/S", "WCU/S", "ERROR", "PATTERN")
	g.Row("now", output.Rate(resp.Present.RcusPerSecond), output.Rate(resp.Present.WcusPerSecond), output.EmptyCell, output.EmptyCell)
	for _, f := range resp.Forecasts {
		ahead := output.Millis(f.AheadMs)
		if !slices.Contains([]time.Duration{time.Hour, 6 * time.Hour, 24 * time.Hour}, ahead) {
			continue
		}
		wrong, pattern := output.EmptyCell, "not tested yet"
		if f.Error != nil {
			wrong, pattern = fmt.Sprintf("%.0f%%", 100*f.GetError()), "no daily pattern found"
			if isTable {
				wrong = "at most " + wrong
			}
		}
		if f.DailyPattern {
			pattern = "daily"
		}
		g.Row(fmt.Sprintf("in %.0f h", ahead.Hours()), output.Rate(f.GetLoad().GetRcusPerSecond()), output.Rate(f.GetLoad().GetWcusPerSecond()), wrong, pattern)
	}
	g.Flush()
}
