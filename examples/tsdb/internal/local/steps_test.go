package local

import (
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
