package roundtrip

import (
	"slices"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestFilter(t *testing.T) {
	for name, test := range map[string]struct {
		pingsMs []time.Duration
		want    uint64
	}{
		"only the ping that has connected": {[]time.Duration{90}, 0},
		"a second ping":                    {[]time.Duration{90, 30}, 30_000},
		"four outliers":                    {[]time.Duration{30, 230, 900, 31, 5000}, 30_000},
		"the path has become longer":       {[]time.Duration{30, 30, 80, 80, 80, 80, 80}, 80_000},
		"too short to measure":             {[]time.Duration{0, 0}, 1},
	} {
		var f Filter
		for _, ms := range test.pingsMs {
			f.Add(ms * time.Millisecond)
		}
		if got := f.Micros(); got != test.want {
			t.Errorf("%s: got %d, want %d", name, got, test.want)
		}
	}
}

func TestByZoneTakesTheMedian(t *testing.T) {
	got := ByZone([]*metasrvpb.PeerRoundTrip{
		{Zone: "b", RoundTripUs: 900}, {Zone: "b", RoundTripUs: 30}, {Zone: "b", RoundTripUs: 31}, {Zone: "a", RoundTripUs: 2}, {RoundTripUs: 7},
	})
	if want := []Zone{{"", 7}, {"a", 2}, {"b", 31}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestFormat(t *testing.T) {
	for us, want := range map[uint64]string{0: "", 1: "0.1ms", 1240: "1.2ms", 9960: "10ms", 30_400: "30ms", 1_200_000: "1200ms"} {
		if got := Format(us); got != want {
			t.Errorf("Format(%d) = %q, want %q", us, got, want)
		}
	}
}
