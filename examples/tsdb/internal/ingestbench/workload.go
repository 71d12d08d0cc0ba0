package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/klauspost/compress/snappy"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

// workload imitates a Prometheus that scrapes node_exporter every 15 seconds.
type workload struct{ hosts, scrapes, senders, requestSamples, regions int }

// collectors describes the 1,536 series of a host. Each metric has the same number of series.
var collectors = []struct {
	name            string
	metrics, series int
	labels          []string
	// ownLabels is the number of labels that only this metric has.
	ownLabels int
}{
	{"cpu_seconds", 2, 128, []string{"cpu", "mode"}, 0},
	{"disk_io_time", 18, 8, []string{"device"}, 0},
	{"filesystem_bytes", 8, 12, []string{"device", "fstype", "mountpoint"}, 0},
	{"hardware_info", 34, 1, nil, 5},
	{"memory_bytes", 290, 1, nil, 0},
	{"network_packets", 36, 6, []string{"device"}, 0},
	{"scrape_collector", 2, 50, []string{"collector"}, 0},
	{"systemd_unit_state", 1, 400, []string{"name", "state"}, 0},
}

func appendField(message []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(message, number, protowire.BytesType), value)
}

func appendLabel(series []byte, name, format string, args ...any) []byte {
	return appendField(series, 1, appendField(appendField(nil, 1, []byte(name)), 2, fmt.Appendf(nil, format, args...)))
}

// series returns a TimeSeries message without samples for each series. They have 180 label names.
func (w workload) series() (all [][]byte) {
	for host := range w.hosts {
		for _, c := range collectors {
			for i := range c.metrics * c.series {
				s := appendLabel(nil, "__name__", "node_%s_%d_total", c.name, i/c.series)
				s = appendLabel(appendLabel(s, "instance", "host-%d.example:9100", host), "job", "node")
				for _, name := range c.labels {
					s = appendLabel(s, name, "%s%d", name, i%c.series)
				}
				for j := range c.ownLabels {
					s = appendLabel(s, fmt.Sprintf("property_%d_%d", i, j), "version %d.%d", i, j)
				}
				all = append(all, s)
			}
		}
	}
	return all
}

// send sends the scrapes from first up to end. As in Prometheus, each sender owns some series.
func (w workload) send(ctx context.Context, frontend *local.Frontend, series [][]byte, first, end int) error {
	g, ctx := errgroup.WithContext(ctx)
	for sender := range min(w.senders, len(series)) {
		g.Go(func() error {
			var request []byte
			random, samples := rand.New(rand.NewPCG(1, uint64(sender))), 0
			for scrape := first; scrape < end; scrape++ {
				at := time.Date(2026, 1, 1, 0, 0, 15*scrape, 0, time.UTC)
				for i := sender; i < len(series); i += w.senders {
					request = appendSample(request, series[i], at, random.Float64())
					if samples++; samples%w.requestSamples == 0 {
						if err := post(ctx, frontend, request); err != nil {
							return err
						}
						request = request[:0]
					}
				}
			}
			return post(ctx, frontend, request)
		})
	}
	return g.Wait()
}

func appendSample(request, series []byte, at time.Time, value float64) []byte {
	sample := protowire.AppendFixed64(protowire.AppendTag(nil, 1, protowire.Fixed64Type), math.Float64bits(value))
	sample = protowire.AppendVarint(protowire.AppendTag(sample, 2, protowire.VarintType), uint64(at.UnixMilli()))
	return appendField(request, 1, appendField(bytes.Clone(series), 2, sample))
}

// post sends a WriteRequest message. It retries for up to a minute while the status is 503.
func post(ctx context.Context, frontend *local.Frontend, message []byte) error {
	body := snappy.Encode(nil, message)
	for began := time.Now(); ; time.Sleep(time.Second) {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+frontend.HTTP+"/api/v1/write", bytes.NewReader(body))
		if err != nil {
			return err
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		text, err := io.ReadAll(response.Body)
		if err := errors.Join(err, response.Body.Close()); err != nil || response.StatusCode == http.StatusNoContent {
			return err
		}
		if response.StatusCode != http.StatusServiceUnavailable || time.Since(began) > time.Minute {
			return fmt.Errorf("remote write: %s: %s", response.Status, text)
		}
	}
}
