// Package ctl holds what all commands of one metactl invocation share: the streams, the global
// flags, the credentials and the client. Commands take an Env as an argument, and this package
// imports none of them.
package ctl

import (
	"crypto/tls"
	"io"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
)

// The defaults of the flags and timeouts.
const (
	DefaultEndpoint = "127.0.0.1:3002"
	DefaultTimeout  = 5 * time.Second

	// DefaultProbeTimeout limits the endpoint probes that diagnose a failed command. It is short,
	// because the user has already waited for the command.
	DefaultProbeTimeout = time.Second
	// defaultCompletionTimeout limits the cluster lookups for shell completion.
	defaultCompletionTimeout = 2 * time.Second
)

// Streams holds the standard input, output and error of metactl.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
	// Interactive is true if standard input is a terminal.
	Interactive bool
	// ErrRedirected is true if standard error is not a terminal.
	ErrRedirected bool
	// TerminalSize returns the terminal size, or false if standard output is not a terminal. A nil
	// function also means no terminal.
	TerminalSize func() (width, height int, terminal bool)
}

// Env holds the streams, global flags and credentials of one metactl invocation.
type Env struct {
	In io.Reader
	// Interactive and TerminalSize are copied from streams.
	Interactive  bool
	TerminalSize func() (width, height int, terminal bool)
	Out, Err     *output.Printer
	// ProbeTimeout limits the endpoint probes that diagnose a failed command.
	ProbeTimeout time.Duration
	// CompletionTimeout limits the cluster lookups for shell completion.
	CompletionTimeout time.Duration
	// Environ is the environment, a list of NAME=value.
	Environ []string
	// Color is true if a terminal may get colors.
	Color bool

	Endpoints []string
	// tls and credential hold the TLS files and the auth token. dialOptions and HTTPSConfig are
	// derived from them. HTTPSConfig is nil without TLS.
	tls         client.TLSFiles
	credential  credential
	dialOptions []grpc.DialOption
	HTTPSConfig *tls.Config
	Timeout     time.Duration
	Format      string
	Stale       bool
	// getenv looks up an environment variable.
	getenv func(string) string

	// Table is the table named on the command line, if any. It is used to suggest similar names.
	Table metasrv.TableName
	// ConfirmedTable is true once a question has shown a table, so its name was typed correctly.
	ConfirmedTable bool
	// Wait is the value of --wait. Completion tells when the change of the command is complete.
	Wait       await.Flag
	Completion await.Condition
	// span traces the whole command. It is nil until the command line is parsed.
	span trace.Span
}

// NewEnv returns an Env with the given streams and the default timeouts.
func NewEnv(s Streams) *Env {
	e := &Env{
		In: s.In, Interactive: s.Interactive, TerminalSize: s.TerminalSize,
		Out: output.NewPrinter(s.Out), Err: output.NewPrinter(s.Err),
		ProbeTimeout: DefaultProbeTimeout, CompletionTimeout: defaultCompletionTimeout, Timeout: DefaultTimeout,
	}
	if s.TerminalSize != nil {
		_, _, e.Out.Terminal = s.TerminalSize()
		e.Err.Terminal = e.Out.Terminal && !s.ErrRedirected
	}
	return e
}
