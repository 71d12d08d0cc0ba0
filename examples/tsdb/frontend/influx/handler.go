package influx

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/metasrv/metasrv"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/ingest"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/points"
)

// DefaultMaxBody is the default for Config.MaxBody, in bytes.
const DefaultMaxBody = ingest.DefaultMaxBody

// Store is the subset of cluster.Cluster that the Handler uses.
type Store interface {
	Schemas(ctx context.Context) ([]string, error)
	// FindSchema looks up a schema case-insensitively and returns its stored name, or
	// metasrv.ErrSchemaNotFound.
	FindSchema(ctx context.Context, schema string) (string, error)
	CreateSchema(ctx context.Context, schema string) error
	Name(schema, table string) metasrv.TableName
	Table(ctx context.Context, name metasrv.TableName) (*cluster.Table, error)
	CreateTable(ctx context.Context, t *cluster.NewTable) error
	// Reserve returns an empty memory reservation, which the caller grows as it buffers a write.
	Reserve() *cluster.Reservation
	// Busy reports whether the queue of any region would reject a write of the given size. If it
	// returns false, the caller can skip the more expensive Overloaded check.
	Busy(bytes int) bool
	// Overloaded returns cluster.OverloadedError if a write would be rejected. bytes is the write's
	// total size, and sample is a subset of its rows.
	Overloaded(ctx context.Context, bytes int, sample ...cluster.Insert) error
	// Write returns nil once all rows are acknowledged. Under overload it stores nothing and
	// returns cluster.OverloadedError.
	Write(ctx context.Context, inserts ...cluster.Insert) error
}

// Config configures a Handler. All fields are optional.
type Config struct {
	// MaxBody is the maximum size of a request body after decompression, in bytes. The default is
	// 32 MiB.
	MaxBody int64
	// BodyTimeout is how long a client may pause while it sends a body. The default is 30 s.
	BodyTimeout time.Duration
	// DefaultSchema is the schema for requests that don't specify a database. If it is empty, such
	// requests are refused.
	DefaultSchema string
	// Partitions is the partition count for automatically created tables. Rows are distributed by
	// the hash of their tags. The default is 1.
	Partitions uint32
	// Logger, if not nil, logs server-side write errors.
	Logger *slog.Logger
}

// Handler serves InfluxDB write requests, and the ping and setup queries that clients send before
// writing.
type Handler struct {
	store    Store
	receiver *ingest.Receiver
	writer   points.Writer
}

// New returns a Handler that writes to the store.
func New(store Store, cfg Config) *Handler {
	receiver := ingest.New(ingest.Config{
		SpanName: "line protocol write", TooLargeAdvice: "send its lines in several requests",
		MaxBody: cfg.MaxBody, BodyTimeout: cfg.BodyTimeout, DefaultSchema: cfg.DefaultSchema, Logger: cfg.Logger,
	})
	writer := points.Writer{Store: store, CreatedBy: "line protocol", Partitions: cfg.Partitions}
	return &Handler{store: store, writer: writer, receiver: receiver}
}

// Register adds the InfluxDB HTTP endpoints to mux.
func (h *Handler) Register(mux *http.ServeMux) {
	mux.HandleFunc("/write", func(w http.ResponseWriter, r *http.Request) {
		h.serveWrite(w, r, r.URL.Query().Get("db"), r.URL.Query().Get("rp"), errorBodyV1)
	})
	mux.HandleFunc("/api/v2/write", func(w http.ResponseWriter, r *http.Request) {
		database, policy, _ := strings.Cut(r.URL.Query().Get("bucket"), "/")
		h.serveWrite(w, r, database, policy, errorBodyV2)
	})
	mux.HandleFunc("/query", h.serveQuery)
	mux.HandleFunc("/ping", func(w http.ResponseWriter, _ *http.Request) {
		// Report InfluxDB 1.8, because clients use this header to choose their write format.
		w.Header().Set("X-Influxdb-Version", "1.8")
		w.Header().Set("X-Influxdb-Build", "tsdb")
		w.WriteHeader(http.StatusNoContent)
	})
}
