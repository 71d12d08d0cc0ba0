package output

import "testing"

func TestRate(t *testing.T) {
	for value, want := range map[float64]string{0: "0", 0.25: "0.2", 9.96: "10.0", 12.3: "12", 999: "999", 1234: "1.2k", 5.6e6: "5.6M"} {
		if got := Rate(value); got != want {
			t.Errorf("%g is %q, want %q", value, got, want)
		}
	}
}
