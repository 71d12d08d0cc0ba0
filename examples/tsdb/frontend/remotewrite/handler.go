// Package remotewrite accepts Prometheus remote write 1.0, and stores all metrics in one table.
//
// A sender retries a request after a status 5xx, and drops it after 4xx. So a response has 4xx only
// if a retry can't help. A sample replaces the row of its series and time, so retries are safe.
package remotewrite

import (
	"cmp"
	"errors"
	"log/slog"
	"mime"
	"net/http"
	"strings"

	"github.com/klauspost/compress/snappy"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/ingest"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/points"
)

const (
	defaultTable = "prometheus"
	mediaType    = "application/x-protobuf"
	messageName  = "prometheus.WriteRequest"
)

// Store is the subset of cluster.Cluster that the Handler uses.
type Store interface {
	points.Store
	ingest.SchemaFinder
	Reserve() *cluster.Reservation
}

// Config configures a Handler. All fields are optional.
type Config struct {
	// Partitions is the number of regions of a new table. The default is 1.
	Partitions uint32
	// Logger, if not nil, logs server-side errors.
	Logger *slog.Logger
}

// Handler serves remote write requests. The URL parameters db and table select the table.
type Handler struct {
	store    Store
	receiver *ingest.Receiver
	writer   points.Writer
}

// New returns a Handler that writes to the store.
func New(store Store, cfg Config) *Handler {
	return &Handler{
		store:  store,
		writer: points.Writer{Store: store, CreatedBy: "remote write", Partitions: cfg.Partitions, Replace: true},
		receiver: ingest.New(ingest.Config{
			SpanName: "remote write", DefaultSchema: metasrv.DefaultSchema, Logger: cfg.Logger,
			TooLargeAdvice: "lower max_samples_per_send. Labels count once for each sample",
		}),
	}
}

// ServeHTTP implements http.Handler. It responds with 204 once every sample is acknowledged.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.receiver.Serve(w, r, writeError, func(r *http.Request) error { return h.write(w, r) })
}

func writeError(w http.ResponseWriter, status int, err error) {
	ingest.Respond(w, status, "text/plain; charset=utf-8", []byte(err.Error()))
}

func (h *Handler) write(w http.ResponseWriter, r *http.Request) error {
	if err := checkFormat(r.Header); err != nil {
		return err
	}
	table := cmp.Or(r.URL.Query().Get("table"), defaultTable)
	if err := metasrv.ValidateName("table", table); err != nil {
		return ingest.Errorf(http.StatusBadRequest, "%s", err)
	}
	schema, err := h.receiver.ResolveSchema(r.Context(), h.store, r.URL.Query().Get("db"))
	if err != nil {
		return err
	}
	reservation := h.store.Reserve()
	defer reservation.Release()
	body, err := h.readBody(w, r, reservation)
	if err != nil {
		return err
	}
	release, err := h.receiver.AcquireParseSlot(r.Context(), len(body))
	if err != nil {
		return err
	}
	defer release()
	b := &batch{table: table, message: body, receiver: h.receiver, parsed: release}
	if _, err := h.writer.WriteFrom(r.Context(), schema, b, reservation); err != nil {
		return err
	}
	return b.err()
}

// checkFormat refuses requests that declare another format than remote write 1.0.
func checkFormat(header http.Header) error {
	unsupported := func(name, use string) error {
		return ingest.Errorf(http.StatusUnsupportedMediaType, "%s %.100q is not supported, use %s", name, header.Get(name), use)
	}
	const versionHeader = "X-Prometheus-Remote-Write-Version"
	media, parameters, err := mime.ParseMediaType(cmp.Or(header.Get("Content-Type"), mediaType))
	major, _, _ := strings.Cut(header.Get(versionHeader), ".")
	switch {
	case err != nil || media != mediaType || cmp.Or(parameters["proto"], messageName) != messageName:
		return unsupported("Content-Type", mediaType+";proto="+messageName)
	case parameters["proto"] == "" && major != "" && major != "0" && major != "1":
		return unsupported(versionHeader, "0.1.0")
	case !strings.EqualFold(cmp.Or(header.Get("Content-Encoding"), "snappy"), "snappy"):
		return unsupported("Content-Encoding", "snappy")
	}
	return nil
}

// readBody returns the decompressed body.
func (h *Handler) readBody(w http.ResponseWriter, r *http.Request, reservation *cluster.Reservation) ([]byte, error) {
	body, err := h.receiver.ReadBody(w, r, false, reservation)
	if e, ok := errors.AsType[*ingest.RequestError](err); ok && e.Status != http.StatusRequestEntityTooLarge {
		return nil, metasrv.ErrNotReady.With("%s", err) // the upload has failed, so a retry may help
	}
	if err != nil {
		return nil, err
	}
	size, err := snappy.DecodedLen(body)
	if err == nil {
		if int64(size) > h.receiver.Config().MaxBody {
			return nil, h.receiver.TooLarge()
		}
		if err := reservation.Grow(2 * size); err != nil { // the decoder copies labels
			return nil, err
		}
		body, err = snappy.Decode(nil, body)
	}
	if err != nil {
		return nil, ingest.Errorf(http.StatusBadRequest, "the body is not in the block format of snappy: %s", err)
	}
	return body, nil
}
