package remotewrite

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/ingest"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/points"
)

// valueOverhead is the number of bytes that a value of a point counts besides its text.
const valueOverhead = 16

var errNativeHistogram = errors.New("native histograms are not supported: scrape classic histograms")

// batch collects the points of a request, and counts the samples that can't be stored.
type batch struct {
	table string
	// charge accounts for the size of a point. Each point repeats the labels of its series, so the
	// points can be much larger than the request.
	charge func(bytes int) error
	// points are numbered by their index.
	points      []points.Point
	dropped     int
	firstReason string
}

// add adds the samples of a series. An error refuses the whole request.
func (b *batch) add(s *series) error {
	b.drop(s.histograms, s.metric(), errNativeHistogram)
	if s.samples == 0 {
		return nil
	}
	shared, err := s.labelValues()
	if err != nil {
		b.drop(s.samples, s.metric(), err)
		return nil
	}
	labelBytes := s.labelBytes()
	return s.eachSample(func(one sample) error {
		values := slices.Concat(shared, one.values())
		b.points = append(b.points, points.Point{Number: len(b.points), Table: b.table, Time: time.UnixMilli(one.unixMs).UTC(), Values: values})
		return b.charge(labelBytes + valueOverhead*len(values))
	})
}

func (b *batch) drop(samples int, metric string, reason error) {
	if b.dropped == 0 && samples > 0 {
		b.firstReason = fmt.Sprintf("metric %.100q: %s", metric, reason)
	}
	b.dropped += samples
}

// err returns the error for the sender, or nil if no sample was dropped.
func (b *batch) err() error {
	if b.dropped == 0 {
		return nil
	}
	return ingest.Errorf(http.StatusBadRequest, "partial write: dropped=%d, first at %s", b.dropped, b.firstReason)
}
