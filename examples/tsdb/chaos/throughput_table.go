package main

import (
	"fmt"
	"strconv"
	"strings"
	"time"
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
		text += fmt.Sprintf("; %s writes got a 503 and came back later", formatThousands(d.refused))
	}
	if d.failed > 0 {
		text += fmt.Sprintf("; %s writes failed", formatThousands(d.failed))
	}
	name := "writers"
	if writers == 1 {
		name = "writer"
	}
	return fmt.Sprintf("| %d %s | %s | |\n", writers, name, text)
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
	text := fmt.Sprintf("%s queries/s; p50 %s ms", joinWithAnd(rates), joinWithAnd(medians))
	if failed > 0 {
		text += fmt.Sprintf("; %s queries failed", formatThousands(failed))
	}
	return fmt.Sprintf("| %s readers of an average over %d rows | %s | |\n", joinWithAnd(counts), rowsPerQuery, text)
}

// joinWithAnd joins values as in "1, 8 and 64".
func joinWithAnd(values []string) string {
	last := len(values) - 1
	if last == 0 {
		return values[0]
	}
	return strings.Join(values[:last], ", ") + " and " + values[last]
}

// formatRate returns a rate with three significant digits, such as "46,100".
func formatRate(rate float64) string {
	unit := 1.0
	for rate/unit >= 1000 {
		unit *= 10
	}
	return formatThousands(int(rate/unit+0.5) * int(unit))
}

// formatThousands returns a number with commas, such as "1,234,567".
func formatThousands(n int) string {
	digits := strconv.Itoa(n)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// formatDuration formats d like "40 ms" or "1.3 s".
func formatDuration(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
