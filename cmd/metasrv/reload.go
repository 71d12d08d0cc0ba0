package main

import (
	"errors"
	"log/slog"
	"strings"

	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/server"
)

// reloader changes the settings of a running member.
type reloader struct {
	sources *sources
	server  *server.Server
	logs    *logFlags
	log     *slog.Logger
	// used has the value of each flag that is in use.
	used map[string]string
	// inUse has the same settings in readable form.
	inUse *settings
}

// reloadable reports whether a flag can change while a member runs.
func reloadable(flag string) bool { return flag == "log-level" || server.Reloadable(flag) }

// reload reads the configuration file and the certificates again. If one of them is faulty, all
// settings stay as they are.
func (r *reloader) reload() {
	m, flags := flagsOfMember()
	from, err := r.sources.reload(flags)
	if err == nil {
		cfg, wrong := m.config()
		if err = from.locate(errors.Join(wrong, cfg.ValidateSettings())); err == nil {
			err = from.locate(r.server.Reload(&cfg))
		}
		if err == nil {
			level := m.logs.minLevel.Level()
			r.logs.minLevel.Set(min(level, slog.LevelInfo)) // so that the report is seen
			r.report(flags, from, &cfg)
			r.logs.minLevel.Set(level)
			return
		}
	}
	for _, e := range splitErrors(err) {
		r.log.Error("the configuration can't be read again; the earlier settings stay in use", "error", e)
	}
}

// report logs which settings have changed, and which changes need a restart.
func (r *reloader) report(flags *pflag.FlagSet, from *sources, cfg *server.Config) {
	var changed, later []string
	flags.VisitAll(func(f *pflag.Flag) {
		value := f.Value.String()
		switch {
		case value == r.used[f.Name]:
		case f.Name == "log-level" || r.server.Reloadable(f.Name, cfg):
			changed = append(changed, f.Name+"="+value)
			r.used[f.Name] = value
			r.inUse.change(f, from)
		default:
			later = append(later, f.Name)
		}
	})
	r.log.Info("read the configuration again", "file", r.sources.path, "changed", strings.Join(changed, " "))
	if len(later) > 0 {
		r.log.Warn("some settings have changed in the configuration, but need a restart", "settings", strings.Join(later, " "))
	}
}

// valuesOf returns the value of each flag.
func valuesOf(flags *pflag.FlagSet) map[string]string {
	values := map[string]string{}
	flags.VisitAll(func(f *pflag.Flag) { values[f.Name] = f.Value.String() })
	return values
}
