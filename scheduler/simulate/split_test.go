package simulate

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"github.com/metasrv/metasrv/scheduler/balance"
)

// Region 0 needs four nodes, region 1 has a hot key, and region 2 outgrows the size limit.
func TestSplitScenario(t *testing.T) {
	content, err := os.ReadFile("testdata/split.json")
	if err != nil {
		t.Fatal(err)
	}
	s, err := Read(bytes.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	r := PlayProduction(s)
	if peak := slices.Max(r.Utilisation[120]); r.Splits != 4 || r.Refused != 0 || peak > 0.9 || len(s.Regions) != 3 {
		t.Errorf("%+v, and a node at %.2f after two hours", r.Figures, peak)
	}
	var refusedHours []int64
	last := int64(longAgo)
	for _, e := range r.Log {
		t.Log(e)
		switch e.Op {
		case opRefuse:
			refusedHours = append(refusedHours, e.At/hour)
		case balance.Split:
			if e.At-last < 20*60 {
				t.Errorf("the table has not rested before %v", e)
			}
			last = e.At
		}
	}
	if want := []int64{0, 1, 3, 7, 15}; !slices.Equal(refusedHours, want) {
		t.Errorf("the hot key was examined in the hours %d, want %d", refusedHours, want)
	}
}
