package main

import (
	"fmt"
	"io"
	"log/slog"

	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/internal/diagnosis"
	"github.com/metasrv/metasrv/server"
)

// logFlags holds --log-level and --log-format.
type logFlags struct {
	level, format string
	// minLevel is the lowest level that the logger logs. It can change while the logger is in use.
	minLevel slog.LevelVar
}

func (f *logFlags) register(flags *pflag.FlagSet, level string) {
	flags.StringVar(&f.level, "log-level", level, "`LEVEL` lowest level that is logged: debug, info, warn or error")
	flags.StringVar(&f.format, "log-format", "text", "`FORMAT` format of log lines: text or json")
}

// validate checks --log-level and --log-format, and sets f.minLevel.
func (f *logFlags) validate() error {
	if err := f.minLevel.UnmarshalText([]byte(f.level)); err != nil {
		return &server.ConfigError{Flag: "log-level", Message: fmt.Sprintf("is %q; it can be debug, info, warn or error", f.level)}
	}
	if f.format != "text" && f.format != "json" {
		return &server.ConfigError{Flag: "log-format", Message: fmt.Sprintf("is %q; it can be text or json", f.format)}
	}
	return nil
}

// applyTo sets cfg.Logger to write to w. It also exposes recent log lines and the effective
// settings to the Debug RPC. Call validate first.
func (f *logFlags) applyTo(cfg *server.Config, w io.Writer, inUse *effectiveSettings) {
	last := diagnosis.NewLogBuffer(diagnosis.DefaultLogBytes)
	// Write to the in-memory buffer first, because MultiWriter stops at the first error and w may
	// be a closed pipe.
	cfg.Logger = f.logger(io.MultiWriter(last, w))
	cfg.LogLines, cfg.Settings = last.Lines, inUse.toConfigFile
}

// logger returns a logger that writes to w. validate must have been called.
func (f *logFlags) logger(w io.Writer) *slog.Logger {
	options := &slog.HandlerOptions{Level: &f.minLevel}
	if f.format == "json" {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}
