package main

import (
	"errors"
	"log/slog"
	"strings"

	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/server"
)

// configReloader reloads the configuration of a running member on SIGHUP.
type configReloader struct {
	sources *configSources
	server  *server.Server
	logs    *logFlags
	log     *slog.Logger
	// currentValues maps each flag name to its currently effective value.
	currentValues map[string]string
	// effective is the copy of the settings that goes into debug bundles.
	effective *effectiveSettings
}

// isReloadable reports whether a flag can change while a member runs.
func isReloadable(flag string) bool { return flag == "log-level" || server.Reloadable(flag) }

// reload reloads the configuration file and the certificates. If either is invalid, it logs the
// errors and keeps the current settings.
func (r *configReloader) reload() {
	m, flags := newServerFlagSet()
	from, err := r.sources.reload(flags)
	if err == nil {
		cfg, wrong := m.config()
		if err = from.addFilePositions(errors.Join(wrong, cfg.ValidateSettings())); err == nil {
			err = from.addFilePositions(r.server.Reload(&cfg))
		}
		if err == nil {
			level := m.logs.minLevel.Level()
			r.logs.minLevel.Set(min(level, slog.LevelInfo)) // log the reload at any --log-level
			r.recordChanges(flags, from, &cfg)
			r.logs.minLevel.Set(level)
			return
		}
	}
	for _, e := range splitErrors(err) {
		r.log.Error("the configuration can't be read again; the earlier settings stay in use", "error", e)
	}
}

// recordChanges records and logs the applied changes, and warns about changes that need a restart.
func (r *configReloader) recordChanges(flags *pflag.FlagSet, from *configSources, cfg *server.Config) {
	var changed, later []string
	flags.VisitAll(func(f *pflag.Flag) {
		value := f.Value.String()
		switch {
		case value == r.currentValues[f.Name]:
		case f.Name == "log-level" || r.server.Reloadable(f.Name, cfg):
			changed = append(changed, f.Name+"="+value)
			r.currentValues[f.Name] = value
			r.effective.update(f, from)
		default:
			later = append(later, f.Name)
		}
	})
	r.log.Info("read the configuration again", "file", r.sources.path, "changed", strings.Join(changed, " "))
	if len(later) > 0 {
		r.log.Warn("some settings have changed in the configuration, but need a restart", "settings", strings.Join(later, " "))
	}
}

// flagValues returns the current flag values, keyed by flag name.
func flagValues(flags *pflag.FlagSet) map[string]string {
	values := map[string]string{}
	flags.VisitAll(func(f *pflag.Flag) { values[f.Name] = f.Value.String() })
	return values
}
