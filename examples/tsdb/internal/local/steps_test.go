package local

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestWaiting checks that only slow steps are printed, and only while they last.
func TestWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		s := NewStepPrinter(&out)
		for _, step := range []struct {
			what  string
			takes time.Duration
		}{{"a fast step", time.Second}, {"a slow step", 20 * time.Second}} {
			done := s.ReportWaiting(step.what)
			time.Sleep(step.takes)
			done()
		}
		time.Sleep(time.Hour)
		if want := "   3.00s  waiting for a slow step\n  11.00s  waiting for a slow step\n"; out.String() != want {
			t.Errorf("got\n%swant\n%s", &out, want)
		}
	})
}

func TestFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			err         error
			interrupted bool
			code        int
			text        string
		}{
			{nil, false, 0, ""},
			{nil, true, 0, ""},
			{errors.New("lost a row"), false, 1, "   0.00s  FAILED: lost a row\n"},
			{errors.New("cancelled"), true, 130, "   0.00s  interrupted\n"},
		} {
			var out strings.Builder
			if code := NewStepPrinter(&out).Finish(c.err, c.interrupted); code != c.code || out.String() != c.text {
				t.Errorf("Finish(%v, %t) returns %d and prints %q, want %d and %q", c.err, c.interrupted, code, &out, c.code, c.text)
			}
		}
	})
}
