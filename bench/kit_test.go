package main

import (
	"strings"
	"testing"
)

func TestKitVerdicts(t *testing.T) {
	a := &putStats{name: "a", benchStats: benchStats{rates: samples{100, 400, 300}}, diskKB: samples{3, 6}}
	b := &putStats{name: "b", benchStats: benchStats{rates: samples{100, 200, 100}}, diskKB: samples{0}}
	failing := *a
	failing.errors = map[string]uint64{"timeout": 1}
	for _, test := range []struct{ line, want string }{
		{ratioLine("put", a, b, 1.5), "ratio=2.00 (1.00..3.00) target>=1.5 met"},
		{ratioLine("put", a, b, 2.5), "target>=2.5 MISSED"},
		{ratioLine("put", &failing, b, 1.5), "target>=1.5 MISSED"},
		{costLine("cost", a, 4), "disk_kb=4.50 (3.00..6.00) target<4 MISSED"},
		{costLine("cost", a, 5), "target<5 met"},
		{costLine("cost", b, 4), "target<4 UNKNOWN"},
	} {
		if !strings.Contains(test.line, test.want) {
			t.Errorf("%q lacks %q", test.line, test.want)
		}
	}
}

func TestKitFlagsAreChecked(t *testing.T) {
	for _, args := range [][]string{{"-rounds", "0"}, {"-only", "range"}, {"-etcd-endpoints", "some"}} {
		if err := runKitComparison(t.Context(), args, t.Output()); err == nil || !strings.Contains(err.Error(), args[0]) {
			t.Errorf("%v: %v", args, err)
		}
	}
}
