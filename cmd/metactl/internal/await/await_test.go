package await

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
)

func TestFlag(t *testing.T) {
	for _, test := range []struct {
		line, arg string
		want      Flag
	}{
		{"cpu", "cpu", Flag{}},
		{"--wait cpu", "cpu", Flag{On: true}},
		{"cpu --wait=false", "cpu", Flag{}},
		{"--wait 5m", "5m", Flag{On: true}},
		{"5m --wait 1h", "5m", Flag{true, time.Hour}},
		{"--wait 1h 5m", "5m", Flag{true, time.Hour}},
		{"cpu --wait=1d", "cpu", Flag{true, 24 * time.Hour}},
	} {
		var flag Flag
		var got string
		cmd := &cobra.Command{Args: cobra.ExactArgs(1), RunE: func(_ *cobra.Command, args []string) error {
			got = strings.Join(args, " ")
			return nil
		}}
		flag.AddTo(cmd, "")
		cmd.SetArgs(strings.Fields(test.line))
		if err := cmd.Execute(); err != nil || flag != test.want || got != test.arg {
			t.Errorf("%s: %+v with the argument %q, %v", test.line, flag, got, err)
		}
	}
}

func TestPoll(t *testing.T) {
	for limit, want := range map[time.Duration]error{0: nil, time.Hour: nil, 2 * pollInterval: ErrLimit} {
		synctest.Test(t, func(t *testing.T) {
			states := []string{"a", "a", "b", "b", ""}
			check := func() (pending string, _ error) {
				pending, states = states[0], states[1:]
				return pending, nil
			}
			var shown []string
			err := Poll(t.Context(), limit, check, func(pending string) { shown = append(shown, pending) })
			if !errors.Is(err, want) || !slices.Equal(shown, []string{"a", "b"}) {
				t.Errorf("limit %s: shows %v, returns %v", limit, shown, err)
			}
		})
	}
}
