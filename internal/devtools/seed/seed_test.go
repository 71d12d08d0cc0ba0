package seed

import (
	"fmt"
	"strings"
	"testing"
)

func TestOne(t *testing.T) {
	for _, test := range []struct {
		first, seed string
		want        uint64
	}{
		{"", "", 1},
		{"7", "", 7},
		{"7", "9", 9},
	} {
		t.Setenv("FIRST", test.first)
		t.Setenv("SEED", test.seed)
		if got := ForSingleRun(t); got != test.want {
			t.Errorf("FIRST=%s SEED=%s: seed %d, want %d", test.first, test.seed, got, test.want)
		}
	}
}

// recorder keeps the message of a fatal error.
type recorder struct {
	testing.TB
	message string
}

func (r *recorder) Fatalf(format string, args ...any) { r.message = fmt.Sprintf(format, args...) }

func TestBadSeedIsRefused(t *testing.T) {
	for _, text := range []string{"0", "-1", "1,000", "now"} {
		t.Setenv("FIRST", text)
		r := &recorder{TB: t}
		Base(r)
		if !strings.Contains(r.message, fmt.Sprintf("FIRST=%q", text)) {
			t.Errorf("FIRST=%s: message %q, want the variable and its value", text, r.message)
		}
	}
}
