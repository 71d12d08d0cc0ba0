package schedulercmd

import (
	"maps"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestLabelWithTwoValuesIsRefused(t *testing.T) {
	for args, want := range map[string]map[string]string{
		"--forbid zone=a,disk=hdd --forbid zone=a": {"zone": "a", "disk": "hdd"},
		"--forbid zone=a --forbid zone=b":          nil,
		"--forbid zone=a,zone=b":                   nil,
	} {
		var got map[string]string
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		addLabelsFlag(flags, &got, "forbid", "")
		err := flags.Parse(strings.Fields(args))
		if want == nil && (err == nil || !strings.Contains(err.Error(), "set two rules")) || want != nil && (err != nil || !maps.Equal(got, want)) {
			t.Errorf("%s: %v, %v", args, got, err)
		}
	}
}
