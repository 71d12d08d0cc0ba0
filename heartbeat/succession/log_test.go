package succession

import "testing"

func TestWatermark(t *testing.T) {
	at := func(epoch, logEpoch, sequence uint64) Progress {
		return Progress{Epoch: epoch, Log: LogPosition{logEpoch, sequence}, HasRows: sequence > 0}
	}
	leading := func(p Progress) Progress { p.Leads = true; return p }
	for name, test := range map[string]struct {
		was Progress
		// now has successive reports. The test checks the result for the last report.
		now     []Progress
		setBack bool
	}{
		"the same log":                      {at(2, 2, 9), []Progress{at(2, 2, 9)}, false},
		"shorter in the same epoch":         {at(2, 2, 9), []Progress{at(2, 2, 8)}, true},
		"longer, but of an earlier epoch":   {at(2, 2, 9), []Progress{at(1, 1, 20)}, true},
		"empty":                             {at(2, 2, 9), []Progress{at(2, 0, 0)}, true},
		"empty, and rows are not counted":   {Progress{Epoch: 2, Log: LogPosition{2, 9}}, []Progress{{Epoch: 2, ReportsLog: true}}, true},
		"rows without a log":                {at(2, 2, 9), []Progress{{Epoch: 2, HasRows: true}}, false},
		"cut by the leader of a new epoch":  {at(2, 2, 9), []Progress{at(3, 2, 8)}, false},
		"it only learns a new epoch":        {at(2, 2, 9), []Progress{at(2, 2, 5), at(3, 2, 5)}, true},
		"it leads without having caught up": {at(2, 2, 9), []Progress{at(2, 2, 5), leading(at(3, 2, 5))}, true},
		"it catches up":                     {at(2, 2, 9), []Progress{at(2, 2, 5), at(3, 3, 9)}, false},
	} {
		var w Watermark
		w.Raise(test.was)
		setBack := false
		for _, now := range test.now {
			setBack = w.DetectRollback(now)
		}
		if setBack != test.setBack {
			t.Errorf("%s: set back: %t", name, setBack)
		}
		// The result is the same after another restart.
		last := test.now[len(test.now)-1]
		if w.Raise(last); w.DetectRollback(last) != test.setBack {
			t.Errorf("%s: after a restart, set back: %t", name, !test.setBack)
		}
	}
}
