package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

const (
	// scrapeInterval is the time between two scrapes in a recording.
	scrapeInterval = 15 * time.Second
	rulesFile      = "../../../deploy/prometheus/metasrv.rules.yaml"
)

// scrape has the values of all series at one time.
type scrape map[string]string

// sum adds the values of the series whose names match a pattern from their beginning.
func (s scrape) sum(pattern string) (sum float64) {
	matches := regexp.MustCompile("^" + pattern)
	for series, value := range s {
		if matches.MatchString(series) {
			v, _ := strconv.ParseFloat(value, 64)
			sum += v
		}
	}
	return sum
}

// recording has the metrics of all members, as Prometheus would store them.
type recording struct {
	t       *testing.T
	members []*member
	// series has a value for each scrape, in the notation of promtool.
	series  map[string][]string
	scrapes int
	last    scrape
}

// metrics returns a member's metrics page, or "" if it doesn't respond.
func (m *member) metrics() string {
	resp, err := http.Get("http://" + m.HTTP + "/metrics")
	if err != nil {
		return ""
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return ""
	}
	return string(text)
}

// checkNames has promtool check the names and the help texts of all metrics.
func (r *recording) checkNames(promtool string) {
	r.t.Helper()
	for _, m := range r.members {
		cmd := exec.Command(promtool, "check", "metrics")
		cmd.Stdin = strings.NewReader(m.metrics())
		if out, err := cmd.CombinedOutput(); err != nil {
			r.t.Errorf("promtool on the metrics of %s: %v\n%s", m.ID, err, out)
		}
	}
}

// scrape reads the metrics of all members.
func (r *recording) scrape() scrape {
	s := scrape{}
	for _, m := range r.members {
		target := fmt.Sprintf("instance=%q, job=%q", m.ID, "metasrv")
		text := m.metrics()
		if s["up{"+target+"}"] = "1"; text == "" {
			s["up{"+target+"}"] = "0"
		}
		for line := range strings.Lines(text) {
			series, value, ok := strings.Cut(strings.TrimSpace(line), " ")
			if strings.HasPrefix(line, "#") || !ok {
				continue
			}
			name, labels, _ := strings.Cut(strings.TrimSuffix(series, "}"), "{")
			s[name+"{"+strings.TrimSuffix(target+", "+labels, ", ")+"}"] = value
		}
	}
	return s
}

// add adds a scrape to the recording.
func (r *recording) add(s scrape) {
	for series := range s {
		if r.series[series] == nil {
			r.series[series] = slices.Repeat([]string{"_"}, r.scrapes)
		}
	}
	for series, values := range r.series {
		value, is := s[series]
		if !is {
			value = "stale"
		}
		r.series[series] = append(values, value)
	}
	r.last = s
	r.scrapes++
}

// await adds the first scrape that meets a condition.
func (r *recording) await(what string, condition func(scrape) bool) {
	r.t.Helper()
	eventually(r.t, what, func() bool {
		s := r.scrape()
		if condition(s) {
			r.add(s)
			return true
		}
		return false
	})
}

// hold repeats the last scrape for a time.
func (r *recording) hold(d time.Duration) {
	for range d / scrapeInterval {
		r.add(r.last)
	}
}

// now returns the time of the last scrape.
func (r *recording) now() time.Duration { return time.Duration(r.scrapes-1) * scrapeInterval }

// expectation is a query, and its result at a time of the recording.
type expectation struct {
	query   string
	at      time.Duration
	samples []sample
}

type sample struct {
	Labels string  `json:"labels"`
	Value  float64 `json:"value"`
}

// check has promtool compare the results of queries on the recording.
func (r *recording) check(promtool string, expect []expectation) {
	r.t.Helper()
	type series struct {
		Series string `json:"series"`
		Values string `json:"values"`
	}
	type query struct {
		Expr     string   `json:"expr"`
		EvalTime string   `json:"eval_time"`
		Samples  []sample `json:"exp_samples"`
	}
	var test struct {
		Interval string   `json:"interval"`
		Series   []series `json:"input_series"`
		Queries  []query  `json:"promql_expr_test"`
	}
	test.Interval = scrapeInterval.String()
	for name, values := range r.series {
		test.Series = append(test.Series, series{name, strings.Join(values, " ")})
	}
	for _, e := range expect {
		test.Queries = append(test.Queries, query{e.query, e.at.String(), e.samples})
	}
	rules, err := filepath.Abs(rulesFile)
	if err != nil {
		r.t.Fatal(err)
	}
	text, err := json.Marshal(map[string]any{"rule_files": []string{rules}, "evaluation_interval": scrapeInterval.String(), "tests": []any{test}})
	if err != nil {
		r.t.Fatal(err)
	}
	file := filepath.Join(r.t.TempDir(), "recording.yaml") // JSON is YAML
	if err := os.WriteFile(file, text, 0o600); err != nil {
		r.t.Fatal(err)
	}
	if out, err := exec.Command(promtool, "test", "rules", file).CombinedOutput(); err != nil {
		r.t.Errorf("promtool: %v\n%s", err, out)
	}
}
