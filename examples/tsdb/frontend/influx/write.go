package influx

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/influxdata/line-protocol/v2/lineprotocol"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// tableConcurrency is how many tables of one request are looked up or created at the same time.
const tableConcurrency = 32

// tracer creates a span for each write, if the process has a tracer provider.
var tracer = otel.Tracer("github.com/metasrv/metasrv/examples/tsdb/frontend/influx")

// serveWrite responds with status 204 when the region leaders have acknowledged every row.
func (h *Handler) serveWrite(w http.ResponseWriter, r *http.Request, schema string, fail failFunc) {
	ctx, span := tracer.Start(propagation.TraceContext{}.Extract(r.Context(), propagation.HeaderCarrier(r.Header)), "line protocol write")
	defer span.End()
	r = r.WithContext(ctx)
	// A refusal is sent before the whole body has arrived.
	_ = http.NewResponseController(w).EnableFullDuplex() // only HTTP/1 needs it
	dropped, err := h.write(w, r, schema)
	if err == nil {
		err = dropped.err()
	}
	if err != nil {
		h.fail(w, r, err, fail)
		h.discard(w, r)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (h *Handler) write(w http.ResponseWriter, r *http.Request, schema string) (*droppedLines, error) {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		return nil, refuse(http.StatusMethodNotAllowed, "use POST")
	}
	precision, err := precisionOf(r.URL.Query().Get("precision"))
	if err != nil {
		return nil, err
	}
	schema, err = h.schema(r.Context(), schema)
	if err != nil {
		return nil, err
	}
	reserved := h.store.Reserve()
	defer reserved.Release()
	body, err := h.body(w, r, reserved)
	if err != nil {
		return nil, err
	}
	points, dropped, err := h.points(r.Context(), schema, body, precision)
	if err != nil {
		return nil, err
	}
	inserts, err := h.inserts(r.Context(), schema, points, dropped)
	if err != nil || len(inserts) == 0 {
		return dropped, err
	}
	for _, in := range inserts {
		dropped.stored += len(in.Rows)
	}
	return dropped, h.store.Write(r.Context(), inserts...)
}

// smallBody is the maximum size of a body that is parsed without waiting, in bytes.
const smallBody = 64 << 10

// points parses a body. It returns cluster.OverloadedError without parsing if the write would be
// refused, because parsing is expensive.
//
// Large bodies are parsed one after the other on each processor. If many arrive at once, the first
// ones fill the queues of their regions, and the others are refused before they are parsed.
func (h *Handler) points(ctx context.Context, schema string, body []byte, unit precision) ([]point, *droppedLines, error) {
	if len(body) > smallBody {
		select {
		case h.parsing <- struct{}{}:
			defer func() { <-h.parsing }()
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
	now := time.Now().UTC()
	if err := h.overloaded(ctx, schema, body, unit, now); err != nil {
		return nil, nil, err
	}
	points, dropped := parse(body, unit, now)
	return points, dropped, nil
}

// samplePoints is the number of points that are sampled to find the regions of a write.
const samplePoints = 64

// sampleTime limits how long a frontend asks metasrv for the tables of these points. Meanwhile, the
// body holds a slot for parsing.
const sampleTime = time.Second

// overloaded returns cluster.OverloadedError if a region is full for its part of the body. The
// whole write would then be refused.
func (h *Handler) overloaded(ctx context.Context, schema string, body []byte, unit precision, now time.Time) error {
	if !h.store.Busy(len(body)) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	var sample []*rowBuilder
	known := 0 // points for tables that exist
	for _, p := range parseSample(body, unit, now, samplePoints) {
		// Errors don't count here, because the write itself reports them.
		t, err := h.store.Table(ctx, h.store.Name(schema, p.measurement))
		if err != nil {
			continue
		}
		if rows, err := rowBuilderOf(t, &sample); err == nil {
			if rows.add(ctx, p) == nil {
				known++
			}
		}
	}
	return h.store.Overloaded(ctx, len(body)*known/samplePoints, insertsOf(sample)...)
}

// databaseOf returns the database of a bucket. Clients of InfluxDB 1.8 append a retention policy to
// the database name.
func databaseOf(bucket string) string {
	database, _, _ := strings.Cut(bucket, "/")
	return database
}

// precision is the unit of the timestamps in a request body.
type precision struct {
	unit lineprotocol.Precision
	// multiplier converts the timestamps in the body to unit. It is 60 for minutes and 3600 for
	// hours, because the library has no unit above a second. For all other units, it is 1.
	multiplier int64
}

func precisionOf(s string) (precision, error) {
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
	return precision{}, refuse(http.StatusBadRequest, "precision %q is none of ns, us, ms, s, m, h", s)
}

func (h *Handler) schema(ctx context.Context, schema string) (string, error) {
	if schema == "" {
		schema = h.cfg.DefaultSchema
	}
	if schema == "" {
		return "", refuse(http.StatusBadRequest, "db is missing: /write?db=public")
	}
	exact, err := h.store.FindSchema(ctx, schema)
	if errors.Is(err, metasrv.ErrSchemaNotFound) {
		return "", refuse(http.StatusNotFound, "database not found: %q", schema)
	}
	return exact, err
}

// inserts converts the points to rows and returns one Insert per table. It drops points that can't
// be converted.
func (h *Handler) inserts(
	ctx context.Context, schema string, points []point, dropped *droppedLines,
) ([]cluster.Insert, error) {
	of := map[string][]point{}
	var order []string
	for _, p := range points {
		name := strings.ToLower(p.measurement)
		if of[name] == nil {
			order = append(order, name)
		}
		of[name] = append(of[name], p)
	}
	found := make([][]*rowBuilder, len(order))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(tableConcurrency)
	for i, name := range order {
		g.Go(func() error {
			var err error
			found[i], err = h.rows(ctx, schema, of[name], dropped)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return insertsOf(slices.Concat(found...)), nil
}

func insertsOf(tables []*rowBuilder) []cluster.Insert {
	var inserts []cluster.Insert
	for _, r := range tables {
		if len(r.rows) > 0 {
			inserts = append(inserts, cluster.Insert{Table: r.table, Rows: r.rows})
		}
	}
	return inserts
}

// rows converts points whose measurements differ only in letter case. The points usually belong to
// one table. They belong to several tables only if such tables exist already.
func (h *Handler) rows(ctx context.Context, schema string, points []point, dropped *droppedLines) ([]*rowBuilder, error) {
	type target struct {
		rows *rowBuilder
		err  error // the error that applies to all points of the measurement
	}
	targets := map[string]target{}
	var tables []*rowBuilder
	for _, p := range points {
		to, known := targets[p.measurement]
		if !known {
			t, err := h.table(ctx, h.store.Name(schema, p.measurement), points)
			_, refused := errors.AsType[*measurementError](err)
			switch {
			case err == nil:
				to.rows, to.err = rowBuilderOf(t, &tables)
			case refused || errors.Is(err, metasrv.ErrInvalidArgument):
				to.err = err
			default:
				return nil, err
			}
			targets[p.measurement] = to
		}
		err := to.err
		if err == nil {
			err = to.rows.add(ctx, p)
		}
		if err != nil {
			dropped.add([]point{p}, err)
		}
	}
	return tables, nil
}

// rowBuilderOf returns the rowBuilder for a table. If the list has none, it adds one.
func rowBuilderOf(t *cluster.Table, among *[]*rowBuilder) (*rowBuilder, error) {
	for _, r := range *among {
		if r.table.ID == t.ID {
			return r, nil
		}
	}
	r, err := newRowBuilder(t)
	if err == nil {
		*among = append(*among, r)
	}
	return r, err
}
