package engine

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/dolthub/go-mysql-server/server"
	"github.com/dolthub/vitess/go/mysql"
	"github.com/dolthub/vitess/go/sqltypes"
	querypb "github.com/dolthub/vitess/go/vt/proto/query"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/metasrv/metasrv/examples/tsdb/internal/spans"
)

// tracer creates a span for each statement if tracing is enabled. The spans omit the statement
// text, which contains user data; go-mysql-server's own spans would include it.
var tracer = otel.Tracer("github.com/metasrv/metasrv/examples/tsdb/frontend/engine")

const statementSpanName = "SQL statement"

// passthroughTracer is a no-op tracer for go-mysql-server that leaves the context unchanged. The
// default tracer would drop the statement's span, which would detach RPCs to metasrv and datanodes
// from the trace.
type passthroughTracer struct{ noop.Tracer }

// Start implements trace.Tracer.
func (passthroughTracer) Start(ctx context.Context, _ string, _ ...trace.SpanStartOption) (context.Context, trace.Span) {
	return ctx, noop.Span{}
}

// endSpan ends a statement's span, and records the MySQL error code of err, if any.
func endSpan(span trace.Span, err error) {
	if e, ok := errors.AsType[*mysql.SQLError](err); ok {
		spans.MarkFailed(span, strconv.Itoa(e.Num))
	}
	span.End()
}

// handler wraps go-mysql-server's handler to add tracing, correct error codes and enforce TLS.
type handler struct {
	*server.Handler
	// requireTLS makes the handler reject statements on plaintext connections.
	requireTLS bool
	conns      *connSet
}

func wrapHandler(h mysql.Handler, requireTLS bool, conns *connSet) (mysql.Handler, error) {
	inner, ok := h.(*server.Handler)
	if !ok {
		return nil, fmt.Errorf("handler is a %T", h)
	}
	return &handler{inner, requireTLS, conns}, nil
}

// erSecureTransportRequired is MySQL's error code ER_SECURE_TRANSPORT_REQUIRED.
const erSecureTransportRequired = 3159

// checkTLS returns an error if TLS is required but c is plaintext. Each command must be checked,
// because go-mysql-server rejects a plaintext login but leaves the connection open.
func (h *handler) checkTLS(c *mysql.Conn) error {
	if h.requireTLS && !c.TLSEnabled() {
		return mysql.NewSQLError(erSecureTransportRequired, mysql.SSUnknownSQLState, "the client must use TLS")
	}
	return nil
}

// NewConnection implements mysql.Handler.
func (h *handler) NewConnection(c *mysql.Conn) {
	c.StatusFlags = initialStatusFlags()
	h.conns.add(c)
	h.Handler.NewConnection(c)
}

// ConnectionClosed implements mysql.Handler.
func (h *handler) ConnectionClosed(c *mysql.Conn) {
	h.conns.remove(c)
	h.Handler.ConnectionClosed(c)
}

// ComResetConnection implements mysql.Handler.
func (h *handler) ComResetConnection(c *mysql.Conn) error {
	c.StatusFlags = initialStatusFlags()
	return h.Handler.ComResetConnection(c)
}

// ComInitDB implements mysql.Handler.
func (h *handler) ComInitDB(c *mysql.Conn, schema string) error {
	if err := h.checkTLS(c); err != nil {
		return err
	}
	return h.Handler.ComInitDB(c, schema)
}

// ComQuery implements mysql.Handler.
func (h *handler) ComQuery(ctx context.Context, c *mysql.Conn, query string, callback mysql.ResultSpoolFn) (err error) {
	if err := h.checkTLS(c); err != nil {
		return err
	}
	ctx, span := tracer.Start(context.WithValue(ctx, connKey{}, c.Conn), statementSpanName)
	defer func() { endSpan(span, err) }()
	return withMySQLCode(h.Handler.ComQuery(ctx, c, query, formatting(callback)))
}

// ComMultiQuery implements mysql.Handler. After an error it discards the remaining statements,
// because the client treats the error as the end of the response.
func (h *handler) ComMultiQuery(
	ctx context.Context, c *mysql.Conn, query string, callback mysql.ResultSpoolFn,
) (rest string, err error) {
	if err := h.checkTLS(c); err != nil {
		return "", err
	}
	ctx, span := tracer.Start(context.WithValue(ctx, connKey{}, c.Conn), statementSpanName)
	defer func() { endSpan(span, err) }()
	rest, err = h.Handler.ComMultiQuery(ctx, c, query, formatting(callback))
	if err != nil {
		return "", withMySQLCode(err)
	}
	return rest, nil
}

// ComPrepare implements mysql.Handler.
func (h *handler) ComPrepare(
	ctx context.Context, c *mysql.Conn, query string, prepare *mysql.PrepareData,
) ([]*querypb.Field, error) {
	if err := h.checkTLS(c); err != nil {
		return nil, err
	}
	fields, err := h.Handler.ComPrepare(ctx, c, query, prepare)
	return fields, withMySQLCode(err)
}

// ComStmtExecute implements mysql.Handler.
func (h *handler) ComStmtExecute(
	ctx context.Context, c *mysql.Conn, prepare *mysql.PrepareData, callback func(*sqltypes.Result) error,
) (err error) {
	ctx, span := tracer.Start(context.WithValue(ctx, connKey{}, c.Conn), statementSpanName)
	defer func() { endSpan(span, err) }()
	return withMySQLCode(h.Handler.ComStmtExecute(ctx, c, prepare, callback))
}
