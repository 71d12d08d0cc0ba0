package engine

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"runtime/debug"
	"sync"

	gms "github.com/dolthub/go-mysql-server"
	"github.com/dolthub/go-mysql-server/server"
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/analyzer"
	"github.com/dolthub/go-mysql-server/sql/rowexec"
	"github.com/sirupsen/logrus"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/planfix"
)

// rowexecBuilder builds row iterators for go-mysql-server's built-in plan nodes.
var rowexecBuilder = rowexec.DefaultBuilder

// The ids of this package's analyzer rules start at 1000, to avoid go-mysql-server's built-in ids.
const (
	rejectUnsupportedRuleID analyzer.RuleId = 1000 + iota
	mysqlCompatRuleID
	showPartitionsRuleID
	disableSingleRowRuleID
)

// Server is a MySQL server.
type Server struct {
	engine *gms.Engine
	server *server.Server
	conns  *connSet
	done   chan struct{}
}

// Encryption configures TLS for MySQL clients, which connect in plaintext and then upgrade.
type Encryption struct {
	// TLS is the server's TLS configuration. nil disables TLS.
	TLS *tls.Config
	// Required refuses clients that don't switch to TLS.
	Required bool
}

// New returns a server for the listener and takes ownership of the listener. Call Serve to start
// the server.
//
// The server accepts every user and password, so the listener should be on a loopback address. The
// engine keeps state in package variables, so a process should have only one Server at a time.
// New also lowers Go's soft memory limit to fit the machine, and allows stacks of 1 GiB.
func New(l net.Listener, store Store, encryption Encryption, logger *slog.Logger) (*Server, error) {
	return NewWithLimits(l, store, encryption, StatementLimits{}, logger)
}

// NewWithLimits is like New, with other limits than the defaults. The caller validates them.
func NewWithLimits(l net.Listener, store Store, encryption Encryption, limits StatementLimits, logger *slog.Logger) (*Server, error) {
	applyGlobalSettings(logger)
	limits = limits.withDefaults()
	if err := sql.SystemVariables.AssignValues(map[string]any{"max_allowed_packet": limits.MaxBytes}); err != nil {
		return nil, fmt.Errorf("limit the size of statements: %w", err)
	}
	a := analyzer.NewBuilder(&databaseProvider{store}).
		AddPreAnalyzeRule(rejectUnsupportedRuleID, rejectUnsupportedStatements).
		AddPreAnalyzeRule(mysqlCompatRuleID, planfix.Rule).
		AddPostAnalyzeRule(showPartitionsRuleID, addPartitionsToShowCreate).
		AddPostAnalyzeRule(disableSingleRowRuleID, disableSingleRowOptimization).
		Build()
	planfix.ReplaceWrongRules(a)
	a.ExecBuilder = withPushdown(planfix.NewExecutor(), store)
	a.Catalog.InfoSchema = informationSchema{a.Catalog.InfoSchema, store}
	e := gms.New(a, &gms.Config{VersionPostfix: "tsdb"})
	e.Parser = parser{e.Parser, a.Catalog}
	a.Parser = e.Parser
	conns := &connSet{open: map[uint32]net.Conn{}}
	h := &handler{requireTLS: encryption.Required, conns: conns, limits: limits, memory: budget.New(limits.MaxMemory), prepared: e.PreparedDataCache}
	s, err := server.NewServerWithHandler(
		server.Config{
			Protocol: "tcp", Address: l.Addr().String(), Listener: l, Version: "8.0.33-tsdb",
			TLSConfig: encryption.TLS, RequireSecureTransport: encryption.Required, Tracer: passthroughTracer{},
			ProtocolListenerFactory: newGatedListener,
		},
		e, sql.NewContext, newSession, nil, h.wrap)
	if err != nil {
		return nil, fmt.Errorf("mysql server on %s: %w", l.Addr(), err)
	}
	return &Server{engine: e, server: s, conns: conns, done: make(chan struct{})}, nil
}

// Serve accepts connections until Close or Shutdown.
func (s *Server) Serve() error {
	defer close(s.done)
	return s.server.Start()
}

var globalSettingsOnce sync.Once

// applyGlobalSettings sets go-mysql-server's global settings, once per process. It redirects
// logging, sets the time zone to UTC, and blocks SQL access to server files.
func applyGlobalSettings(logger *slog.Logger) {
	globalSettingsOnce.Do(func() {
		redirectEngineLogs(logger)
		registerReadVariables()
		debug.SetMaxStack(maxStackBytes)
		// The engine doubles this buffer until it holds the whole result. An empty one stays empty.
		sql.ByteBufPool.New = func() any { return sql.NewByteBuffer(0) }
		if err := sql.SystemVariables.AssignValues(map[string]any{
			"time_zone":        "+00:00",
			"secure_file_priv": "/dev/null",
		}); err != nil {
			panic(err) // the engine has these variables, and the values have the right types
		}
	})
}

// redirectEngineLogs redirects go-mysql-server's log to logger. Warnings are lowered to debug
// level, because go-mysql-server warns about every failed statement, and the client already
// receives that error.
func redirectEngineLogs(logger *slog.Logger) {
	logrus.SetOutput(discardWriter{})
	logrus.SetLevel(logrus.WarnLevel)
	logrus.AddHook(logHook{logger})
}

type discardWriter struct{}

// Write implements io.Writer.
func (discardWriter) Write(p []byte) (int, error) { return len(p), nil }

type logHook struct{ logger *slog.Logger }

// Levels implements logrus.Hook.
func (logHook) Levels() []logrus.Level { return logrus.AllLevels }

// Fire implements logrus.Hook.
func (h logHook) Fire(e *logrus.Entry) error {
	level := slog.LevelDebug
	if e.Level < logrus.WarnLevel {
		level = slog.LevelWarn
	}
	args := []any{"component", "sql"}
	if err, ok := e.Data[logrus.ErrorKey]; ok {
		args = append(args, "error", err)
	}
	h.logger.Log(context.Background(), level, e.Message, args...)
	return nil
}
