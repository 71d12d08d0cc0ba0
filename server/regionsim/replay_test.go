package regionsim

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// Each schedule in testdata has failed once, and must pass.
func TestStoredSchedules(t *testing.T) {
	suite.Simulation(t)
	paths, err := filepath.Glob("testdata/*.schedule")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no schedules in testdata: %v", err)
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".schedule"), func(t *testing.T) {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			s, err := parseSchedule(string(text))
			if err != nil {
				t.Fatalf("%s: %v", path, err)
			}
			runAndReport(t, s)
		})
	}
}

// A file must have everything that a seed draws.
func TestScheduleFileIsComplete(t *testing.T) {
	for seed := range uint64(100) {
		want := newSchedule(seed, kinds)
		got, err := parseSchedule(want.file())
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range []*schedule{got, want} {
			for i := range s.events {
				s.events[i].kind.make = nil // functions are never equal
			}
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("schedule.settings lacks a field:\n got %+v\nwant %+v", got, want)
		}
	}
}

func TestInvalidScheduleFile(t *testing.T) {
	for text, want := range map[string]string{
		"# comment\nnode 3":  `line 2: unknown setting "node"`,
		"nodes three":        "line 1: invalid character",
		"latency 3":          "line 1: time: missing unit",
		"event 1 2s flood 3": `line 1: unknown kind of fault "flood"`,
		"event 1 2s crash":   "line 1: want event NUMBER PAUSE KIND SEED",
		"nodes 3":            "the schedule has no tables",
	} {
		if _, err := parseSchedule(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

// setting is a line of a schedule's file. field points into the schedule. A duration is written
// like 1.5s, and any other value as JSON.
type setting struct {
	name  string
	field any
}

// settings returns the fields that newSchedule sets, except for the events. A file that lacks a
// setting leaves its field zero. So the zero value of a new field must keep the earlier behaviour.
func (s *schedule) settings() []setting {
	return []setting{
		{"seed", &s.seed}, // run derives the partitioning of the tables from it
		{"nodes", &s.nodes},
		{"table-replicas", &s.tables},
		{"clock-rates", &s.rates},
		{"latency", &s.latency},
		{"version", &s.version},
		{"released-nodes", &s.releasedNodes},
		{"load-window", &s.loadWindow},
		{"secured", &s.secured},
		{"suspect-after", &s.suspectAfter},
		{"down-after", &s.downAfter},
		{"repair-after", &s.repairAfter},
		{"zones", &s.zones},
		{"copy-limits", &s.limits},
		{"shared-nodes", &s.sharedNodes},
	}
}

func (s setting) String() string {
	if d, ok := s.field.(*time.Duration); ok {
		return s.name + " " + d.String()
	}
	value, err := json.Marshal(s.field)
	if err != nil {
		panic(err)
	}
	return s.name + " " + string(value)
}

func (s setting) parse(value string) (err error) {
	if d, ok := s.field.(*time.Duration); ok {
		*d, err = time.ParseDuration(value)
		return err
	}
	return json.Unmarshal([]byte(value), s.field)
}

// file returns the schedule in the format of testdata.
func (s *schedule) file() string {
	var b strings.Builder
	for _, setting := range s.settings() {
		if !reflect.ValueOf(setting.field).Elem().IsZero() {
			fmt.Fprintln(&b, setting)
		}
	}
	for _, e := range s.events {
		fmt.Fprintln(&b, "event", e.number, e.pause, e.kind.name, e.seed)
	}
	return b.String()
}

// parseSchedule reads the result of schedule.file. It ignores indentation and comment lines.
func parseSchedule(text string) (*schedule, error) {
	s := &schedule{}
	for i, line := range strings.Split(text, "\n") {
		if err := s.parseLine(strings.TrimSpace(line)); err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	if len(s.tables) == 0 {
		return nil, errors.New("the schedule has no tables")
	}
	return s, nil
}

func (s *schedule) parseLine(line string) error {
	if line == "" || strings.HasPrefix(line, "#") {
		return nil
	}
	name, value, _ := strings.Cut(line, " ")
	if name == "event" {
		return s.parseEvent(value)
	}
	for _, setting := range s.settings() {
		if setting.name == name {
			return setting.parse(value)
		}
	}
	return fmt.Errorf("unknown setting %q", name)
}

func (s *schedule) parseEvent(text string) (err error) {
	var e event
	var pause, kind string
	if _, err := fmt.Sscanln(text, &e.number, &pause, &kind, &e.seed); err != nil {
		return fmt.Errorf("want event NUMBER PAUSE KIND SEED: %w", err)
	}
	if e.pause, err = time.ParseDuration(pause); err != nil {
		return err
	}
	i := slices.IndexFunc(kinds, func(k faultKind) bool { return k.name == kind })
	if i < 0 {
		return fmt.Errorf("unknown kind of fault %q", kind)
	}
	e.kind = kinds[i]
	s.events = append(s.events, e)
	return nil
}
