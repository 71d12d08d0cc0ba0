package raftlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/raftfsm/transport"
)

// Logger writes raft's log lines to slog. It lowers the level of lines that are repeated, and of
// errors that are expected.
type Logger struct {
	log  *slog.Logger
	name string
	args []any
	// stopping is set when the member closes or has failed. It demotes all lines to debug, because
	// raft logs the closing of its connections as errors.
	stopping *atomic.Bool
	absent   *absentMembers
	repeats  *repeatFilter
}

// New returns a logger that writes to l.
func New(l *slog.Logger) *Logger {
	return &Logger{
		log: l, stopping: new(atomic.Bool), absent: &absentMembers{names: map[raft.ServerID]string{}},
		repeats: &repeatFilter{loggedAt: map[string]time.Time{}},
	}
}

// Stop demotes all further lines to debug level. Call it when the member closes or has failed.
func (l *Logger) Stop() { l.stopping.Store(true) }

var slogLevels = map[hclog.Level]slog.Level{
	hclog.Trace: slog.LevelDebug - 4,
	hclog.Debug: slog.LevelDebug,
	hclog.Info:  slog.LevelInfo,
	hclog.Warn:  slog.LevelWarn,
	hclog.Error: slog.LevelError,
}

// Log logs msg at level, or at a lower level if the line is expected or repeated.
func (l *Logger) Log(level hclog.Level, msg string, args ...any) {
	to, known := slogLevels[level]
	switch {
	case l.stopping.Load(), hasDroppedRPCError(args):
		to = slog.LevelDebug
	case !known:
		to = slog.LevelInfo
	case strings.HasPrefix(msg, "heartbeat timeout reached"):
		if hadNoLeader(args) {
			to = slog.LevelInfo // the first election after a start, before there was a leader
		} else {
			l.absent.markLeaderSeen()
		}
	case msg == "failed to get log" && slices.Equal(args, []any{"index", uint64(1), "error", raft.ErrLogNotFound}):
		to = slog.LevelDebug // an empty member gets a snapshot
	case msg == "pipelining replication", msg == "aborting pipeline replication":
		to = slog.LevelDebug
	case (msg == "failed to decode incoming command" || msg == "failed to flush response") && hasResetError(args):
		to = slog.LevelDebug // the leader has closed a pipeline with requests in flight
	case msg == "entering leader state":
		l.absent.markLeaderSeen()
	case msg == "failed to make requestVote RPC" && !hasTLSError(args):
		text, waiting := l.absent.recordFailedVote(args, time.Now())
		if waiting || l.repeats.isRepeat(msg, args, time.Now()) {
			to = slog.LevelDebug
		}
		if text != "" {
			l.log.Info("waiting for other members: " + text)
		}
	case slices.Contains(electionRoundMessages, msg):
		if l.absent.recentlyLogged(time.Now()) || l.repeats.isRepeat(msg, args, time.Now()) {
			to = slog.LevelDebug
		}
	case to >= slog.LevelWarn && l.repeats.isRepeat(msg, args, time.Now()):
		to = slog.LevelDebug
	}
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			args[i] = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
	}
	l.log.Log(context.Background(), to, "raft: "+msg, args...)
}

// hasTLSError reports whether args contain a TLS error, which shows that the remote member is
// running.
func hasTLSError(args []any) bool {
	return slices.ContainsFunc(args, func(arg any) bool {
		err, is := arg.(error)
		return is && peernet.IsTLSError(err)
	})
}

// hasResetError reports whether args contain the error for a connection that the other side has
// closed without reading all data.
func hasResetError(args []any) bool {
	return slices.ContainsFunc(args, func(arg any) bool {
		err, is := arg.(error)
		return is && (errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE))
	})
}

// hasDroppedRPCError reports whether args contain the error for an RPC that was dropped because
// this member lost the leadership, or because its pipeline had ended. In the second case, the retry
// logs the cause if it lasts.
func hasDroppedRPCError(args []any) bool {
	return slices.ContainsFunc(args, func(arg any) bool {
		err, is := arg.(error)
		return is && (errors.Is(err, transport.ErrDeposed) || errors.Is(err, transport.ErrTermOver) || errors.Is(err, raft.ErrPipelineShutdown))
	})
}

// electionRoundMessages lists the messages that raft logs in each failed election round, several
// times per second.
var electionRoundMessages = []string{
	"entering candidate state", "pre-vote campaign failed, waiting for election timeout", "Election timeout reached, restarting election",
}

// Trace logs msg at a level below debug.
func (l *Logger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }

// Debug writes a debug line.
func (l *Logger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }

// Info writes an info line.
func (l *Logger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }

// Warn writes a warning.
func (l *Logger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

// Error writes an error.
func (l *Logger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *Logger) enabled(level hclog.Level) bool {
	return l.log.Enabled(context.Background(), slogLevels[level])
}

// IsTrace reports whether trace lines are written.
func (l *Logger) IsTrace() bool { return l.enabled(hclog.Trace) }

// IsDebug reports whether debug lines are written.
func (l *Logger) IsDebug() bool { return l.enabled(hclog.Debug) }

// IsInfo reports whether info lines are written.
func (l *Logger) IsInfo() bool { return l.enabled(hclog.Info) }

// IsWarn reports whether warnings are written.
func (l *Logger) IsWarn() bool { return l.enabled(hclog.Warn) }

// IsError reports whether errors are written.
func (l *Logger) IsError() bool { return l.enabled(hclog.Error) }

// ImpliedArgs returns the key-value pairs that were added by With.
func (l *Logger) ImpliedArgs() []any { return l.args }

// With returns a logger that adds arguments to every line.
func (l *Logger) With(args ...any) hclog.Logger {
	return &Logger{
		log: l.log.With(args...), name: l.name, stopping: l.stopping, absent: l.absent, repeats: l.repeats,
		args: append(l.args[:len(l.args):len(l.args)], args...),
	}
}

// Name returns the logger's name.
func (l *Logger) Name() string { return l.name }

// Named returns a copy of l with name appended to its name.
func (l *Logger) Named(name string) hclog.Logger {
	if l.name != "" {
		name = l.name + "." + name
	}
	return l.ResetNamed(name)
}

// ResetNamed returns a copy of l with the given name.
func (l *Logger) ResetNamed(name string) hclog.Logger {
	return &Logger{log: l.log, name: name, stopping: l.stopping, absent: l.absent, repeats: l.repeats, args: l.args}
}

// SetLevel does nothing, because the slog handler controls the level.
func (l *Logger) SetLevel(hclog.Level) {}

// GetLevel returns the lowest level that is written.
func (l *Logger) GetLevel() hclog.Level {
	for _, level := range []hclog.Level{hclog.Trace, hclog.Debug, hclog.Info, hclog.Warn} {
		if l.enabled(level) {
			return level
		}
	}
	return hclog.Error
}

// StandardLogger returns a log.Logger that writes to l's handler at info level.
func (l *Logger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return slog.NewLogLogger(l.log.Handler(), slog.LevelInfo)
}

// StandardWriter returns a writer that writes lines to this logger.
func (l *Logger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer {
	return l.StandardLogger(nil).Writer()
}
