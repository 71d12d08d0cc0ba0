package load

import (
	"testing"
)

func TestWhatLasts(t *testing.T) {
	const change = 5 * day
	bursts := func(minutes int64) func(int64) bool {
		return func(at int64) bool { return at/60%minutes < 30 }
	}
	for _, test := range []struct {
		name      string
		isBusy    func(at int64) bool
		low, high float32
	}{
		{"bursts that the samples miss", bursts(173), 60, 150},
		{"bursts in every other sample", bursts(251), 40, 120},
		{"a daily job", func(at int64) bool { return at%day/hour/2 == 5 }, 30, 70},
		{"a step up", func(at int64) bool { return at > change }, 500, 601},
		{"a step down", func(at int64) bool { return at < change }, 0, 100},
	} {
		var h History
		for now := int64(Window); now < change+day; now += Window {
			var l Load
			if test.isBusy(now - 1) {
				l.Read = 600
			}
			if h.Observe(now, l); now < change+2*hour {
				continue
			}
			var o Outlook
			h.LastingOutlook(now, Load{Write: 300, Read: 300}, &o)
			var mean float32
			for _, x := range o.Read[:Samples] {
				mean += x / Samples
			}
			if mean < test.low || mean > test.high {
				t.Errorf("%s: after %d minutes, %.0f is expected to last; want %g to %g", test.name, (now-change)/60, mean, test.low, test.high)
				break
			}
		}
	}
}
