package main

import (
	"bytes"
	"fmt"
	"net/url"
	"strings"
	"sync"

	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/cmd/internal/configfile"
	"github.com/metasrv/metasrv/server"
)

// effectiveSettings records the effective settings of the process and their sources, for debug
// bundles.
type effectiveSettings struct {
	mu      sync.Mutex
	entries []effectiveSetting
}

type effectiveSetting struct {
	name string
	// line is the setting in configuration file syntax, with secrets redacted.
	line string
	// source is the source of the value, such as "command line". It is empty for a default.
	source string
}

// collectSettings collects the effective settings from flags, omitting empty values.
func collectSettings(flags *pflag.FlagSet, from *configSources) *effectiveSettings {
	s := &effectiveSettings{}
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name != configFlag && f.Name != "help" && f.Value.String() != "" {
			s.entries = append(s.entries, newEffectiveSetting(f, from))
		}
	})
	return s
}

func newEffectiveSetting(f *pflag.Flag, from *configSources) effectiveSetting {
	return effectiveSetting{name: f.Name, line: configfile.FormatSetting(f, redactURL), source: from.origin(f)}
}

// update records the new value of f after a configuration reload.
func (s *effectiveSettings) update(f *pflag.Flag, from *configSources) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, old := range s.entries {
		if old.name == f.Name {
			s.entries[i] = newEffectiveSetting(f, from)
			return
		}
	}
	s.entries = append(s.entries, newEffectiveSetting(f, from))
}

// toConfigFile returns the settings as a configuration file. The defaults come last.
func (s *effectiveSettings) toConfigFile() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	var set, defaults bytes.Buffer
	for _, one := range s.entries {
		if one.source == "" {
			defaults.WriteString(one.line + "\n")
			continue
		}
		fmt.Fprintf(&set, "%s  # %s\n", one.line, one.source)
	}
	return fmt.Appendf(nil, "# The settings in use. What follows the host in a URL is replaced by %s, because it may have secrets.\n%s\n# Defaults:\n%s",
		redactedPlaceholder, &set, &defaults)
}

// origin returns the source of f's value: "command line", FILE:LINE or an environment variable. It
// returns "" for a default.
func (s *configSources) origin(f *pflag.Flag) string {
	if !f.Changed {
		return ""
	}
	for _, t := range s.commandLine {
		if t.name == f.Name {
			return "command line"
		}
	}
	if s.isFromFile(f.Name) {
		setting, _ := s.file.Get(f.Name)
		return fmt.Sprintf("%s:%d", s.path, setting.Line)
	}
	return server.EnvName(f.Name)
}

// redactedPlaceholder is the placeholder for the parts of a value that may contain secrets.
const redactedPlaceholder = "HIDDEN"

// redactURL redacts everything but the scheme and host of a URL, because --platform-url may
// embed a token. Other values, including s3:// locations, contain no secrets and are returned
// unchanged.
func redactURL(value string) string {
	if !strings.Contains(value, "://") || strings.HasPrefix(value, "s3://") {
		return value
	}
	u, err := url.Parse(value)
	if err != nil {
		return redactedPlaceholder
	}
	if plain := u.Scheme + "://" + u.Host; value == plain || value == plain+"/" {
		return value
	}
	return u.Scheme + "://" + u.Host + "/" + redactedPlaceholder
}
