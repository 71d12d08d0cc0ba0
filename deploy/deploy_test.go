// Package deploy_test checks the files for Prometheus and Grafana. make alerts tests their queries.
package deploy_test

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
)

// Grafana knows each field of the dashboard.
func TestDashboardIsValid(t *testing.T) {
	known := cog.NewRuntime() // which all decoding shares
	known.RegisterDataqueryVariant(prometheus.VariantConfig())
	known.RegisterPanelcfgVariant(stat.VariantConfig())
	known.RegisterPanelcfgVariant(timeseries.VariantConfig())
	var d dashboard.Dashboard //nolint:staticcheck // every version of Grafana imports this format
	// The error is never nil, but a list that may be empty.
	if faults := d.UnmarshalJSONStrict([]byte(read(t, "grafana/metasrv.json"))).Error(); faults != "" {
		t.Fatal(faults)
	}
}

// Panels with a single value show the present, not the last value within the time of the dashboard.
// promtool tests the queries for the health and the versions.
func TestDashboardShowsThePresent(t *testing.T) {
	var d struct {
		Panels []struct {
			Type, Title string
			Targets     []struct {
				Expr    string
				Instant bool
			}
		}
	}
	if err := json.Unmarshal([]byte(read(t, "grafana/metasrv.json")), &d); err != nil {
		t.Fatal(err)
	}
	tested := map[string]bool{}
	for _, panel := range d.Panels {
		for _, target := range panel.Targets {
			if target.Instant != (panel.Type == "stat") {
				t.Errorf("the panel %q is a %s, and its query is instant: %t", panel.Title, panel.Type, target.Instant)
			}
			query := strings.NewReplacer("$job", "metasrv", "$cluster", "", "$namespace", "").Replace(target.Expr)
			tested[panel.Title] = strings.Contains(read(t, "prometheus/metasrv.test.yaml"), " "+query+"\n")
		}
	}
	if !tested["Health"] || !tested["Members by version"] {
		t.Error("prometheus/metasrv.test.yaml doesn't test the queries of the panels Health and Members by version")
	}
}

// Each variable selects within the variables before it, and each panel by all of them.
func TestDashboardKeepsClustersApart(t *testing.T) {
	var d struct {
		Templating struct {
			List []struct{ Name, Query, Regex string }
		}
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(read(t, "grafana/metasrv.json")), &d); err != nil {
		t.Fatal(err)
	}
	selector := regexp.MustCompile(`\b(up|(metasrv|process|go)_\w+)\b({[^}]*})?`)
	matchers := `{job="$job"`
	check := func(query string) {
		found := selector.FindAllString(query, -1)
		if len(found) == 0 || slices.ContainsFunc(found, func(s string) bool { return !strings.Contains(s, matchers) }) {
			t.Errorf("%s doesn't select each metric by %s}", query, matchers)
		}
	}
	for i, label := range []string{"cluster", "namespace"} {
		v := d.Templating.List[2+i] // after the data source and the job
		check(v.Query)
		// An absent label must become the empty value, which label_values would not offer.
		for result, want := range map[string]string{`{` + label + `="prod"} 1 1000`: "prod", `{} 1 1000`: ""} {
			if got := regexp.MustCompile(strings.Trim(v.Regex, "/")).FindStringSubmatch(result); len(got) != 2 || got[1] != want {
				t.Errorf("the variable %s takes %q from %s", v.Name, got, result)
			}
		}
		matchers += `, ` + label + `="$` + v.Name + `"`
	}
	for _, panel := range d.Panels {
		for _, target := range panel.Targets {
			check(target.Expr)
		}
	}
}

// Each alert has a runbook in docs/alerts.md, and each runbook there has an alert.
func TestEachAlertHasARunbook(t *testing.T) {
	const book = "https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#"
	var alerts, runbooks []string
	for _, rule := range strings.Split(read(t, "prometheus/metasrv.rules.yaml"), "- alert: ")[1:] {
		name, rest, _ := strings.Cut(rule, "\n")
		alerts = append(alerts, name)
		for _, want := range []string{"\n        for: ", "\n          severity: ", "\n          summary: ", "\n          description: "} {
			if !strings.Contains(rest, want) {
				t.Errorf("%s lacks %q", name, strings.TrimSpace(want))
			}
		}
		if !strings.Contains(rest, "\n          runbook_url: "+book+strings.ToLower(name)+"\n") {
			t.Errorf("%s lacks the address of its runbook", name)
		}
	}
	for _, found := range regexp.MustCompile(`(?m)^## (Metasrv\w+)$`).FindAllStringSubmatch(read(t, "../docs/alerts.md"), -1) {
		runbooks = append(runbooks, found[1])
	}
	if len(alerts) == 0 || !slices.Equal(alerts, runbooks) {
		t.Errorf("there are the alerts\n%v\nand in docs/alerts.md the runbooks\n%v", alerts, runbooks)
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// A chart can't read files outside its folder, so it has a copy.
func TestChartHasTheCurrentAlerts(t *testing.T) {
	if read(t, "prometheus/metasrv.rules.yaml") != read(t, "helm/metasrv/files/metasrv.rules.yaml") {
		t.Error("the files differ: cp deploy/prometheus/metasrv.rules.yaml deploy/helm/metasrv/files/")
	}
}
