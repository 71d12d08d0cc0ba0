package main

import (
	"fmt"
	"strconv"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"

	"github.com/metasrv/metasrv/internal/plural"
)

// throughputTableHeading is the heading row of the printed results.
const throughputTableHeading = "| **Example database**, 2 datanodes, 1,000 rows a write | | |\n"

// formatWriteResult formats a write benchmark result as a Markdown table row. best is the highest
// rows/s measured with fewer writers, or 0.
func formatWriteResult(writers int, d loadResult, best float64) string {
	rate := d.perSecond(batchRows)
	text := fmt.Sprintf("%s rows/s", formatRate(rate))
	if d.refused > 0 && best > 0 {
		text += fmt.Sprintf(", %.0f %% of the best", 100*rate/best)
	}
	text += fmt.Sprintf(", write p50 %s, p99 %s", formatDuration(d.latency.Quantile(0.5)), formatDuration(d.latency.Quantile(0.99)))
	if d.refused > 0 {
		text += fmt.Sprintf("; %s writes got a 503 and came back later", humanize.Comma(int64(d.refused)))
	}
	if d.failed > 0 {
		text += fmt.Sprintf("; %s writes failed", humanize.Comma(int64(d.failed)))
	}
	return fmt.Sprintf("| %s | %s | |\n", plural.Count(writers, "writer"), text)
}

// formatQueryResults formats all query benchmark results as one Markdown table row.
func formatQueryResults(readers []int, results []loadResult) string {
	var counts, rates, medians []string
	failed := 0
	for i, d := range results {
		counts = append(counts, strconv.Itoa(readers[i]))
		rates = append(rates, formatRate(d.perSecond(1)))
		medians = append(medians, strconv.FormatInt(d.latency.Quantile(0.5).Milliseconds(), 10))
		failed += d.refused + d.failed
	}
	text := fmt.Sprintf("%s queries/s; p50 %s ms", english.WordSeries(rates, "and"), english.WordSeries(medians, "and"))
	if failed > 0 {
		text += fmt.Sprintf("; %s queries failed", humanize.Comma(int64(failed)))
	}
	return fmt.Sprintf("| %s readers of an average over %d rows | %s | |\n", english.WordSeries(counts, "and"), rowsPerQuery, text)
}

// formatRate returns a rate with three significant digits, such as "46,100".
func formatRate(rate float64) string {
	unit := 1.0
	for rate/unit >= 1000 {
		unit *= 10
	}
	return humanize.Comma(int64(rate/unit+0.5) * int64(unit))
}

// formatDuration formats d like "40 ms" or "1.3 s".
func formatDuration(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
