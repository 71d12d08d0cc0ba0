package main

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/sleep"
)

// rowKey is the key of a row in the "metrics" table.
type rowKey struct {
	metric, device string
	micros         int64
}

// writeHistory records the acknowledged rows, for the final verification.
type writeHistory struct {
	// acknowledged maps each acknowledged row to its value. All of these rows must be read back.
	acknowledged map[rowKey]float64
	// batches counts the acknowledged batches. retries counts the failed attempts.
	batches, retries int
}

// metricsWriter writes the machine's metrics as line protocol.
type metricsWriter struct {
	frontend local.Writer
	// host is the machine's name. dir selects the file system whose usage is reported.
	host, dir string
	interval  time.Duration
	// acknowledged counts the acknowledged batches. Other goroutines may read it.
	acknowledged atomic.Int64
}

// newWriter returns a writer that sends its rows to the frontend.
func (d *demo) newWriter(every time.Duration) (*metricsWriter, error) {
	url, c, err := d.cluster.Frontends[0].HTTPClient()
	return &metricsWriter{frontend: local.Writer{Client: c, URL: url + "/write?precision=us&db=public"}, host: hostName(), dir: d.cluster.Dir, interval: every}, err
}

// run writes until ctx is done, retrying each batch until it is acknowledged. Retries are
// idempotent, because they reuse the primary keys.
func (w *metricsWriter) run(ctx context.Context) (*writeHistory, error) {
	l := &writeHistory{acknowledged: map[rowKey]float64{}}
	for range sleep.Every(ctx, w.interval) {
		points, err := collectMetrics(ctx, w.dir)
		if err != nil {
			if ctx.Err() != nil {
				return l, nil
			}
			return l, err
		}
		if err := w.send(points, l); err != nil {
			return l, err
		}
	}
	return l, nil
}

// batchTimeout limits how long one batch is retried.
const batchTimeout = 30 * time.Second

func (w *metricsWriter) send(points []metricPoint, l *writeHistory) error {
	var body strings.Builder
	for _, p := range points {
		body.WriteString(p.lineProtocol(tableName, w.host) + "\n")
	}
	deadline := time.Now().Add(batchTimeout)
	for {
		err := w.post(body.String())
		if err == nil {
			break
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("a batch was not acknowledged within %s: %w", batchTimeout, err)
		}
		l.retries++
		time.Sleep(50 * time.Millisecond)
	}
	l.batches++
	w.acknowledged.Add(1)
	for _, p := range points {
		l.acknowledged[rowKey{p.metric, p.device, p.timestamp.UnixMicro()}] = p.value
	}
	return nil
}

func (w *metricsWriter) post(body string) error {
	ctx, cancel := context.WithTimeout(context.Background(), batchTimeout)
	defer cancel()
	return w.frontend.Write(ctx, body)
}
