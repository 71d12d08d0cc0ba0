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

// settings records the effective settings of the process and their sources, for debug bundles.
type settings struct {
	mu   sync.Mutex
	used []usedSetting
}

type usedSetting struct {
	name string
	// line is the setting in configuration file syntax, with secrets redacted.
	line string
	// from is the source of the value, such as "command line". It is empty for a default.
	from string
}

// settingsOf collects the effective settings from flags, omitting empty values.
func settingsOf(flags *pflag.FlagSet, from *sources) *settings {
	s := &settings{}
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name != configFlag && f.Name != "help" && f.Value.String() != "" {
			s.used = append(s.used, usedSettingOf(f, from))
		}
	})
	return s
}

func usedSettingOf(f *pflag.Flag, from *sources) usedSetting {
	return usedSetting{name: f.Name, line: configfile.Line(f, withoutSecrets), from: from.origin(f)}
}

// change records the new value of f after a configuration reload.
func (s *settings) change(f *pflag.Flag, from *sources) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, old := range s.used {
		if old.name == f.Name {
			s.used[i] = usedSettingOf(f, from)
			return
		}
	}
	s.used = append(s.used, usedSettingOf(f, from))
}

// text returns the settings as a configuration file. The defaults come last.
func (s *settings) text() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	var set, defaults bytes.Buffer
	for _, one := range s.used {
		if one.from == "" {
			defaults.WriteString(one.line + "\n")
			continue
		}
		fmt.Fprintf(&set, "%s  # %s\n", one.line, one.from)
	}
	return fmt.Appendf(nil, "# The settings in use. What follows the host in a URL is replaced by %s, because it may have secrets.\n%s\n# Defaults:\n%s",
		redacted, &set, &defaults)
}

// origin returns the source of f's value: "command line", FILE:LINE or an environment variable. It
// returns "" for a default.
func (s *sources) origin(f *pflag.Flag) string {
	if !f.Changed {
		return ""
	}
	for _, t := range s.commandLine {
		if t.name == f.Name {
			return "command line"
		}
	}
	if s.fromFile(f.Name) {
		setting, _ := s.file.Get(f.Name)
		return fmt.Sprintf("%s:%d", s.path, setting.Line)
	}
	return server.EnvName(f.Name)
}

// redacted is the placeholder for the parts of a value that may contain secrets.
const redacted = "HIDDEN"

// withoutSecrets redacts everything but the scheme and host of a URL, because --platform-url may
// embed a token. Other values, including s3:// locations, contain no secrets and are returned
// unchanged.
func withoutSecrets(value string) string {
	if !strings.Contains(value, "://") || strings.HasPrefix(value, "s3://") {
		return value
	}
	u, err := url.Parse(value)
	if err != nil {
		return redacted
	}
	if plain := u.Scheme + "://" + u.Host; value == plain || value == plain+"/" {
		return value
	}
	return u.Scheme + "://" + u.Host + "/" + redacted
}
