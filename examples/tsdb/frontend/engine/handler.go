package engine

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strconv"

	gms "github.com/dolthub/go-mysql-server"
	"github.com/dolthub/go-mysql-server/server"
	"github.com/dolthub/vitess/go/mysql"
	"github.com/dolthub/vitess/go/sqltypes"
	querypb "github.com/dolthub/vitess/go/vt/proto/query"
	"github.com/sirupsen/logrus"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/syntax"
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
	limits     StatementLimits
	memory     *budget.Budget
	prepared   *gms.PreparedDataCache
}

func (h *handler) wrap(inner mysql.Handler) (mysql.Handler, error) {
	var ok bool
	if h.Handler, ok = inner.(*server.Handler); !ok {
		return nil, fmt.Errorf("handler is a %T", inner)
	}
	return h, nil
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
	c.ClientData = &gate{conn: c, limits: h.limits, account: h.memory.Open(), prepared: h.prepared}
	if limit := h.memory.MaxConnections(); h.conns.add(c) > limit {
		refusal := sqlError(mysql.ERConCount, "08004", "too many connections: --max-sql-memory admits %d", limit)
		_ = writeError(c, 0, refusal) // the connection ends anyway
		c.Close()
	}
	c.Conn = loginConn{c.Conn, c}
	h.Handler.NewConnection(c)
}

// ConnectionClosed implements mysql.Handler.
func (h *handler) ConnectionClosed(c *mysql.Conn) {
	h.conns.remove(c)
	gateOf(c).account.Reset()
	h.Handler.ConnectionClosed(c)
}

// ComResetConnection implements mysql.Handler.
func (h *handler) ComResetConnection(c *mysql.Conn) error {
	c.StatusFlags = initialStatusFlags()
	gateOf(c).account.Reset()
	return h.Handler.ComResetConnection(c)
}

// ComInitDB implements mysql.Handler.
func (h *handler) ComInitDB(c *mysql.Conn, schema string) error {
	if err := h.checkTLS(c); err != nil {
		return err
	}
	return h.Handler.ComInitDB(c, schema)
}

// guarded runs a command of the engine. A panic fails only that command.
func (h *handler) guarded(c *mysql.Conn, command func() error) (err error) {
	if err := h.checkTLS(c); err != nil {
		return err
	}
	defer func() {
		if cause := recover(); cause != nil {
			logrus.Errorf("a statement has caused a panic: %v\n%s", cause, debug.Stack())
			err = sqlError(mysql.ERUnknownError, "HY000", "handler caught panic: %v", cause)
		}
	}()
	return withMySQLCode(command())
}

// execute runs a statement in its span.
func (h *handler) execute(ctx context.Context, c *mysql.Conn, send mysql.ResultSpoolFn, statement func(context.Context, mysql.ResultSpoolFn) error) error {
	ctx, span := tracer.Start(context.WithValue(ctx, connKey{}, c.Conn), statementSpanName)
	hasSent, hasCursor := false, gateOf(c).opensCursor
	err := h.guarded(c, func() error {
		return statement(ctx, func(r *sqltypes.Result, more bool) error {
			hasSent = true
			gateOf(c).account.Sent()
			return send(r, more)
		})
	})
	endSpan(span, err)
	if err != nil && hasSent && !hasCursor {
		return abortResult(c, err)
	}
	return err
}

// ComQuery implements mysql.Handler.
func (h *handler) ComQuery(ctx context.Context, c *mysql.Conn, query string, callback mysql.ResultSpoolFn) error {
	return h.execute(ctx, c, formatting(callback), func(ctx context.Context, send mysql.ResultSpoolFn) error {
		return h.Handler.ComQuery(ctx, c, query, send)
	})
}

// ComMultiQuery implements mysql.Handler. After an error it discards the remaining statements,
// because the client treats the error as the end of the response.
func (h *handler) ComMultiQuery(ctx context.Context, c *mysql.Conn, query string, callback mysql.ResultSpoolFn) (rest string, err error) {
	err = h.execute(ctx, c, formatting(callback), func(ctx context.Context, send mysql.ResultSpoolFn) (err error) {
		if rest, err = h.Handler.ComMultiQuery(ctx, c, query, send); err != nil {
			rest = ""
		}
		return err
	})
	return rest, err
}

// ComPrepare implements mysql.Handler.
func (h *handler) ComPrepare(ctx context.Context, c *mysql.Conn, query string, prepare *mysql.PrepareData) (fields []*querypb.Field, err error) {
	err = h.guarded(c, func() (err error) {
		if err = gateOf(c).keepStatement(prepare); err == nil {
			fields, err = h.Handler.ComPrepare(ctx, c, query, prepare)
		}
		return err
	})
	if err != nil {
		gateOf(c).closeStatement(prepare.StatementID)
	}
	return fields, err
}

// ComStmtExecute implements mysql.Handler.
func (h *handler) ComStmtExecute(ctx context.Context, c *mysql.Conn, prepare *mysql.PrepareData, callback func(*sqltypes.Result) error) error {
	spool := func(r *sqltypes.Result, _ bool) error { return callback(r) }
	return h.execute(ctx, c, spool, func(ctx context.Context, send mysql.ResultSpoolFn) error {
		if err := gateOf(c).account.Reserve(syntax.Measure(prepare.PrepareStmt, h.limits.MaxDepth).StackBytes); err != nil {
			return err
		}
		return h.Handler.ComStmtExecute(ctx, c, prepare, func(r *sqltypes.Result) error { return send(r, false) })
	})
}
