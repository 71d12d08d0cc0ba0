package remotewrite

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/ingest"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/points"
)

// valueOverhead is the number of bytes that a value of a point counts besides its text.
const valueOverhead = 16

var errNativeHistogram = errors.New("native histograms are not supported: scrape classic histograms")

// batch is a WriteRequest message as a points.Source. It counts the samples that can't be stored.
type batch struct {
	table    string
	message  []byte
	receiver *ingest.Receiver
	// parsed is called after each pass over the message.
	parsed func()
	// pointBytes is the size of the points. Each point repeats the labels of its series, so the
	// points can be much larger than the request.
	pointBytes  int64
	dropped     int
	firstReason string
	// upgradeErr is a refusal that ends when the cluster is upgraded.
	upgradeErr error
	values     []points.Value
}

// Each implements points.Source.
func (b *batch) Each(visit func(points.Point) error) error {
	defer b.parsed()
	b.pointBytes, b.dropped, b.upgradeErr = 0, 0, nil
	return decodeRequest(b.message, func(s *series) error { return b.eachOfSeries(s, visit) })
}

// Refuse implements points.Source.
func (b *batch) Refuse(p points.Point, err error) {
	if cluster.NeedsUpgrade(err) {
		b.upgradeErr = err
	}
	b.drop(1, metricOf(p), err)
}

func (b *batch) eachOfSeries(s *series, visit func(points.Point) error) error {
	b.drop(s.histograms, s.metric(), errNativeHistogram)
	if s.samples == 0 {
		return nil
	}
	shared, err := s.labelValues(b.values)
	if err != nil {
		b.drop(s.samples, s.metric(), err)
		return nil
	}
	labelBytes := s.labelBytes()
	return s.eachSample(func(one sample) error {
		b.values = one.appendValues(shared)
		if b.pointBytes += int64(labelBytes + valueOverhead*len(b.values)); b.pointBytes > b.receiver.Config().MaxBody {
			return b.receiver.TooLarge()
		}
		return visit(points.Point{Table: b.table, Time: time.UnixMilli(one.unixMs).UTC(), Values: b.values})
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
	if b.upgradeErr != nil {
		return metasrv.ErrNotReady.With("%s", b.upgradeErr)
	}
	if b.dropped == 0 {
		return nil
	}
	return ingest.Errorf(http.StatusBadRequest, "partial write: dropped=%d, first at %s", b.dropped, b.firstReason)
}
