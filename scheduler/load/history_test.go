package load

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"unsafe"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/devtools/seed/property"
)

const day = 24 * hour

// replay observes a load from 0 to a time.
func replay(h *History, until int64, at func(t int64) float64) {
	for t := int64(Window); t <= until; t += Window {
		x := float32(at(t - Window/2))
		h.Observe(t, Load{Write: x, Read: 2 * x})
	}
}

// daily is high in the afternoon and low at night.
func daily(t int64) float64 { return 100 + 80*math.Sin(2*math.Pi*float64(t)/day) }

func TestHistoryIsSmall(t *testing.T) {
	if size := unsafe.Sizeof(History{}); size >= 300 {
		t.Errorf("a region needs %d bytes", size)
	}
}

func TestFloat16(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		x := rapid.Float32Range(1e-5, 1e12).Draw(t, "x")
		if got := newFloat16(x).float(); math.Abs(float64(got/x-1)) > 0.0005 {
			t.Errorf("%g is stored as %g", x, got)
		}
	})
	for x, want := range map[float32]float32{0: 0, -1: 0, 1: 1, 1000: 1000, 1e-30: 0} {
		if got := newFloat16(x).float(); got != want {
			t.Errorf("%g is stored as %g, want %g", x, got, want)
		}
	}
	if huge := newFloat16(math.MaxFloat32).float(); huge < 1e13 {
		t.Errorf("the largest load is stored as %g", huge)
	}
}

func TestForecastOfADailyLoad(t *testing.T) {
	var h History
	now := int64(10*day + 8*hour)
	replay(&h, now, daily)
	for _, ahead := range []int64{1 * hour, 6 * hour, 24 * hour} {
		want := daily(now + ahead)
		if got := h.Forecast(now, ahead).Write; math.Abs(float64(got)-want) > 15 {
			t.Errorf("%d hours ahead: %.0f, want %.0f", ahead/hour, got, want)
		}
	}
	for horizon := range numHorizons {
		if relative, pattern := h.Error(horizon); !pattern || relative > 0.15 {
			t.Errorf("horizon %d: pattern %t, error %.2f", horizon, pattern, relative)
		}
	}
}

// The clock may be set back by days. Then the forecasts are as good as before.
func TestForecastAfterTheClockWasSetBack(t *testing.T) {
	var h History
	replay(&h, 10*day, daily)
	now := int64(7*day + 8*hour)
	for at := now - 4*hour; at <= now; at += Window {
		x := float32(daily(at - Window/2))
		h.Observe(at, Load{Write: x, Read: 2 * x})
	}
	for _, ahead := range []int64{1 * hour, 6 * hour, 24 * hour} {
		if got, want := h.Forecast(now, ahead).Write, daily(now+ahead); math.Abs(float64(got)-want) > 20 {
			t.Errorf("%d hours ahead: %.0f, want %.0f", ahead/hour, got, want)
		}
	}
	for horizon := range numHorizons {
		if relative, _ := h.Error(horizon); relative > 0.2 {
			t.Errorf("horizon %d: error %.2f", horizon, relative)
		}
	}
}

// A load that jumps at random times has no pattern.
func TestForecastWithoutPattern(t *testing.T) {
	var h History
	random := rand.New(rand.NewPCG(1, 2))
	load := 50.0
	replay(&h, 40*day, func(int64) float64 {
		if random.IntN(30) == 0 {
			load = 50 + 250*random.Float64()
		}
		return load
	})
	if _, pattern := h.Error(Day); pattern {
		t.Error("a daily pattern was found")
	}
}

// The outlook is scaled to the current load, even if the load has only begun.
func TestOutlookOfANewLoad(t *testing.T) {
	var h History
	now := int64(5 * day)
	replay(&h, now, func(t int64) float64 {
		if t > now-3*hour {
			return 100
		}
		return 0
	})
	var o Outlook
	h.Outlook(now, &o)
	for i, x := range o.Write {
		if x < 50 || x > 250 {
			t.Errorf("point %d: %g", i, x)
		}
	}
}

func TestObserveAllocatesNothing(t *testing.T) {
	var h History
	at := int64(0)
	if n := testing.AllocsPerRun(1000, func() { at += Window; h.Observe(at, Load{Write: 1}) }); n > 0 {
		t.Errorf("%g allocations", n)
	}
}

// A million regions are observed once in ten minutes. So 60 µs for each region are 0.1 cores.
func BenchmarkObserve(b *testing.B) {
	var h History
	for i := range b.N {
		h.Observe(int64(i+1)*Window, Load{Write: float32(i % 100), Read: 7})
	}
}

func BenchmarkOutlook(b *testing.B) {
	var h History
	var o Outlook
	replay(&h, 5*day, daily)
	for i := range b.N {
		h.Outlook(int64(i), &o)
	}
}

// A decoded history behaves like the original.
func TestEncodedHistory(t *testing.T) {
	var h, decoded History
	replay(&h, 5*day+7*hour, daily)
	b, err := h.AppendBinary(nil)
	if err != nil || len(b) != EncodedBytes {
		t.Fatalf("%d bytes, want %d: %v", len(b), EncodedBytes, err)
	}
	if err := decoded.UnmarshalBinary(b); err != nil || decoded != h {
		t.Errorf("decoded %+v, want %+v: %v", decoded, h, err)
	}
	if err := decoded.UnmarshalBinary(b[1:]); err == nil || !strings.Contains(err.Error(), "not the history of a load") {
		t.Errorf("a part of a history was decoded (error: %v)", err)
	}
}

func TestPacked(t *testing.T) {
	for _, want := range []Load{{}, {Write: 1, Read: 1000}, {Write: 1 << 30}, {Read: 0.25}} {
		if got, known := Pack(want).Load(); !known || got != want {
			t.Errorf("%+v is %+v after packing, known: %t", want, got, known)
		}
	}
	if _, known := Unknown.Load(); known {
		t.Error("Unknown has a load")
	}
	if _, known := Pack(Load{Write: math.MaxFloat32, Read: math.MaxFloat32}).Load(); !known {
		t.Error("the largest load is unknown")
	}
}
