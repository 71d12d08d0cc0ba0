package store

import (
	"context"
	"fmt"
	"time"
)

const (
	// rowsPerSeek is about how many rows a scan reads in the time of a seek in one series.
	rowsPerSeek = 8
	// Seeks in fewer than fewSeries series are cheap, however short the series are.
	fewSeries = 1024
	// maxSeriesCountAge is how long a file caches its seriesCount.
	maxSeriesCountAge = time.Minute
)

// seriesCount is the number of series in a file, or a lower bound if it is not complete.
type seriesCount struct {
	series   int
	complete bool
	taken    time.Time
}

// seeksAreCheaper reports whether a seek in each series costs less than a scan of the time range.
// It counts series and rows with growing limits, so its own cost follows the cheaper plan.
func (s *selection) seeksAreCheaper(ctx context.Context, f *sqliteFile) (bool, error) {
	t := s.table
	rowsSQL := "SELECT 1 FROM data"
	if s.hasFilter(t.timeColumn(), condition.isBound) && t.names[t.seriesTime()] == t.timeColumn() {
		from, to := s.timeRange()
		rowsSQL += " WHERE " + t.timeColumn() + " BETWEEN " + from + " AND " + to
	}
	count := f.seriesCount.Load()
	if count == nil || time.Since(count.taken) > maxSeriesCountAge {
		count = &seriesCount{}
	}
	for {
		if count.series >= fewSeries {
			if rows, err := f.countUpTo(ctx, rowsSQL, rowsPerSeek*count.series); rows < rowsPerSeek*count.series {
				return false, err
			}
		}
		if count.complete {
			return true, nil
		}
		limit := max(fewSeries, 2*count.series)
		series, err := f.countUpTo(ctx, newSeek(&selection{table: t}).withSeries(fragment{text: "SELECT 1 FROM series"}).text, limit)
		if err != nil {
			return false, err
		}
		count = &seriesCount{series: series, complete: series < limit, taken: time.Now()}
		f.seriesCount.Store(count)
	}
}

// countUpTo counts the rows of a statement, and stops at limit.
func (f *sqliteFile) countUpTo(ctx context.Context, statement string, limit int) (n int, err error) {
	err = f.reader.QueryRowContext(ctx, fmt.Sprintf("SELECT count(*) FROM (%s LIMIT %d)", statement, limit)).Scan(&n)
	return n, err
}
