package influx

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/influxdata/line-protocol/v2/lineprotocol"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/ingest"
)

// serveWrite handles a line protocol write. It responds with status 204 once every row is
// acknowledged.
func (h *Handler) serveWrite(w http.ResponseWriter, r *http.Request, schema, policy string, fail errorBodyFunc) {
	h.receiver.Serve(w, r, fail.respond, func(r *http.Request) error { return h.write(w, r, schema, policy) })
}

func (h *Handler) write(w http.ResponseWriter, r *http.Request, schema, policy string) error {
	precision, err := parsePrecision(r.URL.Query().Get("precision"))
	if err != nil {
		return err
	}
	schema, err = h.receiver.ResolveSchema(r.Context(), h.store, schema)
	if err != nil {
		return err
	}
	encoding := strings.ToLower(r.Header.Get("Content-Encoding"))
	if encoding != "" && encoding != "identity" && encoding != "gzip" {
		return ingest.Errorf(http.StatusUnsupportedMediaType, "Content-Encoding %q is not supported, use gzip", encoding)
	}
	reservation := h.store.Reserve()
	defer reservation.Release()
	body, err := h.receiver.ReadBody(w, r, encoding == "gzip", reservation)
	if err != nil {
		return err
	}
	// In a burst, the first bodies fill the region queues, so later ones are refused unparsed.
	release, err := h.receiver.AcquireParseSlot(r.Context(), len(body))
	if err != nil {
		return err
	}
	defer release()
	lines := &source{body: body, policy: policy, unit: precision, now: time.Now().UTC(), reservation: reservation, parsed: release}
	if err := h.checkOverload(r.Context(), schema, body, precision, lines.now); err != nil {
		return err
	}
	rows, err := h.writer.WriteFrom(r.Context(), schema, lines, reservation)
	return cmp.Or(err, lines.dropped.err(rows))
}

// overloadSampleSize is how many points are sampled to estimate which regions a write affects.
const overloadSampleSize = 64

// sampleLookupTimeout is the timeout for looking up the tables of the sampled points. It is short
// because the request occupies a parsing slot meanwhile.
const sampleLookupTimeout = time.Second

// checkOverload samples body to predict whether a full region queue would reject the write. If so,
// it returns cluster.OverloadedError.
func (h *Handler) checkOverload(ctx context.Context, schema string, body []byte, unit precision, now time.Time) error {
	if !h.store.Busy(len(body)) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sampleLookupTimeout)
	defer cancel()
	sample, known := h.writer.Preview(ctx, schema, parseSample(body, unit, now, overloadSampleSize))
	return h.store.Overloaded(ctx, len(body)*known/overloadSampleSize, sample...)
}

// precision is the unit of the timestamps in a request body.
type precision struct {
	unit lineprotocol.Precision
	// multiplier is 60 for minutes, 3600 for hours and otherwise 1. It is needed because the
	// lineprotocol package has no unit larger than a second.
	multiplier int64
}

func parsePrecision(s string) (precision, error) {
	switch s {
	case "", "n", "ns":
		return precision{lineprotocol.Nanosecond, 1}, nil
	case "u", "us", "µ":
		return precision{lineprotocol.Microsecond, 1}, nil
	case "ms":
		return precision{lineprotocol.Millisecond, 1}, nil
	case "s":
		return precision{lineprotocol.Second, 1}, nil
	case "m":
		return precision{lineprotocol.Second, 60}, nil
	case "h":
		return precision{lineprotocol.Second, 3600}, nil
	}
	return precision{}, ingest.Errorf(http.StatusBadRequest, "precision %q is none of ns, us, ms, s, m, h", s)
}
