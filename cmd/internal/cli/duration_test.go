package cli

import (
	"testing"
	"time"

	"github.com/spf13/pflag"
)

func TestReadableDurations(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"10s": 10 * time.Second, "10 s": 10 * time.Second, "5min": 5 * time.Minute, "1h 30m": 90 * time.Minute, "1h30m": 90 * time.Minute,
		"2 hours": 2 * time.Hour, "1 day": 24 * time.Hour, "7d": 7 * 24 * time.Hour, "0.5d": 12 * time.Hour, "250ms": 250 * time.Millisecond,
		"0": 0, "-1s": -time.Second, "1µs": time.Microsecond,
		"10": -1, "soon": -1, "1 month": -1, "": -1, "5 m x": -1,
	} {
		flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
		got := flags.Duration("wait", 0, "")
		AcceptReadableDurations(flags)
		err := flags.Set("wait", text)
		if refused := want == -1; refused != (err != nil) || !refused && *got != want {
			t.Errorf("%q is %s, %v; want %s", text, *got, err, want)
		}
	}
}
