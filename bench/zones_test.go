package main

import (
	"strings"
	"testing"
	"time"
)

func TestZonesFlagsAreChecked(t *testing.T) {
	for _, args := range [][]string{{"-rounds", "0"}, {"-only", "put-2"}, {"-round-trips", "30"}, {"-round-trips", "0s"}} {
		if err := runZonesComparison(t.Context(), args, t.Output(), t.Output()); err == nil || !strings.Contains(err.Error(), args[0]) {
			t.Errorf("%v: %v", args, err)
		}
	}
}

func TestZonesTable(t *testing.T) {
	const roundTrip = 30 * time.Millisecond
	var out strings.Builder
	err := printMarkdown(&out, [][]string{
		{"row", "a", "b"},
		{"put", latency{median: 33 * time.Millisecond}.format(roundTrip), latency{}.format(roundTrip)},
		{"read", latency{}.format(roundTrip), latency{median: roundTrip, disturbed: true}.format(roundTrip)},
	})
	const want = `| row  | a              | b                        |
| ---  | ---            | ---                      |
| put  | 1.10 (33.0 ms) |                          |
| read |                | 1.00 (30.0 ms) disturbed |
`
	if err != nil || out.String() != want {
		t.Errorf("got %v and\n%s", err, out.String())
	}
}
