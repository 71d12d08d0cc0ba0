package simulate

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// published returns a scenario with real loads from the folder that SCENARIOS names. These files
// are not in the repository, so it skips the test if the variable is not set.
func published(t *testing.T, name string) *Scenario {
	t.Helper()
	skipUnderRace(t)
	folder := os.Getenv("SCENARIOS")
	if folder == "" {
		t.Skip("skipped: SCENARIOS does not name a folder with the published scenarios")
	}
	f, err := os.Open(filepath.Join(folder, name+".json.gz"))
	if err != nil {
		t.Fatalf("SCENARIOS=%s: %v", folder, err)
	}
	defer f.Close()
	s, err := Read(f)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// The published stats of scenarios in which nothing moves. 07-lose is not here, because they depend
// on where its replicas were rebuilt.
func TestPublishedStats(t *testing.T) {
	suite.Simulation(t)
	for name, want := range map[string]string{
		"01-steady":    "0.241 0.351 0.71 0.97 3.03 1 -1 0",
		"02-daily":     "0.340 0.416 0.98 1.17 70.58 155 -1 0",
		"03-burst":     "0.263 0.603 0.39 1.17 6.18 31 -1 0",
		"04-hot-table": "0.143 0.265 0.65 0.98 2.18 5 2055 0",
		"05-unequal":   "0.290 0.493 0.63 1.41 9.07 133 -1 0",
		"06-add":       "0.304 0.452 0.52 0.85 0.49 0 210 -1",
		"08-growth":    "0.219 0.298 0.58 0.86 0.39 0 -1 0",
		"09-slow":      "0.290 0.522 0.51 1.00 5.79 1 -1 0",
		"10-nodes30":   "0.228 0.311 0.76 1.11 11.88 17 -1 0",
		"11-nodes100":  "0.256 0.318 1.06 1.36 98.06 330 -1 0",
	} {
		t.Run(name, func(t *testing.T) {
			s := published(t, name)
			s.History = 0 // no policy reads it
			f := Play(s, nil).Figures
			got := fmt.Sprintf("%.3f %.3f %.2f %.2f %.2f %.0f %d %d",
				f.CV, f.MaxCV, f.PeakP50, f.PeakP99, f.Hot*100, f.Overload, f.Settle, f.AfterEvent)
			if got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

var firstNine = []string{"01-steady", "02-daily", "03-burst", "04-hot-table", "05-unequal", "06-add", "07-lose", "08-growth", "09-slow"}

// The thresholds are 1.1 times the CV and 1.5 times the moves that exact node measurements allow.
func TestBarsOfPublishedScenariosWithRealNodes(t *testing.T) {
	suite.Simulation(t)
	var results []*Result
	for _, name := range firstNine {
		r := balanced(realistic(published(t, name)))
		if results = append(results, r); r.SetBack != "" {
			t.Errorf("%s: %s", name, r.SetBack)
		}
	}
	f := average(results)
	checkThresholds(t, threshold{"CV", f.CV, 1.1 * 0.064}, threshold{"moves", float64(f.Moves), 1.5 * 96}, threshold{"returns", float64(f.Returns), 0})
}

// The thresholds are fractions of the results of TiKV's PD in the same scenarios.
func TestBarsOfPublishedScenarios(t *testing.T) {
	suite.Simulation(t)
	var results []*Result
	for _, name := range firstNine {
		r := balanced(published(t, name))
		if name == "06-add" && (r.AfterEvent < 0 || r.AfterEvent > 30) {
			t.Errorf("even %d minutes after a node was added", r.AfterEvent)
		}
		results = append(results, r)
	}
	f := average(results)
	t.Logf("CV %.4f, %d moves, %.3f %% of the time above 90 %%, p99 of the busiest node %.3f", f.CV, f.Moves, f.Hot*100, f.PeakP99)
	for _, bar := range []struct {
		name    string
		got, pd float64
		part    float64
	}{
		{"CV", f.CV, 0.0774, 0.88},
		{"moves", float64(f.Moves), 1417, 0.08},
		{"time above 90 %", f.Hot, 0.00992, 0.15},
		{"p99 of the busiest node", f.PeakP99, 0.853, 0.92},
		{"returns within an hour", float64(f.Returns), 189, 0},
	} {
		if bar.got > bar.pd*bar.part {
			t.Errorf("%s: %.4f is %.2f of PD, want at most %.2f", bar.name, bar.got, bar.got/bar.pd, bar.part)
		}
	}
}

// In the scenario with 100 nodes, the cluster is nearly always too small for its load.
func TestBarsOfPublishedHundredNodes(t *testing.T) {
	suite.Simulation(t)
	r := balanced(published(t, "11-nodes100"))
	t.Logf("CV %.4f, %d moves, %d returns", r.CV, r.Moves, r.Returns)
	if r.CV > 0.111*1.07 || float64(r.Moves) > 5257*0.6 || r.Returns > 0 {
		t.Errorf("%+v", r.Figures)
	}
}
