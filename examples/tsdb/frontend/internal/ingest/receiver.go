// Package ingest has what the write protocols over HTTP share: limits for bodies, the memory
// budget, and the status codes of errors. It knows no format.
package ingest

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"runtime"
	"sync"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"

	"github.com/metasrv/metasrv"
)

const (
	// DefaultMaxBody is the default for Config.MaxBody, in bytes.
	DefaultMaxBody     = 32 << 20
	defaultBodyTimeout = 30 * time.Second
	// smallBodyBytes is the largest body that is exempt from the limit on concurrent parsing.
	smallBodyBytes = 64 << 10
	// parseSlotTime limits how long a request holds up others, because it may wait for metasrv.
	parseSlotTime = 2 * time.Second
)

// tracer creates a span for each write, if the process has a tracer provider.
var tracer = otel.Tracer("github.com/metasrv/metasrv/examples/tsdb/frontend/internal/ingest")

// Config configures a Receiver.
type Config struct {
	SpanName string
	// MaxBody is the maximum size of a body after decompression, in bytes.
	MaxBody int64
	// TooLargeAdvice tells a client how to stay below MaxBody.
	TooLargeAdvice string
	// BodyTimeout is how long a client may pause while it sends a body.
	BodyTimeout time.Duration
	// DefaultSchema, if not empty, is the schema for requests that name no database.
	DefaultSchema string
	// Logger, if not nil, logs server-side errors.
	Logger *slog.Logger
}

// Receiver receives the write requests of one protocol.
type Receiver struct {
	cfg Config
	// parseSlots is a semaphore that limits how many large bodies are parsed concurrently.
	parseSlots chan struct{}
}

// New returns a Receiver.
func New(cfg Config) *Receiver {
	cfg.MaxBody = cmp.Or(cfg.MaxBody, DefaultMaxBody)
	cfg.BodyTimeout = cmp.Or(cfg.BodyTimeout, defaultBodyTimeout)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Receiver{cfg: cfg, parseSlots: make(chan struct{}, runtime.GOMAXPROCS(0))}
}

// Config returns the configuration with its defaults.
func (rc *Receiver) Config() Config { return rc.cfg }

// Serve calls write for a POST request, and responds with status 204 or with the error.
func (rc *Receiver) Serve(w http.ResponseWriter, r *http.Request, respond ErrorWriter, write func(*http.Request) error) {
	ctx, span := tracer.Start(propagation.TraceContext{}.Extract(r.Context(), propagation.HeaderCarrier(r.Header)), rc.cfg.SpanName)
	defer span.End()
	r = r.WithContext(ctx)
	// Enable full duplex, so that an error can be sent while the client is still uploading the
	// body.
	_ = http.NewResponseController(w).EnableFullDuplex() // only HTTP/1 needs it
	var err error
	if r.Method == http.MethodPost {
		err = write(r)
	} else {
		w.Header().Set("Allow", http.MethodPost)
		err = Errorf(http.StatusMethodNotAllowed, "use POST")
	}
	if err != nil {
		rc.Fail(w, r, err, respond)
		rc.drainBody(w, r)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// AcquireParseSlot waits until a body of the given size may be parsed. The caller may call
// release more than once.
func (rc *Receiver) AcquireParseSlot(ctx context.Context, bytes int) (release func(), err error) {
	if bytes <= smallBodyBytes {
		return func() {}, nil
	}
	select {
	case rc.parseSlots <- struct{}{}:
		free := sync.OnceFunc(func() { <-rc.parseSlots })
		timer := time.AfterFunc(parseSlotTime, free)
		return func() {
			timer.Stop()
			free()
		}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// SchemaFinder looks up schemas, as cluster.Cluster does.
type SchemaFinder interface {
	FindSchema(ctx context.Context, schema string) (string, error)
}

// ResolveSchema returns the stored name of the database that a request names.
func (rc *Receiver) ResolveSchema(ctx context.Context, store SchemaFinder, schema string) (string, error) {
	if schema = cmp.Or(schema, rc.cfg.DefaultSchema); schema == "" {
		return "", Errorf(http.StatusBadRequest, "db is missing: /write?db=public")
	}
	exact, err := store.FindSchema(ctx, schema)
	if errors.Is(err, metasrv.ErrSchemaNotFound) {
		return "", Errorf(http.StatusNotFound, "database not found: %q", schema)
	}
	return exact, err
}
