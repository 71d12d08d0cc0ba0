package server

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	// metricName finds the names of metrics, but not of recording rules, such as job:metasrv_x.
	metricName = regexp.MustCompile(`(?:^|[^:\w])(metasrv_\w+)`)
	fqName     = regexp.MustCompile(`fqName: "(\w+)"`)
	// seriesOf has the endings that a histogram adds to its name.
	seriesOf = regexp.MustCompile(`_(bucket|sum|count)$`)
)

// metricNames returns the names of all metrics of a member.
func (m *testMemberServer) metricNames() map[string]bool {
	descs := make(chan *prometheus.Desc)
	go func() {
		defer close(descs)
		m.registry.Describe(descs)
	}()
	names := map[string]bool{}
	for d := range descs {
		names[fqName.FindStringSubmatch(d.String())[1]] = true
	}
	return names
}

// Alerts, dashboards and documents name only metrics that a member has. The table in
// docs/reference.md has all of them.
func TestNamesOfMetrics(t *testing.T) {
	_, on := withAuth(t) // such a member also has metrics of its audit log
	names := startMember(t, on).metricNames()
	named := map[string]bool{}
	for _, pattern := range []string{"../docs/reference.md", "../docs/alerts.md", "../deploy/prometheus/*.yaml", "../deploy/grafana/*.json"} {
		files, err := filepath.Glob(pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: no files, %v", pattern, err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, found := range metricName.FindAllStringSubmatch(string(text), -1) {
				name := found[1]
				if strings.HasPrefix(name, "metasrv_controller_") { // the controller's tests check these
					continue
				}
				if !names[name] && !names[seriesOf.ReplaceAllString(name, "")] {
					t.Errorf("%s: there is no metric %s", file, name)
				}
				if pattern == "../docs/reference.md" {
					named[name] = true
				}
			}
		}
	}
	for name := range names {
		if strings.HasPrefix(name, "metasrv_") && !named[name] {
			t.Errorf("docs/reference.md lacks the metric %s", name)
		}
	}
}
