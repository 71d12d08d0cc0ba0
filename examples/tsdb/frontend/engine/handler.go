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

// tracer creates a span for each statement, if the process has a tracer provider. The spans don't
// have the text of the statement, which contains data. The engine's own spans would have it.
var tracer = otel.Tracer("github.com/metasrv/metasrv/examples/tsdb/frontend/engine")

const statementSpan = "SQL statement"

// keepSpan is the tracer of the engine. It creates no spans, and keeps the span of the statement in
// the context. The engine's default tracer removes that span. Then the requests to metasrv and to
// datanodes would not belong to the trace.
type keepSpan struct{ noop.Tracer }

// Start implements trace.Tracer.
func (keepSpan) Start(ctx context.Context, _ string, _ ...trace.SpanStartOption) (context.Context, trace.Span) {
	return ctx, noop.Span{}
}

// endSpan ends the span of a statement. If the statement has failed, the span gets MySQL's error
// code.
func endSpan(span trace.Span, err error) {
	if e, ok := errors.AsType[*mysql.SQLError](err); ok {
		spans.Fail(span, strconv.Itoa(e.Num))
	}
	span.End()
}

// handler creates spans, corrects the error codes of the engine, and refuses plaintext.
type handler struct {
	*server.Handler
	// encrypted refuses the statements of clients that don't encrypt.
	encrypted bool
}

func wrapHandler(h mysql.Handler, encrypted bool) (mysql.Handler, error) {
	inner, ok := h.(*server.Handler)
	if !ok {
		return nil, fmt.Errorf("handler is a %T", h)
	}
	return &handler{inner, encrypted}, nil
}

// secureTransportRequired is the error code of MySQL for clients that must encrypt.
const secureTransportRequired = 3159

// check returns an error if a client must encrypt, but doesn't. The engine tells such a client
// during the login that it needs TLS, but doesn't end the connection.
func (h *handler) check(c *mysql.Conn) error {
	if h.encrypted && !c.TLSEnabled() {
		return mysql.NewSQLError(secureTransportRequired, mysql.SSUnknownSQLState, "the client must use TLS")
	}
	return nil
}

// ComInitDB implements mysql.Handler.
func (h *handler) ComInitDB(c *mysql.Conn, schema string) error {
	if err := h.check(c); err != nil {
		return err
	}
	return h.Handler.ComInitDB(c, schema)
}

// ComQuery implements mysql.Handler.
func (h *handler) ComQuery(ctx context.Context, c *mysql.Conn, query string, callback mysql.ResultSpoolFn) (err error) {
	if err := h.check(c); err != nil {
		return err
	}
	ctx, span := tracer.Start(ctx, statementSpan)
	defer func() { endSpan(span, err) }()
	return withMySQLCode(h.Handler.ComQuery(ctx, c, query, callback))
}

// ComMultiQuery implements mysql.Handler. After an error, it returns no remaining statements. The
// connection would run them, although the client treats the error as the end of the response.
func (h *handler) ComMultiQuery(
	ctx context.Context, c *mysql.Conn, query string, callback mysql.ResultSpoolFn,
) (rest string, err error) {
	if err := h.check(c); err != nil {
		return "", err
	}
	ctx, span := tracer.Start(ctx, statementSpan)
	defer func() { endSpan(span, err) }()
	rest, err = h.Handler.ComMultiQuery(ctx, c, query, callback)
	if err != nil {
		return "", withMySQLCode(err)
	}
	return rest, nil
}

// ComPrepare implements mysql.Handler.
func (h *handler) ComPrepare(
	ctx context.Context, c *mysql.Conn, query string, prepare *mysql.PrepareData,
) ([]*querypb.Field, error) {
	if err := h.check(c); err != nil {
		return nil, err
	}
	fields, err := h.Handler.ComPrepare(ctx, c, query, prepare)
	return fields, withMySQLCode(err)
}

// ComStmtExecute implements mysql.Handler.
func (h *handler) ComStmtExecute(
	ctx context.Context, c *mysql.Conn, prepare *mysql.PrepareData, callback func(*sqltypes.Result) error,
) (err error) {
	ctx, span := tracer.Start(ctx, statementSpan)
	defer func() { endSpan(span, err) }()
	return withMySQLCode(h.Handler.ComStmtExecute(ctx, c, prepare, callback))
}
